//! Exports a node's keys as a Redis-compatible RDB file.

use bytes::Bytes;

use super::report::Progress;
use crate::ring::store::RangeStore;
use trilith_redis::archive::rdb::{self, KeyCounts, WriteSummary};
use trilith_redis::archiver::{KeyWalk, RdbItems, RdbPart};
use trilith_store::db::Range;
use trilith_store::{MaybeSend, Result, Runtime, Storage};

/// Bytes written between progress reports.
const PROGRESS_INTERVAL_BYTES: usize = 256 << 10;

/// The result of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExportStats {
    /// Statistics of the RDB file.
    pub written: WriteSummary,
    /// Number of expired keys that were omitted.
    pub expired: u64,
}

/// Writes `libraries` and all keys that have not expired at `now_ms` to the archive file `name` in `to`. Progress is
/// reported in bytes written; the total is unknown.
///
/// # Errors
/// Errors from either storage.
pub async fn export_rdb<S: Storage, R: Runtime, T: Storage>(
    store: &RangeStore<S, R>,
    libraries: &[Bytes],
    to: T,
    name: &str,
    options: rdb::EncodeOptions,
    now_ms: u64,
    mut progress: impl FnMut(Progress) + MaybeSend,
) -> Result<ExportStats> {
    let machine = store.commands();
    let sizes = KeyCounts {
        keys: machine.keys(),
        keys_with_deadline: machine.keys_with_deadline(),
    };
    let seconds = (now_ms / 1000).to_string();
    let aux: [(&str, &[u8]); 1] = [("ctime", seconds.as_bytes())];
    let ranges = store.ranges();
    let walk = KeyWalk::new(ranges.pin(), Range::all());
    let mut items = RdbItems::new(ranges.clone(), walk, now_ms).with_options(options);
    let mut writer = rdb::Writer::create(to, name, options, &aux, sizes).await?;
    writer.items(&rdb::library_items(libraries), 0).await?;
    let (mut status, mut part) = (Progress::default(), RdbPart::default());
    loop {
        match items.next(&mut part, PROGRESS_INTERVAL_BYTES).await {
            Ok(true) => writer.items(&part.bytes, part.keys).await?,
            Ok(false) => break,
            Err(error) => {
                writer.abandon().await?;
                return Err(error);
            }
        }
        status.items += part.keys;
        status.bytes = writer.bytes();
        progress(status);
    }
    let written = writer.finish().await?;
    Ok(ExportStats {
        written,
        expired: items.expired_keys,
    })
}
