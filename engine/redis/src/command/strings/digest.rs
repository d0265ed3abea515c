//! DIGEST: the 64-bit XXH3 hash of a string, in hexadecimal.

use bytes::Bytes;
use trilith_store::abort::Abort;
use xxhash_rust::xxh3::Xxh3Default;

use crate::collection::{ByteString, Chunks, Collection};
use crate::command::reply::long;
use crate::command::{ReadPage, Reply, Shape, State, Stop};

pub(crate) const DIGEST_BYTES: usize = 16;
/// The number of bytes of a long string that are hashed per reply page.
const BYTES_PER_PAGE: usize = 1 << 20;

pub(crate) fn digest(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?;
    if !string.exists() {
        return Ok(Reply::Null);
    }
    if string.len() <= long::max_unpaged_bytes(state) {
        return Ok(Reply::text(digest_of(&string, state)?));
    }
    let pages = pages(string.into_inner());
    long::paged(state, Shape::Bulk, DIGEST_BYTES as u64, pages)
}

pub(crate) fn digest_of(string: &ByteString, chunks: &dyn Chunks) -> Result<String, Abort> {
    let mut hasher = Xxh3Default::new();
    string.search(chunks, 0..string.size(), |_, part| {
        hasher.update(part);
        None::<()>
    })?;
    Ok(hex_digest(&hasher))
}

/// Hashes a long string as a paged reply, in which only the last page is non-empty. A command retains all records that it
/// reads, whereas a page's records are released after that page.
fn pages(string: ByteString) -> impl ReadPage {
    let (mut hasher, mut offset) = (Xxh3Default::new(), 0);
    move |chunks: &dyn Chunks| {
        if offset >= string.size() {
            return Ok(Vec::new());
        }
        hasher.update(&string.read(chunks, offset..offset + BYTES_PER_PAGE)?);
        offset += BYTES_PER_PAGE;
        let text = (offset >= string.size()).then(|| hex_digest(&hasher));
        Ok(vec![Reply::text(text.unwrap_or_default())])
    }
}

fn hex_digest(hasher: &Xxh3Default) -> String {
    format!("{:016x}", hasher.digest())
}
