//! One range, from a node to a file.

use std::io;
use std::path::Path;

use serde::Deserialize;
use trilith::archive::rdb::{EncodeOptions, KeyCounts, WriteSummary, Writer};
use trilith::archive::{MODE_FIELD, POSITIONS_FIELD};
use trilith::command::Reply;
use trilith::ring::Mode;

use super::manifest::{Changed, RANGES, RangeFile, Span};
use super::target::{cannot_write, ending};
use crate::block_on;
use crate::files::folder::Folder;
use crate::operate::{Client, Problem, in_words};

/// Why a range could not be had.
pub enum Trouble {
    /// The node does not give it; another one may.
    Node(String),
    /// It cannot be written here.
    Here(Problem),
}

/// What a node says of a range before it gives it.
#[derive(Deserialize)]
pub struct Head {
    /// The range.
    pub range: u32,
    /// The last entry that is in it: its term.
    pub term: u64,
    /// And its index.
    pub index: u64,
    /// And its time.
    pub time_ms: u64,
    /// The last entry that changed its keys, or one behind it.
    pub changed: Changed,
    keys: u64,
    keys_with_deadline: u64,
    /// Whether the node answers RING BACKUP RDB. Those that hold only strings do not.
    #[serde(default)]
    rdb: bool,
}

impl Head {
    /// A file that holds the same keys, as the file of this state.
    pub fn of(&self, file: &RangeFile) -> RangeFile {
        RangeFile {
            term: self.term,
            index: self.index,
            time_ms: self.time_ms,
            changed: self.changed,
            ..file.clone()
        }
    }
}

fn silent(error: &io::Error) -> Trouble {
    Trouble::Node(in_words(error))
}

fn refused(reply: &Reply) -> Trouble {
    Trouble::Node(match reply {
        Reply::Error(text) if text.contains("unknown subcommand") => {
            "this version of the server does not support backups".to_owned()
        }
        Reply::Error(text) => text.strip_prefix("ERR ").unwrap_or(text).to_owned(),
        _ => "unexpected reply".to_owned(),
    })
}

/// Which state of a range is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The one that it has when it is opened.
    Newest,
    /// The one that [`pin_all`] has pinned on this connection.
    Pinned,
    /// The one that the node has kept of a backup which was interrupted.
    Kept,
}

/// Has a lone node pin all ranges at one moment. False if it has peers, or is of a version that cannot.
pub fn pin_all(client: &mut Client) -> Result<bool, Trouble> {
    let reply = client.ask(&["RING", "BACKUP", "PIN"]);
    match reply.map_err(|error| silent(&error))? {
        Reply::Int(pinned) => Ok(pinned == 1),
        reply if reply == Reply::SYNTAX => Ok(false),
        reply => Err(refused(&reply)),
    }
}

/// Begins to read a range.
pub fn open(client: &mut Client, range: u32, state: State) -> Result<Head, Trouble> {
    let range = range.to_string();
    let mut request = vec!["RING", "BACKUP", "OPEN", &range];
    request.extend(match state {
        State::Newest => None,
        State::Pinned => Some("PINNED"),
        State::Kept => Some("KEPT"),
    });
    let reply = client.ask(&request);
    let reply = reply.map_err(|error| silent(&error))?;
    let head = match &reply {
        Reply::Bulk(text) => serde_json::from_slice(text).ok(),
        _ => None,
    };
    head.ok_or_else(|| refused(&reply))
}

/// Has a node unpin it.
pub fn close(client: &mut Client) -> Result<(), Trouble> {
    command(client, &["RING", "BACKUP", "CLOSE"])
}

/// Has a node continue the range that was opened at the start of a span.
pub fn seek(client: &mut Client, boundary: &str) -> Result<(), Trouble> {
    command(client, &["RING", "BACKUP", "SEEK", boundary])
}

fn command(client: &mut Client, words: &[&str]) -> Result<(), Trouble> {
    match client.ask(words) {
        Ok(Reply::Error(text)) => Err(refused(&Reply::Error(text))),
        Ok(_) => Ok(()),
        Err(error) => Err(silent(&error)),
    }
}

/// Ends a span, if one can end here, and returns its boundary.
fn split(client: &mut Client) -> Result<Option<String>, Trouble> {
    match client
        .ask(&["RING", "BACKUP", "SPLIT"])
        .map_err(|error| silent(&error))?
    {
        Reply::Bulk(boundary) => Ok(Some(String::from_utf8_lossy(&boundary).into_owned())),
        Reply::Null => Ok(None),
        reply => Err(refused(&reply)),
    }
}

/// Writes the range that was opened to a file, which is complete and synced when this returns. With a `span` and its
/// size in bytes, the file ends at the first key after that size.
pub fn write(
    client: &mut Client,
    head: &Head,
    folder: &Path,
    span: Option<(Span, u64)>,
) -> Result<RangeFile, Trouble> {
    let (span, span_bytes) = span.unzip();
    let name = match &span {
        Some(span) => format!("{}-{}-{}.rdb", head.range, head.index, span.number),
        None => format!("{}-{}.rdb", head.range, head.index),
    };
    let (written, end) = block_on(write_file(client, head, folder, &name, span_bytes))?;
    let mut file = RangeFile {
        range: head.range,
        span: span.map(|span| Span { end, ..span }),
        file: name,
        term: head.term,
        index: head.index,
        time_ms: head.time_ms,
        changed: head.changed,
        keys: written.keys,
        bytes: written.bytes,
        crc64: String::new(),
    };
    let sum = ending(&file.path(folder));
    file.crc64 = sum.map_err(|error| Trouble::Here(cannot_write(folder, &error)))?;
    Ok(file)
}

async fn write_file(
    client: &mut Client,
    head: &Head,
    folder: &Path,
    name: &str,
    span_bytes: Option<u64>,
) -> Result<(WriteSummary, Option<String>), Trouble> {
    let here = |error: trilith::Error| {
        let error = io::Error::other(error.to_string());
        Trouble::Here(cannot_write(folder, &error))
    };
    // How many keys a span will have is not known.
    let sizes = span_bytes.map_or(
        KeyCounts {
            keys: head.keys,
            keys_with_deadline: head.keys_with_deadline,
        },
        |_| KeyCounts::default(),
    );
    let time_s = (head.time_ms / 1000).to_string();
    let at = format!("{}={}", head.range, head.index);
    let mut aux: Vec<(&str, &[u8])> = vec![
        ("ctime", time_s.as_bytes()),
        ("trilith-ver", env!("CARGO_PKG_VERSION").as_bytes()),
        (POSITIONS_FIELD, at.as_bytes()),
    ];
    aux.extend(span_bytes.map(|_| (MODE_FIELD, Mode::Standalone.name().as_bytes())));
    let storage = Folder::new(folder.join(RANGES));
    let writer = Writer::create(storage, name, EncodeOptions::default(), &aux, sizes);
    let mut writer = writer.await.map_err(here)?;
    let request = ["RING", "BACKUP", if head.rdb { "RDB" } else { "NEXT" }];
    let mut bytes = 0;
    loop {
        if span_bytes.is_some_and(|span_bytes| bytes > span_bytes)
            && let Some(end) = split(client)?
        {
            return Ok((writer.finish().await.map_err(here)?, Some(end)));
        }
        let reply = client.ask(&request).map_err(|error| silent(&error))?;
        let Reply::Array(words) = &reply else {
            return Err(refused(&reply));
        };
        if words.is_empty() {
            return Ok((writer.finish().await.map_err(here)?, None));
        }
        for entry in words.chunks(3) {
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
                _ => return Err(refused(&Reply::Null)),
            };
            written.map_err(here)?;
        }
    }
}
