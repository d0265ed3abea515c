//! A running server as a sink: commands are sent in batches over its port for clients.

mod ranges;

use std::io::{self, Write};
use std::ops::ControlFlow;

use trilith::archive::aof::encode;
use trilith::command::{Command, DATABASES, Reply};
use trilith::restore::Sink;
use trilith::ring::Mode;
use trilith::sorted::SortedMap;
use trilith::{Error, ErrorKind, Result};

use super::connection::{ANSWER_LIMIT, CONNECT_LIMIT, Connection};
use crate::operate::Link;

const DOING: &str = "sending to the server";

/// A connection. See the module.
pub struct Live {
    address: String,
    pub connection: Connection,
    may_flush: bool,
    /// How many databases the server lets a client use.
    databases: u8,
    /// What it says in its reply to HELLO; cluster mode if it does not.
    mode: Mode,
    is_trilith: bool,
    /// Its count of evicted keys at the start, if it has `max-data`.
    evicted: Option<String>,
    /// Whether a value may have been sent in several commands.
    has_sent_pieces: bool,
}

/// A batch whose replies are yet to be read: runs of so many commands in a database.
pub struct Sent(Vec<(u8, usize)>);

impl Live {
    /// The error for [`Self::may_have_truncated`].
    pub const TRUNCATED: &str =
        "the server has evicted keys during the load, so some collections may be incomplete";
    /// What to do about it.
    pub const TRUNCATED_REMEDY: &str =
        "load them again with max-data 0, and set the limit afterwards";

    /// Connects to the server at `address`. FLUSHALL and FLUSHDB are sent only if it is empty, or if `may_flush`.
    pub fn connect(address: &str, may_flush: bool) -> io::Result<Self> {
        let mut live = Self::open(address)?;
        // A cluster of which some node cannot be asked is not taken to be empty.
        let may_be_empty = live.own_keys()? == 0;
        live.mode = live.ask_mode()?;
        live.is_trilith = live.ask_is_trilith()?;
        live.evicted = live.ask_evicted()?;
        live.may_flush = may_flush || may_be_empty && live.keys().is_ok_and(|keys| keys == 0);
        Ok(live)
    }

    fn open(address: &str) -> io::Result<Self> {
        Ok(Self {
            address: address.to_owned(),
            connection: Connection::new(Link::connect(address, CONNECT_LIMIT, ANSWER_LIMIT)?),
            may_flush: false,
            databases: 1,
            mode: Mode::Cluster,
            is_trilith: false,
            evicted: None,
            has_sent_pieces: false,
        })
    }

    fn ask_mode(&mut self) -> io::Result<Mode> {
        let Reply::Array(fields) = self.connection.ask(&["HELLO"])? else {
            return Ok(Mode::Cluster);
        };
        let mode = fields.chunks(2).find_map(|field| match field {
            [Reply::Bulk(name), Reply::Bulk(value)] if *name == "mode" => Mode::from_name(value),
            _ => None,
        });
        Ok(mode.unwrap_or_default())
    }

    fn ask_is_trilith(&mut self) -> io::Result<bool> {
        let Reply::Bulk(info) = self.connection.ask(&["INFO", "server"])? else {
            return Ok(false);
        };
        Ok(String::from_utf8_lossy(&info).contains("\ntrilith_version:"))
    }

    fn ask_evicted(&mut self) -> io::Result<Option<String>> {
        let Reply::Bulk(info) = self.connection.ask(&["INFO", "memory", "stats"])? else {
            return Ok(None);
        };
        let info = String::from_utf8_lossy(&info);
        let field = |name| info.lines().find_map(|line| line.strip_prefix(name));
        Ok(field("max_data:")
            .filter(|&bytes| bytes != "0")
            .and(field("evicted_keys:"))
            .map(str::to_owned))
    }

    /// Whether a collection may have been evicted between two of its pieces, and created again by the second.
    pub fn may_have_truncated(&mut self) -> io::Result<bool> {
        Ok(self.has_sent_pieces && self.evicted.is_some() && self.ask_evicted()? != self.evicted)
    }

    /// The server's address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// How many databases the server lets a client use.
    pub fn databases(&self) -> u8 {
        self.databases
    }

    /// How many keys the server holds: in a cluster the sum over all nodes, each of which knows of its own. While
    /// leaders change it is approximate, but 0 only if every range is empty.
    pub fn keys(&mut self) -> io::Result<u64> {
        let mut by_node = SortedMap::new();
        self.on_every_range(|node| {
            let keys = node.own_keys()?;
            let most = by_node.entry(node.address.clone()).or_default();
            *most = keys.max(*most);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(by_node.values().sum())
    }

    /// How many this very node knows of, in all databases. Also finds out how many of those it has.
    pub fn own_keys(&mut self) -> io::Result<u64> {
        let mut keys = 0;
        for database in 0..DATABASES {
            match self.ask(&[Command::DbSize.in_database(database)])?.pop() {
                Some(Reply::Int(more)) => keys += more.try_into().unwrap_or(0),
                Some(Reply::Error(_)) if database > 0 => break,
                Some(Reply::Error(why)) if why.starts_with("NOAUTH") => {
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
                }
                other => {
                    return Err(io::Error::other(format!(
                        "unexpected reply to DBSIZE: {other:?}"
                    )));
                }
            }
            self.databases = database + 1;
        }
        Ok(keys)
    }

    /// The reply to each command. FLUSHALL and FLUSHDB go to every node, as each clears only what it leads.
    pub fn ask_all_nodes(&mut self, batch: &[Command]) -> io::Result<Vec<Reply>> {
        let mut replies = Vec::with_capacity(batch.len());
        for part in batch.split_inclusive(is_clear) {
            match part.split_last() {
                Some((clear, before)) if is_clear(clear) => {
                    replies.extend(self.ask(before)?);
                    replies.push(self.clear(clear)?);
                }
                _ => replies.extend(self.ask(part)?),
            }
        }
        Ok(replies)
    }

    /// Runs FLUSHALL or FLUSHDB on every range. The reply is OK, or the first error of a node.
    fn clear(&mut self, command: &Command) -> io::Result<Reply> {
        let refusal = self.on_every_range(|node| {
            let reply = node.ask(std::slice::from_ref(command))?.pop();
            let refusal = reply.filter(Reply::is_error);
            Ok(refusal.map_or(ControlFlow::Continue(()), ControlFlow::Break))
        })?;
        Ok(refusal.unwrap_or(Reply::OK))
    }

    fn ask(&mut self, batch: &[Command]) -> io::Result<Vec<Reply>> {
        let sent = self.send(batch)?;
        self.receive(sent)
    }

    /// Sends commands. The connection is left in database 0.
    pub fn send(&mut self, batch: &[Command]) -> io::Result<Sent> {
        self.has_sent_pieces |= batch.iter().any(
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
        Ok(Sent(runs))
    }

    /// The reply to each command of the oldest batch, or the error of the SELECT before it.
    pub fn receive(&mut self, sent: Sent) -> io::Result<Vec<Reply>> {
        let mut replies = Vec::new();
        for (database, commands) in sent.0 {
            let refusal = self.refusal_of_select(database)?;
            for _ in 0..commands {
                let reply = self.connection.reply()?;
                replies.push(refusal.clone().unwrap_or(reply));
            }
            self.refusal_of_select(database)?;
        }
        Ok(replies)
    }

    /// Reads the reply to a SELECT before or behind commands in `database`, and returns it if it is an error.
    fn refusal_of_select(&mut self, database: u8) -> io::Result<Option<Reply>> {
        match database {
            0 => Ok(None),
            _ => Ok(Some(self.connection.reply()?).filter(Reply::is_error)),
        }
    }

    /// Why a command must not be sent, if it must not.
    fn objection(&self, command: &Command) -> Option<String> {
        match command.split_database() {
            // Behind a SELECT that fails it would run in database 0.
            (database, _) if database >= self.databases => Some(format!(
                "the source uses database {database}, which the server does not have"
            )),
            _ if is_clear(command) && !self.may_flush => Some(
                "the source contains FLUSHALL or FLUSHDB and the server is not empty; use --allow-flush to let it \
                 delete the server's keys"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}

fn is_clear(command: &Command) -> bool {
    matches!(
        command.split_database().1,
        Command::FlushAll | Command::FlushDb
    )
}

impl Sink for Live {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        if let Some(why) = batch.iter().find_map(|command| self.objection(command)) {
            return Err(Error::new(ErrorKind::Invalid, DOING, why));
        }
        let failed = |error| Error::new(ErrorKind::Failed, DOING, crate::operate::in_words(&error));
        let replies = self.ask_all_nodes(&batch).map_err(failed)?;
        match self.may_have_truncated().map_err(failed)? {
            true => Err(Error::new(
                ErrorKind::Failed,
                DOING,
                format!("{}; {}", Self::TRUNCATED, Self::TRUNCATED_REMEDY),
            )),
            false => Ok(replies),
        }
    }

    fn needs_stand_ins(&self) -> bool {
        !self.is_trilith
    }

    fn mode(&self) -> Mode {
        self.mode
    }
}
