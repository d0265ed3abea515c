//! The questions that the source is asked, over an ordinary connection.

use std::io::Write;
use std::ops::RangeInclusive;

use bytes::Bytes;
use trilith::archive::aof::encode;
use trilith::command::Reply;
use trilith::sorted::SortedMap;

use super::copier::{Key, now_ms};
use super::{Outcome, Trouble, failover};
use crate::archive::connection::{ANSWER_LIMIT, CONNECT_LIMIT, Connection};
use crate::operate::{Link, Peer};

/// Asks Trilith for its replication ID and offset. Those in its INFO may lag behind what clients have read.
const POSITION: [&str; 2] = ["REPLCONF", "POSITION"];

/// Once the payloads of one pipeline have this size, further large ones are dropped.
const MAX_DUMPS_BYTES: usize = 16 << 20;

/// A new connection to the source.
pub fn connect(address: &str) -> Outcome<Connection> {
    let link = Link::connect_to(Peer::Source, address, CONNECT_LIMIT, ANSWER_LIMIT);
    let link = link.map_err(|error| Trouble::source_unreached(address, &error))?;
    Ok(Connection::new(link))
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
pub fn fields_of(info: &Reply) -> SortedMap<String, String> {
    let Reply::Bulk(text) = info else {
        return SortedMap::new();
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

/// The end of the replication stream, from [`Source::status`].
pub fn required_offset(status: &SortedMap<String, String>) -> Outcome<u64> {
    let offset = status
        .get("master_repl_offset")
        .and_then(|offset| offset.parse().ok());
    offset.ok_or_else(|| {
        Trouble::lasting(
            "the source does not report master_repl_offset in INFO",
            "try --scan",
        )
    })
}

/// What the source has at a key.
pub enum Found {
    Nothing,
    /// A payload and its deadline, or 0.
    Value(Bytes, u64),
    /// A value that it cannot dump, and its error.
    Refused(String),
}

/// The values of some keys.
pub struct Dumps {
    /// `None` for a large value that did not fit in memory beside the others. The first always fits.
    pub values: Vec<Option<Found>>,
    /// The offsets of the replication stream before and after they were read, if the source has one.
    pub offsets: Option<RangeInclusive<u64>>,
}

/// See the module.
pub struct Source {
    pub connection: Connection,
    /// Distinguishes the server's process from all others.
    pub run_id: Option<String>,
    /// The version of Redis that it claims to be.
    pub version: String,
    /// Whether it is a Trilith node that serves PSYNC.
    pub is_trilith: bool,
    /// Whether it answers PEXPIRETIME, as Redis has since version 7.
    tells_deadlines: bool,
}

impl Source {
    /// Connects to a primary that is in no cluster.
    pub fn connect(address: &str) -> Outcome<Self> {
        let mut this = Self::connect_in_any_role(address)?;
        this.check_is_primary()?;
        Ok(this)
    }

    /// Connects to a server that is in no cluster.
    pub fn connect_in_any_role(address: &str) -> Outcome<Self> {
        let connection = connect(address)?;
        let mut this = Self {
            connection,
            run_id: None,
            version: String::new(),
            is_trilith: false,
            tells_deadlines: false,
        };
        let mut info = fields_of(&this.require(&["INFO"])?);
        this.is_trilith =
            info.contains_key("trilith_version") && info.contains_key("master_replid");
        if this.is_trilith {
            if info.get("redis_mode").is_some_and(|mode| mode == "cluster")
                && info.get("members").is_some_and(|members| members != "1")
            {
                return Err(Trouble::lasting(
                    "the source has several nodes in cluster mode, which trilith follow does not support",
                    "stop all writers, then use trilith backup and trilith import",
                ));
            }
        } else if info
            .get("cluster_enabled")
            .is_some_and(|value| value == "1")
        {
            let remedy =
                "stop all writers, then load each primary's RDB snapshot with trilith import";
            return Err(Trouble::lasting(
                "the source runs in cluster mode, which trilith follow does not support",
                remedy,
            ));
        }
        this.run_id = info.remove("run_id");
        this.version = info.remove("redis_version").unwrap_or_default();
        this.tells_deadlines = !this.ask(&["PEXPIRETIME", ""])?.is_error();
        Ok(this)
    }

    pub fn check_is_primary(&mut self) -> Outcome<()> {
        let info = fields_of(&self.require(&["INFO"])?);
        if let Some(why) = failover::why_stuck(&info) {
            return Err(Trouble::Advised(why.into(), failover::REMEDY));
        }
        match info.get("master_host") {
            Some(host) => Err(Trouble::lasting(
                "the source is a replica",
                format!("follow its primary on {host} instead"),
            )),
            None => Ok(()),
        }
    }

    /// How often the commands have run that change keys without keyspace events; 0 if the source does not tell.
    pub fn silent_changes(&mut self) -> Outcome<u64> {
        let stats = fields_of(&self.ask(&["INFO", "commandstats"])?);
        let calls = |name: &str| {
            stats
                .get(name)?
                .strip_prefix("calls=")?
                .split(',')
                .next()?
                .parse()
                .ok()
        };
        let all = ["cmdstat_flushall", "cmdstat_flushdb", "cmdstat_swapdb"]
            .into_iter()
            .filter_map(calls);
        Ok(all.fold(0, u64::wrapping_add))
    }

    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Outcome<Reply> {
        self.connection.ask(words).map_err(Trouble::of_source)
    }

    /// The reply to a command that must not be refused.
    pub fn require(&mut self, words: &[impl AsRef<[u8]>]) -> Outcome<Reply> {
        accepted(self.ask(words)?)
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

    /// The state of replication, as fields of INFO.
    pub fn status(&mut self) -> Outcome<SortedMap<String, String>> {
        let request: &[&str] = if self.is_trilith {
            &POSITION
        } else {
            &["INFO"]
        };
        Ok(fields_of(&self.require(request)?))
    }

    /// The offset up to which the source's present history, `new_id`, equals the one that it was promoted or restarted
    /// from, `old_id`. `None` if it does not say.
    pub fn shared_history(&mut self, old_id: &str, new_id: &str) -> Outcome<Option<u64>> {
        let info = fields_of(&self.require(&["INFO", "replication"])?);
        let has = |field: &str, id: &str| info.get(field).is_some_and(|value| value == id);
        let first_own = info
            .get("second_repl_offset")
            .and_then(|offset| offset.parse::<u64>().ok());
        Ok(first_own
            .filter(|_| has("master_replid", new_id) && has("master_replid2", old_id))
            .and_then(|offset| offset.checked_sub(1)))
    }

    /// The number of keys in each database that has any.
    pub fn databases(&mut self) -> Outcome<SortedMap<u64, u64>> {
        let database = |(name, value): (String, String)| {
            let keys = value.strip_prefix("keys=")?.split(',').next()?;
            Some((name.strip_prefix("db")?.parse().ok()?, keys.parse().ok()?))
        };
        Ok(fields_of(&self.require(&["INFO", "keyspace"])?)
            .into_iter()
            .filter_map(database)
            .collect())
    }

    /// Reads keys of one database. This is a pipeline, because a source at `maxmemory` refuses even a transaction that
    /// only reads. It is rarely interleaved with a write, and the offsets tell if it was.
    pub fn dump(&mut self, keys: &[Key]) -> Outcome<Dumps> {
        let expiry = if self.tells_deadlines {
            "PEXPIRETIME"
        } else {
            "PTTL"
        };
        let database = keys.first().map_or(0, |key| key.database);
        let position = if self.is_trilith {
            POSITION
        } else {
            ["INFO", "replication"]
        };
        let mut request = Vec::new();
        encode::command(&mut request, &["SELECT", &database.to_string()]);
        encode::command(&mut request, &position);
        for key in keys {
            encode::command(&mut request, &[b"DUMP", &key.name[..]]);
            encode::command(&mut request, &[expiry.as_bytes(), &key.name]);
        }
        encode::command(&mut request, &position);
        self.connection
            .link
            .write_all(&request)
            .map_err(Trouble::of_source)?;
        accepted(self.reply()?)?;
        let before = offset_in(&accepted(self.reply()?)?);
        let (mut values, mut bytes) = (Vec::new(), 0);
        for _ in keys {
            let value = self.dumped_value()?;
            let len = match &value {
                Found::Value(payload, _) => payload.len(),
                Found::Nothing | Found::Refused(_) => 0,
            };
            let fits = bytes < MAX_DUMPS_BYTES || len < MAX_DUMPS_BYTES / keys.len();
            values.push(fits.then_some(value));
            bytes += len;
        }
        let after = offset_in(&accepted(self.reply()?)?);
        Ok(Dumps {
            values,
            offsets: before.zip(after).map(|(before, after)| before..=after),
        })
    }

    /// Reads the two replies about one key.
    fn dumped_value(&mut self) -> Outcome<Found> {
        let replies = [self.reply()?, self.reply()?];
        let from_ms = if self.tells_deadlines { 0 } else { now_ms() };
        Ok(match replies {
            // Other errors, such as BUSY and NOPERM, say nothing about the value.
            [Reply::Error(why), _]
                if why.starts_with("ERR") && !why.contains("unknown command") =>
            {
                Found::Refused(why.to_string())
            }
            [Reply::Error(why), _] | [_, Reply::Error(why)] => {
                return Err(Trouble::source_refuses(&why));
            }
            [Reply::Bulk(payload), Reply::Int(-1)] => Found::Value(payload, 0),
            [Reply::Bulk(payload), Reply::Int(ms @ 0..)] => {
                Found::Value(payload, from_ms + ms.unsigned_abs())
            }
            _ => Found::Nothing,
        })
    }

    fn reply(&mut self) -> Outcome<Reply> {
        self.connection.reply().map_err(Trouble::of_source)
    }
}

fn accepted(reply: Reply) -> Outcome<Reply> {
    match reply {
        Reply::Error(why) => Err(Trouble::source_refuses(&why)),
        reply => Ok(reply),
    }
}
