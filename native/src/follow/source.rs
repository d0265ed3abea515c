//! The questions that the source is asked, over an ordinary connection.

use std::collections::BTreeMap;
use std::io::{self, Write};

use bytes::Bytes;
use trilith::archive::aof::encode;
use trilith::command::Reply;

use super::copier::{Key, now_ms};
use super::{Outcome, Trouble};
use crate::archive::connection::{ANSWER_LIMIT, CONNECT_LIMIT, Connection, unexpected};
use crate::operate::{Link, Peer};

/// A primary refuses writes while it has fewer replicas than this setting asks for.
const FENCE_SETTING: &str = "min-replicas-to-write";
const FENCE_REPLICAS: &str = "1000000";

/// A new connection to the source.
pub fn connect(address: &str) -> Outcome<Connection> {
    let link = Link::connect_to(Peer::Source, address, CONNECT_LIMIT, ANSWER_LIMIT);
    Ok(Connection::new(link.map_err(Trouble::of_source)?))
}

/// The strings in a list.
pub fn words_of(list: Vec<Reply>) -> Vec<Bytes> {
    let word = |reply| match reply {
        Reply::Bulk(word) => Some(word),
        _ => None,
    };
    list.into_iter().filter_map(word).collect()
}

/// The fields in a reply to INFO.
pub fn fields_of(info: &Reply) -> BTreeMap<String, String> {
    let Reply::Bulk(text) = info else {
        return BTreeMap::new();
    };
    let text = String::from_utf8_lossy(text);
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

fn offset_in(info: &Reply) -> Option<u64> {
    fields_of(info).get("master_repl_offset")?.parse().ok()
}

/// What the source has at a key.
pub enum Found {
    Nothing,
    /// A payload and its deadline, or 0.
    Value(Bytes, u64),
    /// A value that it cannot dump, and its error.
    Refused(String),
}

/// Keys as they were at one moment.
pub struct Dumps {
    pub values: Vec<Found>,
    /// That moment in the replication stream, if the source has one.
    pub offset: Option<u64>,
}

/// See the module.
pub struct Source {
    address: String,
    pub connection: Connection,
    /// Distinguishes the server's process from all others.
    pub run_id: Option<String>,
    /// Whether it answers PEXPIRETIME, as Redis has since version 7.
    tells_deadlines: bool,
}

impl Source {
    /// Connects to a primary that is in no cluster.
    pub fn connect(address: &str) -> Outcome<Self> {
        let connection = connect(address)?;
        let mut this = Self {
            address: address.into(),
            connection,
            run_id: None,
            tells_deadlines: false,
        };
        let mut info = fields_of(&this.require(&["INFO"])?);
        if info
            .get("cluster_enabled")
            .is_some_and(|value| value == "1")
        {
            let remedy =
                "Stop the writers, and load the snapshot of each primary with trilith import";
            return Err(Trouble::lasting(
                "The source is a node of a cluster, which cannot be followed.",
                remedy,
            ));
        }
        if let Some(host) = info.get("master_host") {
            return Err(Trouble::lasting(
                "The source is a replica.",
                format!("Follow its primary, on {host}"),
            ));
        }
        this.run_id = info.remove("run_id");
        this.tells_deadlines = !this.ask(&["PEXPIRETIME", ""])?.is_error();
        Ok(this)
    }

    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Outcome<Reply> {
        self.connection.ask(words).map_err(Trouble::of_source)
    }

    /// The reply to a command that must not be refused.
    pub fn require(&mut self, words: &[impl AsRef<[u8]>]) -> Outcome<Reply> {
        match self.ask(words)? {
            Reply::Error(why) => Err(Trouble::source_refuses(&why)),
            reply => Ok(reply),
        }
    }

    /// The strings in the reply to a command; none if it is refused.
    pub fn list(&mut self, words: &[impl AsRef<[u8]>]) -> Outcome<Vec<Bytes>> {
        Ok(match self.ask(words)? {
            Reply::Array(list) => words_of(list),
            _ => Vec::new(),
        })
    }

    /// The value of a setting, if the source tells it.
    pub fn setting(&mut self, name: &str) -> Outcome<Option<String>> {
        let pair = self.list(&["CONFIG", "GET", name])?;
        Ok(pair
            .get(1)
            .map(|value| String::from_utf8_lossy(value).into()))
    }

    /// The end of the replication stream.
    pub fn offset(&mut self) -> Outcome<u64> {
        let offset = offset_in(&self.require(&["INFO", "replication"])?);
        offset.ok_or_else(|| {
            Trouble::lasting("The source tells no replication offset.", "Try --scan")
        })
    }

    /// The number of keys in each database that has any.
    pub fn databases(&mut self) -> Outcome<BTreeMap<u64, u64>> {
        let database = |(name, value): (String, String)| {
            let keys = value.strip_prefix("keys=")?.split(',').next()?;
            Some((name.strip_prefix("db")?.parse().ok()?, keys.parse().ok()?))
        };
        Ok(fields_of(&self.require(&["INFO", "keyspace"])?)
            .into_iter()
            .filter_map(database)
            .collect())
    }

    /// Reads keys of one database, in a transaction.
    pub fn dump(&mut self, keys: &[Key]) -> Outcome<Dumps> {
        let replies = self.dump_replies(keys).map_err(Trouble::of_source)?;
        let replies = replies.map_err(|why| Trouble::source_refuses(&why))?;
        let from_ms = if self.tells_deadlines { 0 } else { now_ms() };
        let values = replies.as_chunks::<2>().0.iter().map(|pair| match pair {
            [Reply::Error(why), _] | [_, Reply::Error(why)] => Found::Refused(why.to_string()),
            [Reply::Bulk(payload), Reply::Int(-1)] => Found::Value(payload.clone(), 0),
            [Reply::Bulk(payload), Reply::Int(ms @ 0..)] => {
                Found::Value(payload.clone(), from_ms + ms.unsigned_abs())
            }
            _ => Found::Nothing,
        });
        Ok(Dumps {
            values: values.collect(),
            offset: replies.last().and_then(offset_in),
        })
    }

    /// Two replies for each key and one for the offset, or why the transaction was refused.
    fn dump_replies(&mut self, keys: &[Key]) -> io::Result<Result<Vec<Reply>, String>> {
        let expiry = if self.tells_deadlines {
            "PEXPIRETIME"
        } else {
            "PTTL"
        };
        let mut request = Vec::new();
        encode::command(
            &mut request,
            &[
                "SELECT",
                &keys.first().map_or(0, |key| key.database).to_string(),
            ],
        );
        encode::command(&mut request, &["MULTI"]);
        for key in keys {
            encode::command(&mut request, &[b"DUMP", &key.name[..]]);
            encode::command(&mut request, &[expiry.as_bytes(), &key.name]);
        }
        encode::command(&mut request, &["INFO", "replication"]);
        encode::command(&mut request, &["EXEC"]);
        let (connection, count) = (&mut self.connection, 2 * keys.len() + 1);
        connection.link.write_all(&request)?;
        // The list is read item by item, as it may be long; `line` ends as its head.
        let mut line = String::new();
        for _ in 0..count + 3 {
            line = connection.line()?;
            if let Some(why) = line.strip_prefix('-') {
                return Ok(Err(why.into()));
            }
        }
        if line != format!("*{count}") {
            return Err(unexpected(line));
        }
        (0..count)
            .map(|_| connection.reply())
            .collect::<io::Result<_>>()
            .map(Ok)
    }

    /// Fails unless the source can be made to refuse writes. Returns the setting as it is, and leaves it so.
    pub fn check_fence(&mut self) -> Outcome<String> {
        if self
            .setting("min-replicas-max-lag")?
            .is_some_and(|seconds| seconds != "0")
            && let Some(before) = self.setting(FENCE_SETTING)?
            && !self
                .ask(&["CONFIG", "SET", FENCE_SETTING, &before])?
                .is_error()
        {
            return Ok(before);
        }
        Err(Trouble::lasting(
            format!("The source cannot be made to refuse writes by CONFIG SET {FENCE_SETTING}."),
            "Stop everything that writes to it, and add --writers-stopped",
        ))
    }

    /// Makes the source refuse writes.
    pub fn fence(&mut self) -> Outcome<Fence> {
        // A process that was killed amid a takeover has left its own value.
        let before = Some(self.check_fence()?).filter(|before| before != FENCE_REPLICAS);
        let fence = Fence {
            address: self.address.clone(),
            before: before.unwrap_or_else(|| "0".into()),
            stays: false,
        };
        self.require(&["CONFIG", "SET", FENCE_SETTING, FENCE_REPLICAS])?;
        Ok(fence)
    }
}

/// While this lives the source refuses writes. If a takeover fails, it takes them again.
pub struct Fence {
    address: String,
    before: String,
    stays: bool,
}

impl Fence {
    /// The command that removes it.
    pub fn undo(&self) -> String {
        format!("CONFIG SET {FENCE_SETTING} {}", self.before)
    }

    pub fn keep(mut self) {
        self.stays = true;
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        if !self.stays
            && let Ok(mut connection) = connect(&self.address)
        {
            // If this fails too, the output has said how to remove it.
            let _ = connection.ask(&["CONFIG", "SET", FENCE_SETTING, &self.before]);
        }
    }
}
