//! Transfers one range from a node to an RDB file.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use trilith_cluster::ring::Mode;
use trilith_redis::archive::rdb::{EncodeOptions, KeyCounts, WriteSummary, Writer};
use trilith_redis::archive::{MODE_FIELD, POSITIONS_FIELD};
use trilith_redis::command::Reply;

use super::manifest::{ChangeMarker, RANGES_DIR, RangeFile, Span};
use super::target::{read_checksum, write_error};
use crate::block_on;
use crate::embedded::files::archive_dir::ArchiveDir;
use crate::tools::client::{Client, Timeouts, describe_io_error};
use crate::tools::error::CliError;

const NODE_TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(2),
    reply: Duration::from_secs(30),
};

/// A failure to transfer a range.
pub enum TransferError {
    /// The node failed to serve the range; another node may succeed.
    Node(String),
    /// The local file cannot be written.
    Local(CliError),
}

/// The reply to `RING BACKUP OPEN`, which describes a snapshot of a range.
#[derive(Deserialize)]
pub struct RangeHeader {
    pub range: u32,
    /// The term of the last log entry in the snapshot.
    pub term: u64,
    /// The index of the last entry in the snapshot.
    pub index: u64,
    /// The timestamp of the last entry in the snapshot, in Unix milliseconds.
    pub time_ms: u64,
    /// The last entry that modified the range's keys, or a later one.
    #[serde(rename = "changed")]
    pub last_change: ChangeMarker,
    keys: u64,
    keys_with_deadline: u64,
    /// Whether the node supports `RING BACKUP RDB`. Versions that store only strings do not.
    #[serde(default)]
    rdb: bool,
}

impl RangeHeader {
    /// Returns the manifest entry for a reused `file` with the same keys, updated to this snapshot's log position.
    pub fn entry_for(&self, file: &RangeFile) -> RangeFile {
        RangeFile {
            term: self.term,
            index: self.index,
            time_ms: self.time_ms,
            last_change: self.last_change,
            ..file.clone()
        }
    }
}

pub fn connect(node: &str) -> Result<Client, TransferError> {
    Client::connect(node, NODE_TIMEOUTS).map_err(connection_error)
}

fn request(client: &mut Client, args: &[&str]) -> Result<Reply, TransferError> {
    client.request(args).map_err(connection_error)
}

fn connection_error(error: io::Error) -> TransferError {
    TransferError::Node(describe_io_error(&error))
}

fn reply_error(reply: &Reply) -> TransferError {
    TransferError::Node(match reply {
        Reply::Error(text) if text.contains("unknown subcommand") => {
            "this version of the server does not support backups".to_owned()
        }
        Reply::Error(text) => text.strip_prefix("ERR ").unwrap_or(text).to_owned(),
        _ => "unexpected reply".to_owned(),
    })
}

/// Selects the snapshot of a range to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SnapshotKind {
    /// The range's state at the time it is opened.
    Newest,
    /// The snapshot that [`pin_all`] pinned on this connection.
    Pinned,
    /// The snapshot that the node retained from an interrupted backup.
    Retained,
}

/// Pins all ranges of a single node atomically. Returns false if the node has peers, or its version lacks the command.
pub fn pin_all(client: &mut Client) -> Result<bool, TransferError> {
    match request(client, &["RING", "BACKUP", "PIN"])? {
        Reply::Int(pinned) => Ok(pinned == 1),
        reply if reply == Reply::SYNTAX => Ok(false),
        reply => Err(reply_error(&reply)),
    }
}

/// Opens a snapshot of `range` for reading.
pub fn open(
    client: &mut Client,
    range: u32,
    snapshot: SnapshotKind,
) -> Result<RangeHeader, TransferError> {
    let range = range.to_string();
    let mut args = vec!["RING", "BACKUP", "OPEN", &range];
    args.extend(match snapshot {
        SnapshotKind::Newest => None,
        SnapshotKind::Pinned => Some("PINNED"),
        SnapshotKind::Retained => Some("KEPT"),
    });
    let reply = request(client, &args)?;
    let header = match &reply {
        Reply::Bulk(text) => serde_json::from_slice(text).ok(),
        _ => None,
    };
    header.ok_or_else(|| reply_error(&reply))
}

/// Releases the open snapshot on the node.
pub fn close(client: &mut Client) -> Result<(), TransferError> {
    command(client, &["RING", "BACKUP", "CLOSE"])
}

/// Positions the open snapshot at the start boundary of a span.
pub fn seek(client: &mut Client, boundary: &str) -> Result<(), TransferError> {
    command(client, &["RING", "BACKUP", "SEEK", boundary])
}

fn command(client: &mut Client, args: &[&str]) -> Result<(), TransferError> {
    match request(client, args)? {
        reply @ Reply::Error(_) => Err(reply_error(&reply)),
        _ => Ok(()),
    }
}

/// Ends the current span and returns its boundary; `None` if a span cannot end at this position.
fn split(client: &mut Client) -> Result<Option<String>, TransferError> {
    match request(client, &["RING", "BACKUP", "SPLIT"])? {
        Reply::Bulk(boundary) => Ok(Some(String::from_utf8_lossy(&boundary).into_owned())),
        Reply::Null => Ok(None),
        reply => Err(reply_error(&reply)),
    }
}

/// Writes the open snapshot to a file, and syncs it. With a `span` and its target size in bytes, the file ends at the first
/// key boundary after that size.
pub fn write(
    client: &mut Client,
    header: &RangeHeader,
    dir: &Path,
    span: Option<(Span, u64)>,
) -> Result<RangeFile, TransferError> {
    let (span, span_bytes) = span.unzip();
    let name = match &span {
        Some(span) => format!("{}-{}-{}.rdb", header.range, header.index, span.number),
        None => format!("{}-{}.rdb", header.range, header.index),
    };
    let (written, end) = block_on(write_file(client, header, dir, &name, span_bytes))?;
    let mut file = RangeFile {
        range: header.range,
        span: span.map(|span| Span { end, ..span }),
        file: name,
        term: header.term,
        index: header.index,
        time_ms: header.time_ms,
        last_change: header.last_change,
        keys: written.keys,
        bytes: written.bytes,
        crc64: String::new(),
    };
    let checksum = read_checksum(&file.path(dir));
    file.crc64 = checksum.map_err(|error| TransferError::Local(write_error(dir, &error)))?;
    Ok(file)
}

async fn write_file(
    client: &mut Client,
    header: &RangeHeader,
    dir: &Path,
    name: &str,
    span_bytes: Option<u64>,
) -> Result<(WriteSummary, Option<String>), TransferError> {
    let local_error = |error: trilith::Error| {
        let error = io::Error::other(error.to_string());
        TransferError::Local(write_error(dir, &error))
    };
    // The number of keys in a span is not known in advance.
    let sizes = match span_bytes {
        Some(_) => KeyCounts::default(),
        None => KeyCounts {
            keys: header.keys,
            keys_with_deadline: header.keys_with_deadline,
        },
    };
    let time_s = (header.time_ms / 1000).to_string();
    let position = format!("{}={}", header.range, header.index);
    let mut aux: Vec<(&str, &[u8])> = vec![
        ("ctime", time_s.as_bytes()),
        ("trilith-ver", env!("CARGO_PKG_VERSION").as_bytes()),
        (POSITIONS_FIELD, position.as_bytes()),
    ];
    aux.extend(span_bytes.map(|_| (MODE_FIELD, Mode::Standalone.name().as_bytes())));
    let storage = ArchiveDir::new(dir.join(RANGES_DIR));
    let writer = Writer::create(storage, name, EncodeOptions::default(), &aux, sizes);
    let mut writer = writer.await.map_err(local_error)?;
    let args = ["RING", "BACKUP", if header.rdb { "RDB" } else { "NEXT" }];
    let mut bytes = 0;
    loop {
        if span_bytes.is_some_and(|span_bytes| bytes > span_bytes)
            && let Some(end) = split(client)?
        {
            return Ok((writer.finish().await.map_err(local_error)?, Some(end)));
        }
        let reply = request(client, &args)?;
        let Reply::Array(elements) = &reply else {
            return Err(reply_error(&reply));
        };
        if elements.is_empty() {
            return Ok((writer.finish().await.map_err(local_error)?, None));
        }
        for entry in elements.chunks(3) {
            let written = match entry {
                [Reply::Int(keys), Reply::Bulk(items)] => {
                    bytes += items.len() as u64;
                    writer.items(items, keys.unsigned_abs()).await
                }
                [
                    Reply::Bulk(key),
                    Reply::Bulk(value),
                    Reply::Int(deadline_ms),
                ] => writer.entry(key, value, deadline_ms.unsigned_abs()).await,
                _ => return Err(reply_error(&Reply::Null)),
            };
            written.map_err(local_error)?;
        }
    }
}
