//! FUNCTION DUMP payloads: RDB-encoded function libraries, followed by a footer with the version and a checksum.

use bytes::Bytes;

use super::dump::{DUMP_VERSION, DumpError, verify_footer, with_footer};
use super::scan::{ParseError, Scanner};
use super::{opcode, put_string};

/// The limit on how much decompression may expand a payload. Far more code than a server accepts.
const MAX_GROWTH_BYTES: usize = 16 << 20;

/// Encodes the libraries' source code as RDB items.
pub fn library_items(sources: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut out = Vec::new();
    for code in sources {
        out.push(opcode::FUNCTIONS);
        put_string(&mut out, code.as_ref());
    }
    out
}

/// Returns the FUNCTION DUMP payload for the libraries' source code.
pub fn dump_libraries(sources: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    with_footer(library_items(sources), DUMP_VERSION)
}

/// Returns the source code of each library in a payload.
///
/// # Errors
/// `Corrupt` for a bad version or checksum, `ElementTooLarge` if the payload expands too much, `BadFormat` for any other
/// content.
pub fn read_libraries(payload: &[u8]) -> Result<Vec<Bytes>, DumpError> {
    let (items, _) = verify_footer(payload)?;
    let mut scan = Scanner::new(items, items.len() as u64);
    let (mut sources, mut budget_bytes) = (Vec::new(), items.len() + MAX_GROWTH_BYTES);
    while !scan.is_at_end() {
        scan = scan.with_max_element_bytes(budget_bytes);
        match (scan.byte(), scan.string()) {
            (Ok(opcode::FUNCTIONS), Ok(code)) => {
                let bytes = size_of::<Bytes>() + code.len();
                budget_bytes = budget_bytes
                    .checked_sub(bytes)
                    .ok_or(DumpError::ElementTooLarge)?;
                sources.push(code);
            }
            (_, Err(ParseError::ElementTooLarge)) => return Err(DumpError::ElementTooLarge),
            _ => return Err(DumpError::BadFormat),
        }
    }
    Ok(sources)
}
