//! Entry points for fuzzing the parsers of `trilith follow`.

use std::io::{self, Read, Write};

use super::replica::{PsyncReply, psync};
use super::snapshot::read_framed;
use super::state::{Position, State};
use super::takeover::Takeover;
use crate::tools::client::connection::Connection;

/// Returns whether `bytes` parse as a `state.json` or as a takeover request.
pub fn state(bytes: &[u8]) -> bool {
    serde_json::from_slice::<State>(bytes).is_ok()
        || serde_json::from_slice::<Takeover>(bytes).is_ok()
}

/// A mock source that ignores requests, and returns fixed bytes in pieces of `piece_bytes`.
struct MockSource<'a> {
    bytes: &'a [u8],
    piece_bytes: usize,
}

impl Read for MockSource<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min(self.piece_bytes);
        self.bytes.read(&mut buffer[..len])
    }
}

impl Write for MockSource<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether `bytes` are a valid start of replication: the replies to REPLCONF and PSYNC, and any announced snapshot.
pub fn handshake(bytes: &[u8], piece_bytes: usize, resumes: bool) -> bool {
    let mut connection = Connection::new(MockSource { bytes, piece_bytes });
    let from = resumes.then(|| Position {
        replication_id: "ab".into(),
        offset: u64::MAX,
        database: 0,
    });
    match psync(&mut connection, from) {
        Ok(PsyncReply::Continue(_)) => true,
        Ok(PsyncReply::FullResync(_)) => read_framed(&mut connection, |_, _| Ok(())).is_ok(),
        Ok(PsyncReply::Rejected(_)) | Err(_) => false,
    }
}
