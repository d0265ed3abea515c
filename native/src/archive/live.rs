//! A running server as a sink: commands are sent in batches over its port for clients.

use std::io::{self, Read, Write};
use std::time::Duration;

use trilith::archive::aof::encode;
use trilith::command::{Command, DATABASES, Reply};
use trilith::restore::Sink;
use trilith::{Error, ErrorKind, Result};

use crate::operate::{At, Cluster, Link};
use crate::resp::read_reply;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// A server whose disk is slow may take its time over a large batch.
const ANSWER_LIMIT: Duration = Duration::from_secs(120);
const DOING: &str = "sending to the server";

/// A connection. See the module.
pub struct Live {
    address: String,
    stream: Link,
    input: Vec<u8>,
    /// How far the input has been read.
    at: usize,
    may_flush: bool,
    /// How many databases the server lets a client use.
    databases: u8,
}

impl Live {
    /// Connects to the server at `address`. FLUSHALL and FLUSHDB are sent only if it is empty, or if `may_flush`.
    pub fn connect(address: &str, may_flush: bool) -> io::Result<Self> {
        let mut live = Self::open(address)?;
        live.may_flush = may_flush;
        // A cluster of which some node cannot be asked is not taken to be empty.
        live.may_flush |= live.own_keys()? == 0 && live.keys().is_ok_and(|keys| keys == 0);
        Ok(live)
    }

    fn open(address: &str) -> io::Result<Self> {
        Ok(Self {
            address: address.to_owned(),
            stream: Link::connect(address, CONNECT_LIMIT, ANSWER_LIMIT)?,
            input: Vec::new(),
            at: 0,
            may_flush: false,
            databases: 1,
        })
    }

    /// The server's address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// How many keys the server holds: in a cluster the sum over all nodes, each of which knows of its own.
    pub fn keys(&mut self) -> io::Result<u64> {
        let others = Cluster::at(&At {
            at: self.address.clone(),
            json: false,
        });
        // Another server knows of no others. Of one that is silent, others have taken the keys over.
        let others = others
            .status()
            .map_or_else(|_| Vec::new(), |status| status.heard());
        let mut keys = self.own_keys()?;
        for other in others {
            keys += Self::open(&other)?.own_keys()?;
        }
        Ok(keys)
    }

    /// How many this very node knows of, in all databases. Also finds out how many of those it has.
    pub fn own_keys(&mut self) -> io::Result<u64> {
        let mut keys = 0;
        for database in 0..DATABASES {
            match self.ask(&[Command::DbSize.in_database(database)])?.pop() {
                Some(Reply::Int(more)) => keys += more.try_into().unwrap_or(0),
                Some(Reply::Error(_)) if database > 0 => break,
                other => {
                    return Err(io::Error::other(format!(
                        "it answered DBSIZE with {other:?}"
                    )));
                }
            }
            self.databases = database + 1;
        }
        Ok(keys)
    }

    /// The reply to each command, or the error of the SELECT before it. The connection is left in database 0.
    fn ask(&mut self, batch: &[Command]) -> io::Result<Vec<Reply>> {
        let runs = batch.chunk_by(|one, other| one.unwrapped().0 == other.unwrapped().0);
        let runs: Vec<_> = runs.map(|run| (run[0].unwrapped().0, run)).collect();
        let mut request = Vec::new();
        for &(database, run) in &runs {
            encode::in_database(&mut request, database, |request| {
                for command in run {
                    encode::command(request, &command.unwrapped().1.words());
                }
            });
        }
        self.stream.write_all(&request)?;
        let mut replies = Vec::with_capacity(batch.len());
        for (database, run) in runs {
            let refusal = self.refusal_of_select(database)?;
            for _ in run {
                let reply = self.reply()?;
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
            _ => Ok(Some(self.reply()?).filter(Reply::is_error)),
        }
    }

    /// Why a command must not be sent, if it must not.
    fn objection(&self, command: &Command) -> Option<String> {
        match command.unwrapped() {
            // Behind a SELECT that fails it would run in database 0.
            (database, _) if database >= self.databases => Some(format!(
                "the source uses database {database}, which the server does not have"
            )),
            (_, Command::Clear | Command::ClearDatabase) if !self.may_flush => Some(
                "the source has a FLUSHALL or a FLUSHDB, and the server is not empty: \
                 give --allow-flush to let it remove what the server holds"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    fn reply(&mut self) -> io::Result<Reply> {
        loop {
            let read = read_reply(&self.input[self.at..]);
            let read = read.map_err(|what| io::Error::new(io::ErrorKind::InvalidData, what))?;
            if let Some((reply, len)) = read {
                self.at += len;
                if self.at == self.input.len() {
                    self.input.clear();
                    self.at = 0;
                }
                return Ok(reply);
            }
            let mut piece = [0; 64 * 1024];
            match self.stream.read(&mut piece) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(len) => self.input.extend_from_slice(&piece[..len]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

impl Sink for Live {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        if let Some(why) = batch.iter().find_map(|command| self.objection(command)) {
            return Err(Error::new(ErrorKind::Invalid, DOING, why));
        }
        self.ask(&batch).map_err(|error| {
            let why = crate::operate::in_words(&error);
            Error::new(ErrorKind::Failed, DOING, why)
        })
    }
}
