//! DIGEST: the 64-bit XXH3 hash of a string, in hexadecimal.

use bytes::Bytes;
use trilith_store::abort::Abort;
use xxhash_rust::xxh3::Xxh3Default;

use super::{ReadPage, Reply, Shape, State, Stop, long};
use crate::collection::{ByteString, Collection, Nodes};

pub(super) const DIGEST_BYTES: usize = 16;
/// How much of a long string is hashed for each page of the reply.
const PAGE_BYTES: usize = 1 << 20;

pub(super) fn digest(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let string = state.open_string(&key)?;
    if !string.exists() {
        return Ok(Reply::Null);
    }
    if string.len() <= long::max_whole_bytes(state) {
        return Ok(Reply::text(digest_of(&string, state)?));
    }
    long::paged(
        state,
        Shape::Bulk,
        DIGEST_BYTES as u64,
        pages(string.into_inner()),
    )
}

pub(super) fn digest_of(string: &ByteString, nodes: &dyn Nodes) -> Result<String, Abort> {
    let mut hasher = Xxh3Default::new();
    string.search(nodes, 0..string.size(), |_, part| {
        hasher.update(part);
        None::<()>
    })?;
    Ok(hexadecimal(&hasher))
}

/// A command retains the records that it reads, whereas those of a page are released after it. A long string is
/// therefore hashed as a paged reply, of which only the last page has any bytes.
fn pages(string: ByteString) -> impl ReadPage {
    let (mut hasher, mut offset) = (Xxh3Default::new(), 0);
    move |nodes: &dyn Nodes| {
        if offset >= string.size() {
            return Ok(Vec::new());
        }
        hasher.update(&string.read(nodes, offset..offset + PAGE_BYTES)?);
        offset += PAGE_BYTES;
        let text = (offset >= string.size()).then(|| hexadecimal(&hasher));
        Ok(vec![Reply::text(text.unwrap_or_default())])
    }
}

fn hexadecimal(hasher: &Xxh3Default) -> String {
    format!("{:016x}", hasher.digest())
}
