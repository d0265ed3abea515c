//! Encodes clients' writes as the payloads of entries.

use bytes::Bytes;

use crate::ring::packer::Packer;
use trilith_redis::command::{
    ApplyParams, Command, MAX_SHARED_BYTES, payload_with_params, put_payload,
};

/// The approximate size of a payload, excluding the command's arguments.
const OVERHEAD_BYTES: usize = 32;

/// The approximate size of a command's payload, if it is small enough to share an allocation.
pub fn packable_bytes(command: &Command) -> Option<usize> {
    Some(command.argument_bytes() + OVERHEAD_BYTES).filter(|&bytes| bytes < MAX_SHARED_BYTES)
}

/// Encodes the writes of a pipeline, and packs them into shared allocations if they are all for one range.
pub struct PayloadEncoder {
    packer: Option<Packer>,
    scratch: Vec<u8>,
}

impl PayloadEncoder {
    pub fn new(commands: &[Command], are_for_one_range: bool) -> Self {
        let should_pack = commands.len() > 1 && are_for_one_range;
        let writes = commands.iter().filter(|command| command.is_write());
        Self {
            packer: should_pack.then(|| Packer::new(writes.filter_map(packable_bytes))),
            scratch: Vec::new(),
        }
    }

    pub fn encode(&mut self, command: &Command, params: Option<ApplyParams>) -> Bytes {
        let (Some(packer), Some(bytes)) = (&mut self.packer, packable_bytes(command)) else {
            return payload_with_params(command, params);
        };
        self.scratch.clear();
        self.scratch.reserve(bytes);
        put_payload(&mut self.scratch, command, params);
        packer.pack(&self.scratch)
    }
}
