//! Queries to the source, over an ordinary client connection.

use std::io::Write;
use std::ops::RangeInclusive;

use bytes::Bytes;
use trilith_redis::archive::aof::encode;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;

use super::copier::{Key, now_ms};
use super::{FollowError, FollowResult, failover};
use crate::tools::client::connection::{CONNECT_TIMEOUT, Connection, REPLY_TIMEOUT};
use crate::tools::client::{Link, ServerKind};

/// Queries Trilith's replication ID and offset. The values in its INFO may lag behind what clients have read.
const POSITION_COMMAND: [&str; 2] = ["REPLCONF", "POSITION"];

/// Once the DUMP payloads of one pipeline reach this size, further large payloads are dropped.
const MAX_PIPELINE_BYTES: usize = 16 << 20;

/// The fields of an INFO reply.
pub type Info = SortedMap<String, String>;

pub fn connect(address: &str) -> FollowResult<Connection> {
    let link = Link::connect_to(ServerKind::Source, address, CONNECT_TIMEOUT, REPLY_TIMEOUT);
    let link = link.map_err(|error| FollowError::source_unreachable(address, &error))?;
    Ok(Connection::new(link))
}

/// Returns the bulk strings in an array reply.
pub fn bulk_strings(list: Vec<Reply>) -> Vec<Bytes> {
    let into_bulk = |reply| match reply {
        Reply::Bulk(bytes) => Some(bytes),
        _ => None,
    };
    list.into_iter().filter_map(into_bulk).collect()
}

pub fn parse_info(info: &Reply) -> Info {
    let Reply::Bulk(text) = info else {
        return Info::new();
    };
    let text = String::from_utf8_lossy(text);
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

fn parse_offset(info: &Info) -> Option<u64> {
    info.get("master_repl_offset")?.parse().ok()
}

/// Extracts the end offset of the replication stream from [`Source::status`], and fails if it is missing.
pub fn required_offset(status: &Info) -> FollowResult<u64> {
    let message = "the source does not report master_repl_offset in INFO";
    parse_offset(status).ok_or_else(|| FollowError::fatal(message, "try --scan"))
}

/// The result of dumping one key on the source.
pub enum DumpResult {
    Missing,
    /// The DUMP payload, and the expiry time in Unix milliseconds or 0 for none.
    Value(Bytes, u64),
    /// The source cannot dump the value, and replied with this error.
    Rejected(String),
}

/// The results of one DUMP pipeline.
pub struct Dumps {
    /// One result per key, or `None` for a large value that exceeded the memory limit. The first value always fits.
    pub values: Vec<Option<DumpResult>>,
    /// The offsets of the replication stream before and after the values were read, if the source reports them.
    pub offsets: Option<RangeInclusive<u64>>,
}

/// A client connection to the source server, and that server's capabilities.
pub struct Source {
    pub connection: Connection,
    /// Distinguishes the server's process from all others.
    pub run_id: Option<String>,
    /// The Redis version that the source reports.
    pub version: String,
    /// Whether the source is a Trilith node that serves PSYNC.
    pub is_trilith: bool,
    /// Whether the source supports PEXPIRETIME, as Redis does since version 7.
    has_pexpiretime: bool,
}

impl Source {
    /// Connects to a primary that is not part of a cluster.
    pub fn connect(address: &str) -> FollowResult<Self> {
        let mut this = Self::connect_in_any_role(address)?;
        this.check_is_primary()?;
        Ok(this)
    }

    /// Connects to a primary or replica that is not part of a cluster.
    pub fn connect_in_any_role(address: &str) -> FollowResult<Self> {
        let mut this = Self {
            connection: connect(address)?,
            run_id: None,
            version: String::new(),
            is_trilith: false,
            has_pexpiretime: false,
        };
        let mut info = this.query_info(&["INFO"])?;
        this.is_trilith =
            info.contains_key("trilith_version") && info.contains_key("master_replid");
        if this.is_trilith {
            if info.get("redis_mode").is_some_and(|mode| mode == "cluster")
                && info.get("members").is_some_and(|members| members != "1")
            {
                return Err(FollowError::fatal(
                    "the source has several nodes in cluster mode, which trilith follow does not support",
                    "stop all writers, then use trilith backup and trilith import",
                ));
            }
        } else if info.get("cluster_enabled").is_some_and(|flag| flag == "1") {
            return Err(FollowError::fatal(
                "the source runs in cluster mode, which trilith follow does not support",
                "stop all writers, then load each primary's RDB snapshot with trilith import",
            ));
        }
        this.run_id = info.remove("run_id");
        this.version = info.remove("redis_version").unwrap_or_default();
        this.has_pexpiretime = !this.query(&["PEXPIRETIME", ""])?.is_error();
        Ok(this)
    }

    pub fn check_is_primary(&mut self) -> FollowResult<()> {
        let info = self.query_info(&["INFO"])?;
        if let Some(reason) = failover::stuck_reason(&info) {
            let message = reason.into();
            return Err(FollowError::TransientWithRemedy(message, failover::REMEDY));
        }
        match info.get("master_host") {
            Some(host) => Err(FollowError::fatal(
                "the source is a replica",
                format!("follow its primary on {host} instead"),
            )),
            None => Ok(()),
        }
    }

    /// Counts the calls of the commands that change keys without keyspace events; 0 if the source does not report them.
    pub fn flush_and_swap_count(&mut self) -> FollowResult<u64> {
        let stats = parse_info(&self.query(&["INFO", "commandstats"])?);
        let calls = |name: &str| {
            let fields = stats.get(name)?.strip_prefix("calls=")?;
            fields.split(',').next()?.parse().ok()
        };
        let names = ["cmdstat_flushall", "cmdstat_flushdb", "cmdstat_swapdb"];
        let counts = names.into_iter().filter_map(calls);
        Ok(counts.fold(0, u64::wrapping_add))
    }

    pub fn query(&mut self, args: &[impl AsRef<[u8]>]) -> FollowResult<Reply> {
        let reply = self.connection.request(args);
        reply.map_err(FollowError::source_io)
    }

    /// Sends a command, and fails if the reply is an error.
    pub fn query_ok(&mut self, args: &[impl AsRef<[u8]>]) -> FollowResult<Reply> {
        check_reply(self.query(args)?)
    }

    fn query_info(&mut self, args: &[&str]) -> FollowResult<Info> {
        Ok(parse_info(&self.query_ok(args)?))
    }

    /// Sends a command, and returns the strings in its array reply. The list is empty if the command is rejected.
    pub fn query_list(&mut self, args: &[impl AsRef<[u8]>]) -> FollowResult<Vec<Bytes>> {
        Ok(match self.query(args)? {
            Reply::Array(list) => bulk_strings(list),
            _ => Vec::new(),
        })
    }

    /// Returns the value of a setting, if the source reports it.
    pub fn setting(&mut self, name: &str) -> FollowResult<Option<String>> {
        let pair = self.query_list(&["CONFIG", "GET", name])?;
        let value = pair.get(1);
        Ok(value.map(|value| String::from_utf8_lossy(value).into()))
    }

    /// Returns the replication status, as INFO fields.
    pub fn status(&mut self) -> FollowResult<Info> {
        match self.is_trilith {
            true => self.query_info(&POSITION_COMMAND),
            false => self.query_info(&["INFO"]),
        }
    }

    /// Returns the offset up to which the source's current history, `new_id`, equals the history `old_id` from before its
    /// promotion or restart. Returns `None` if the source does not report it.
    pub fn common_history_end(&mut self, old_id: &str, new_id: &str) -> FollowResult<Option<u64>> {
        let info = self.query_info(&["INFO", "replication"])?;
        let has = |field: &str, id: &str| info.get(field).is_some_and(|value| value == id);
        if !has("master_replid", new_id) || !has("master_replid2", old_id) {
            return Ok(None);
        }
        let divergence = info.get("second_repl_offset");
        Ok(divergence.and_then(|offset| offset.parse::<u64>().ok()?.checked_sub(1)))
    }

    /// Returns the number of keys in each non-empty database.
    pub fn databases(&mut self) -> FollowResult<SortedMap<u64, u64>> {
        let database = |(name, value): (String, String)| {
            let keys = value.strip_prefix("keys=")?.split(',').next()?;
            Some((name.strip_prefix("db")?.parse().ok()?, keys.parse().ok()?))
        };
        let keyspace = self.query_info(&["INFO", "keyspace"])?;
        Ok(keyspace.into_iter().filter_map(database).collect())
    }

    /// Dumps keys of one database. This uses a pipeline, because a source at `maxmemory` rejects even read-only
    /// transactions. A write is rarely interleaved with it, and the offsets reveal when one was.
    pub fn dump(&mut self, keys: &[Key]) -> FollowResult<Dumps> {
        let expiry = match self.has_pexpiretime {
            true => "PEXPIRETIME",
            false => "PTTL",
        };
        let database = keys.first().map_or(0, |key| key.database);
        let position = match self.is_trilith {
            true => POSITION_COMMAND,
            false => ["INFO", "replication"],
        };
        let mut request = Vec::new();
        encode::command(&mut request, &["SELECT", &database.to_string()]);
        encode::command(&mut request, &position);
        for key in keys {
            encode::command(&mut request, &[b"DUMP", &key.name[..]]);
            encode::command(&mut request, &[expiry.as_bytes(), &key.name]);
        }
        encode::command(&mut request, &position);
        let sent = self.connection.link.write_all(&request);
        sent.map_err(FollowError::source_io)?;
        check_reply(self.reply()?)?;
        let before = parse_offset(&parse_info(&check_reply(self.reply()?)?));
        let (mut values, mut bytes) = (Vec::new(), 0);
        for _ in keys {
            let value = self.read_dump_result()?;
            let len = match &value {
                DumpResult::Value(payload, _) => payload.len(),
                DumpResult::Missing | DumpResult::Rejected(_) => 0,
            };
            let fits = bytes < MAX_PIPELINE_BYTES || len < MAX_PIPELINE_BYTES / keys.len();
            values.push(fits.then_some(value));
            bytes += len;
        }
        let after = parse_offset(&parse_info(&check_reply(self.reply()?)?));
        Ok(Dumps {
            values,
            offsets: before.zip(after).map(|(before, after)| before..=after),
        })
    }

    /// Reads the DUMP reply and the expiry reply for one key.
    fn read_dump_result(&mut self) -> FollowResult<DumpResult> {
        let replies = [self.reply()?, self.reply()?];
        let base_ms = if self.has_pexpiretime { 0 } else { now_ms() };
        Ok(match replies {
            // Other errors, such as BUSY and NOPERM, are unrelated to the value.
            [Reply::Error(error), _]
                if error.starts_with("ERR") && !error.contains("unknown command") =>
            {
                DumpResult::Rejected(error.to_string())
            }
            [Reply::Error(error), _] | [_, Reply::Error(error)] => {
                return Err(FollowError::source_rejected(&error));
            }
            [Reply::Bulk(payload), Reply::Int(-1)] => DumpResult::Value(payload, 0),
            [Reply::Bulk(payload), Reply::Int(ms @ 0..)] => {
                DumpResult::Value(payload, base_ms + ms.unsigned_abs())
            }
            _ => DumpResult::Missing,
        })
    }

    fn reply(&mut self) -> FollowResult<Reply> {
        self.connection.read_reply().map_err(FollowError::source_io)
    }
}

fn check_reply(reply: Reply) -> FollowResult<Reply> {
    match reply {
        Reply::Error(error) => Err(FollowError::source_rejected(&error)),
        reply => Ok(reply),
    }
}
