//! Encodes clients' writes as the payloads of entries.

use bytes::Bytes;

use crate::ring::packer::Packer;
use trilith_redis::command::{Bounds, Command, MAX_SHARED_BYTES, bounded_payload, put_payload};

/// About what a payload has besides the arguments of its command.
const OVERHEAD_BYTES: usize = 32;

/// The approximate size of a command's payload, if it is small enough to share an allocation.
pub fn small_bytes(command: &Command) -> Option<usize> {
    Some(command.argument_bytes() + OVERHEAD_BYTES).filter(|&bytes| bytes < MAX_SHARED_BYTES)
}

/// Encodes the writes of a pipeline, and packs them if they are all for one range.
pub struct PayloadEncoder {
    packer: Option<Packer>,
    scratch: Vec<u8>,
}

impl PayloadEncoder {
    pub fn new(commands: &[Command], are_for_one_range: bool) -> Self {
        let packs = commands.len() > 1 && are_for_one_range;
        let writes = commands.iter().filter(|command| command.is_write());
        Self {
            packer: packs.then(|| Packer::new(writes.filter_map(small_bytes))),
            scratch: Vec::new(),
        }
    }

    pub fn encode(&mut self, command: &Command, bounds: Option<Bounds>) -> Bytes {
        let (Some(packer), Some(bytes)) = (&mut self.packer, small_bytes(command)) else {
            return bounded_payload(command, bounds);
        };
        self.scratch.clear();
        self.scratch.reserve(bytes);
        put_payload(&mut self.scratch, command, bounds);
        packer.pack(&self.scratch)
    }
}
