//! Libraries of functions as FUNCTION DUMP returns them: as in a file, with the version and a checksum behind them.

use bytes::Bytes;

use super::dump::{DUMP_VERSION, NotRestored, sealed, unsealed};
use super::scan::{Scan, Stop};
use super::{opcode, put_string};

/// How much longer the code may be than its payload. That is far more than a server accepts.
const MAX_GROWTH_BYTES: usize = 16 << 20;

/// The items of a file for libraries with these codes.
pub fn library_items(codes: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut out = Vec::new();
    for code in codes {
        out.push(opcode::FUNCTIONS);
        put_string(&mut out, code.as_ref());
    }
    out
}

/// The payload for libraries with these codes.
pub fn dump_libraries(codes: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    sealed(library_items(codes), DUMP_VERSION)
}

/// The code of each library in a payload.
///
/// # Errors
/// `Damaged` for its version or checksum, `LargeElement` if it expands too much, `Nonsense` if it holds anything else.
pub fn read_libraries(payload: &[u8]) -> Result<Vec<Bytes>, NotRestored> {
    let (items, _) = unsealed(payload)?;
    let mut scan = Scan::new(items, items.len() as u64);
    let (mut codes, mut left_bytes) = (Vec::new(), items.len() + MAX_GROWTH_BYTES);
    while !scan.is_at_end() {
        scan = scan.with_max_element_bytes(left_bytes);
        match (scan.byte(), scan.string()) {
            (Ok(opcode::FUNCTIONS), Ok(code)) => {
                let bytes = size_of::<Bytes>() + code.len();
                left_bytes = left_bytes
                    .checked_sub(bytes)
                    .ok_or(NotRestored::LargeElement)?;
                codes.push(code);
            }
            (_, Err(Stop::LargeElement)) => return Err(NotRestored::LargeElement),
            _ => return Err(NotRestored::Nonsense),
        }
    }
    Ok(codes)
}
