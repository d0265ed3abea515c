//! What the fuzz target needs of `follow`.

use std::io::{self, Read, Write};

use super::replica::{Answer, synchronize};
use super::snapshot::read_framed;
use super::state::{Position, State};
use super::takeover::Takeover;
use crate::archive::connection::Connection;

/// Whether these bytes are a `state.json`, or a request to take over.
pub fn state(bytes: &[u8]) -> bool {
    serde_json::from_slice::<State>(bytes).is_ok()
        || serde_json::from_slice::<Takeover>(bytes).is_ok()
}

/// A source that sends given bytes in pieces of a given length, whatever it is asked.
struct Recorded<'a> {
    bytes: &'a [u8],
    piece_bytes: usize,
}

impl Read for Recorded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min(self.piece_bytes);
        self.bytes.read(&mut buffer[..len])
    }
}

impl Write for Recorded<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether these bytes begin a replication: the replies to REPLCONF and PSYNC, and the snapshot if one is announced.
pub fn handshake(bytes: &[u8], piece_bytes: usize, resumes: bool) -> bool {
    let mut connection = Connection::new(Recorded { bytes, piece_bytes });
    let from = resumes.then(|| Position {
        replication_id: "ab".into(),
        offset: u64::MAX,
        database: 0,
    });
    match synchronize(&mut connection, from) {
        Ok(Answer::Continues(_)) => true,
        Ok(Answer::SendsSnapshot(_)) => read_framed(&mut connection, |_, _| Ok(())).is_ok(),
        Ok(Answer::Refuses(_)) | Err(_) => false,
    }
}
