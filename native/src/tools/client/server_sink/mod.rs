//! A `Sink` that sends commands in batches to the client port of a running server.

mod ranges;

use std::io::{self, Write};
use std::ops::ControlFlow;

use trilith::{Error, ErrorKind, Result};
use trilith_cluster::restore::Sink;
use trilith_cluster::ring::Mode;
use trilith_redis::archive::aof::encode;
use trilith_redis::command::{Command, DATABASES, Reply};
use trilith_store::sorted::SortedMap;

use super::connection::{CONNECT_TIMEOUT, Connection, REPLY_TIMEOUT};
use super::{Link, describe_io_error};

const ERROR_CONTEXT: &str = "sending to the server";

/// A connection to the target server of a restore, import or `follow`.
pub struct ServerSink {
    address: String,
    pub connection: Connection,
    may_flush: bool,
    /// The number of databases that a client can select.
    databases: u8,
    /// The mode in the server's `HELLO` reply; cluster mode if there is none.
    mode: Mode,
    is_trilith: bool,
    /// The server's `evicted_keys` at connection time, if `max-data` is set.
    initial_evicted_keys: Option<String>,
    /// Whether a value may have been sent in several commands.
    has_split_values: bool,
}

/// A batch whose replies have not been read yet: the database and count of each sequence of commands in one database.
pub struct PendingBatch(Vec<(u8, usize)>);

impl ServerSink {
    /// The error for [`Self::may_have_truncated`].
    pub const TRUNCATED: &str =
        "the server has evicted keys during the load, so some collections may be incomplete";
    /// The hint for [`Self::TRUNCATED`].
    pub const TRUNCATED_HINT: &str =
        "load them again with max-data 0, and set the limit afterwards";

    /// Connects to the server at `address`. FLUSHALL and FLUSHDB are sent only if it is empty, or if `may_flush`.
    pub fn connect(address: &str, may_flush: bool) -> io::Result<Self> {
        let mut server = Self::open(address)?;
        // A cluster with an unreachable node is not considered empty.
        let may_be_empty = server.count_local_keys()? == 0;
        server.mode = server.query_mode()?;
        server.is_trilith = server.query_is_trilith()?;
        server.initial_evicted_keys = server.query_evicted_keys()?;
        server.may_flush = may_flush || may_be_empty && matches!(server.count_keys(), Ok(0));
        Ok(server)
    }

    fn open(address: &str) -> io::Result<Self> {
        Ok(Self {
            address: address.to_owned(),
            connection: Connection::new(Link::connect(address, CONNECT_TIMEOUT, REPLY_TIMEOUT)?),
            may_flush: false,
            databases: 1,
            mode: Mode::Cluster,
            is_trilith: false,
            initial_evicted_keys: None,
            has_split_values: false,
        })
    }

    fn query_mode(&mut self) -> io::Result<Mode> {
        let Reply::Array(fields) = self.connection.request(&["HELLO"])? else {
            return Ok(Mode::Cluster);
        };
        let mode = fields.chunks(2).find_map(|field| match field {
            [Reply::Bulk(name), Reply::Bulk(value)] if *name == "mode" => Mode::from_name(value),
            _ => None,
        });
        Ok(mode.unwrap_or_default())
    }

    fn query_is_trilith(&mut self) -> io::Result<bool> {
        let Reply::Bulk(info) = self.connection.request(&["INFO", "server"])? else {
            return Ok(false);
        };
        Ok(String::from_utf8_lossy(&info).contains("\ntrilith_version:"))
    }

    fn query_evicted_keys(&mut self) -> io::Result<Option<String>> {
        let Reply::Bulk(info) = self.connection.request(&["INFO", "memory", "stats"])? else {
            return Ok(None);
        };
        let info = String::from_utf8_lossy(&info);
        let field = |name| info.lines().find_map(|line| line.strip_prefix(name));
        let limit = field("max_data:").filter(|&bytes| bytes != "0");
        Ok(limit.and(field("evicted_keys:")).map(str::to_owned))
    }

    /// Whether a collection sent in several commands may have been evicted between two of them, and recreated incomplete.
    pub fn may_have_truncated(&mut self) -> io::Result<bool> {
        Ok(self.has_split_values
            && self.initial_evicted_keys.is_some()
            && self.query_evicted_keys()? != self.initial_evicted_keys)
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn databases(&self) -> u8 {
        self.databases
    }

    /// Counts the server's keys; in a cluster, sums the counts of all nodes. The result is approximate while leaders
    /// change, but is 0 only if every range is empty.
    pub fn count_keys(&mut self) -> io::Result<u64> {
        let mut by_node = SortedMap::new();
        self.on_every_range(|node| {
            let keys = node.count_local_keys()?;
            let max_keys = by_node.entry(node.address.clone()).or_default();
            *max_keys = keys.max(*max_keys);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(by_node.values().sum())
    }

    /// Counts the keys that the connected node reports, in all databases. Also sets `databases`.
    pub fn count_local_keys(&mut self) -> io::Result<u64> {
        let mut keys = 0;
        for database in 0..DATABASES {
            let mut replies = self.execute(&[Command::DbSize.in_database(database)])?;
            match replies.pop() {
                Some(Reply::Int(count)) => keys += count.try_into().unwrap_or(0),
                Some(Reply::Error(_)) if database > 0 => break,
                Some(Reply::Error(reason)) if reason.starts_with("NOAUTH") => {
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
                }
                other => {
                    let message = format!("unexpected reply to DBSIZE: {other:?}");
                    return Err(io::Error::other(message));
                }
            }
            self.databases = database + 1;
        }
        Ok(keys)
    }

    /// Executes a batch and returns its replies. FLUSHALL and FLUSHDB go to every node, as each clears only the ranges it
    /// leads.
    pub fn execute_on_cluster(&mut self, batch: &[Command]) -> io::Result<Vec<Reply>> {
        let mut replies = Vec::with_capacity(batch.len());
        for part in batch.split_inclusive(is_flush) {
            match part.split_last() {
                Some((clear, before)) if is_flush(clear) => {
                    replies.extend(self.execute(before)?);
                    replies.push(self.flush_all_ranges(clear)?);
                }
                _ => replies.extend(self.execute(part)?),
            }
        }
        Ok(replies)
    }

    /// Runs FLUSHALL or FLUSHDB on every range. Returns OK, or the first error reply.
    fn flush_all_ranges(&mut self, command: &Command) -> io::Result<Reply> {
        let error_reply = self.on_every_range(|node| {
            let reply = node.execute(std::slice::from_ref(command))?.pop();
            let error_reply = reply.filter(Reply::is_error);
            Ok(error_reply.map_or(ControlFlow::Continue(()), ControlFlow::Break))
        })?;
        Ok(error_reply.unwrap_or(Reply::OK))
    }

    fn execute(&mut self, batch: &[Command]) -> io::Result<Vec<Reply>> {
        let pending = self.send(batch)?;
        self.receive(pending)
    }

    /// Sends a batch without reading its replies. The connection is left in database 0.
    pub fn send(&mut self, batch: &[Command]) -> io::Result<PendingBatch> {
        self.has_split_values |= batch.iter().any(
            |command| matches!(command.split_database().1, Command::Call(call) if call.is_write()),
        );
        let (mut request, mut runs) = (Vec::new(), Vec::new());
        for run in batch.chunk_by(|one, other| one.split_database().0 == other.split_database().0) {
            let (database, _) = run[0].split_database();
            encode::in_database(&mut request, database, |request| {
                for command in run {
                    encode::command(request, &command.split_database().1.to_args());
                }
            });
            runs.push((database, run.len()));
        }
        self.connection.link.write_all(&request)?;
        Ok(PendingBatch(runs))
    }

    /// Reads the replies to the oldest pending batch. A command that follows a failed SELECT gets that SELECT's error.
    pub fn receive(&mut self, pending: PendingBatch) -> io::Result<Vec<Reply>> {
        let mut replies = Vec::new();
        for (database, commands) in pending.0 {
            let error_reply = self.read_select_error(database)?;
            for _ in 0..commands {
                let reply = self.connection.read_reply()?;
                replies.push(error_reply.clone().unwrap_or(reply));
            }
            self.read_select_error(database)?;
        }
        Ok(replies)
    }

    /// Reads the reply to the SELECT before or after the commands for `database`, and returns it if it is an error.
    fn read_select_error(&mut self, database: u8) -> io::Result<Option<Reply>> {
        match database {
            0 => Ok(None),
            _ => Ok(Some(self.connection.read_reply()?).filter(Reply::is_error)),
        }
    }

    /// Returns the reason if `command` must not be sent to this server.
    fn rejection_reason(&self, command: &Command) -> Option<String> {
        match command.split_database() {
            // After a failed SELECT, the command would run in database 0.
            (database, _) if database >= self.databases => Some(format!(
                "the source uses database {database}, which the server does not have"
            )),
            _ if is_flush(command) && !self.may_flush => Some(
                "the source contains FLUSHALL or FLUSHDB and the server is not empty; use --allow-flush to let it \
                 delete the server's keys"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}

fn is_flush(command: &Command) -> bool {
    let (_, command) = command.split_database();
    matches!(command, Command::FlushAll | Command::FlushDb)
}

impl Sink for ServerSink {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        let mut commands = batch.iter();
        if let Some(reason) = commands.find_map(|command| self.rejection_reason(command)) {
            return Err(Error::new(ErrorKind::Invalid, ERROR_CONTEXT, reason));
        }
        let fail = |detail: String| Error::new(ErrorKind::Failed, ERROR_CONTEXT, detail);
        let io_error = |error| fail(describe_io_error(&error));
        let replies = self.execute_on_cluster(&batch).map_err(io_error)?;
        let (message, hint) = (Self::TRUNCATED, Self::TRUNCATED_HINT);
        match self.may_have_truncated().map_err(io_error)? {
            true => Err(fail(format!("{message}; {hint}"))),
            false => Ok(replies),
        }
    }

    fn needs_pending_entry_placeholders(&self) -> bool {
        !self.is_trilith
    }

    fn mode(&self) -> Mode {
        self.mode
    }
}
