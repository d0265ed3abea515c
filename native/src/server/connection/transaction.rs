//! MULTI: what a connection has watched, and what it gathers until EXEC.

use std::collections::{BTreeMap, HashSet};
use std::io;

use bytes::Bytes;
use trilith::command::table::find;
use trilith::command::{Command, Parsed, Reply, Session, Watched, parse, subcommand};
use trilith::slot::{range_of_slot, slot_of};

use super::Connection;
use super::exec::NOT_WITHIN;
use crate::server::backend::Backend;
use crate::server::cluster::{self, Cluster, ClusterSession};
use crate::server::watch::Which;
use crate::server::watched_keys::Watch;

/// How much a transaction may hold: it becomes one record of the log.
const GATHERED_BYTES_MAX: usize = 256 << 20;
/// What a queued command takes in memory besides its words. Together they may take as much as the memory budget.
const COMMAND_BYTES: u64 = 256;
/// So many commands may be queued however small the budget is.
const MIN_COMMANDS: u64 = 1 << 17;

const BROKEN: Reply = Reply::error("EXECABORT Transaction discarded because of previous errors.");
const TOO_MANY: Reply = Reply::error(
    "ERR the transaction has too many commands for the memory budget: split it, or raise maxmemory",
);
const TOO_LARGE: Reply = Reply::error(
    "ERR the transaction is too large: the most that one may hold is 256 MiB, its commands taken together",
);

/// Where a connection stands between WATCH, MULTI and EXEC.
#[derive(Debug, Default)]
pub struct Multi {
    watched: Vec<Seen>,
    gathered: Option<Gathered>,
}

/// A key that was watched, and what it was then.
#[derive(Debug)]
struct Seen {
    watch: Watch,
    mark: Option<Bytes>,
}

/// Commands since MULTI.
#[derive(Debug, Default)]
struct Gathered {
    /// Of the users, when it began.
    generation: u64,
    commands: Vec<(Option<Which>, Queued)>,
    bytes: usize,
    /// One of them could not be gathered.
    is_broken: bool,
}

/// A command since MULTI.
#[derive(Debug)]
pub(super) enum Queued {
    /// The store runs it.
    Store(Command),
    /// The connection answers it, from its words.
    Own(Session, Vec<Bytes>),
    /// A reply that is known already.
    Known(Reply),
}

impl Multi {
    /// Whether commands are being gathered.
    pub fn is_open(&self) -> bool {
        self.gathered.is_some()
    }

    /// How many commands are gathered, if any may be, and what they take in bytes.
    pub fn gathered(&self) -> Option<(usize, usize)> {
        let gathered = self.gathered.as_ref()?;
        Some((gathered.commands.len(), gathered.bytes))
    }

    /// A command was refused before it could be gathered: EXEC will do nothing.
    pub fn spoil(&mut self) {
        if let Some(gathered) = &mut self.gathered {
            gathered.is_broken = true;
            gathered.commands.clear();
        }
    }
}

/// Whether a command is one that there is, with as many words as it takes. What else is wrong with it is told by EXEC.
fn is_known(words: &[Bytes]) -> bool {
    let Some(spec) = words.first().and_then(|name| find(name)) else {
        return false;
    };
    let is_whole = spec.subcommands().next().is_none() || subcommand(words).is_ok();
    spec.accepts(words.len()) && is_whole
}

impl<B: Backend> Connection<B> {
    /// Takes a command behind MULTI.
    pub(super) async fn gather(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        let bytes: usize = words.iter().map(Bytes::len).sum();
        let queued = match parse(words) {
            Ok(Parsed::Store(command)) => match self.redirect(&command) {
                Some(reply) => Err(reply),
                None => Ok(Queued::Store(command)),
            },
            Ok(Parsed::Session(session)) => match session {
                Session::Discard
                | Session::Exec
                | Session::Multi
                | Session::Quit
                | Session::Reset
                | Session::Watch => return self.take_own(session, words).await,
                Session::Save | Session::Shutdown => Err(NOT_WITHIN),
                session => {
                    let words = words.iter_mut().map(std::mem::take);
                    Ok(Queued::Own(session, words.collect()))
                }
            },
            Err(reply) if reply.is_error() && !is_known(words) => Err(reply),
            Err(reply) => Ok(Queued::Known(reply)),
        };
        let gathered = self.client.multi.gathered.get_or_insert_default();
        gathered.bytes += bytes;
        let is_too_large = gathered.bytes > GATHERED_BYTES_MAX;
        let max_commands = (self.shared.live.memory() / COMMAND_BYTES).max(MIN_COMMANDS);
        let reply = match queued {
            Ok(_) if is_too_large => TOO_LARGE,
            Ok(_) if gathered.commands.len() as u64 >= max_commands => TOO_MANY,
            Ok(queued) => {
                // Nothing is gathered in vain.
                let which = self.round.put_back();
                if !gathered.is_broken {
                    gathered.commands.push((which, queued));
                }
                Reply::Simple("QUEUED".into())
            }
            Err(reply) => reply,
        };
        if reply.is_error() {
            self.client.multi.spoil();
            self.refuse(reply);
        } else {
            self.reply(reply);
        }
        Ok(())
    }

    /// Answers MULTI, EXEC, DISCARD, WATCH and UNWATCH.
    pub(super) async fn transact(
        &mut self,
        session: Session,
        words: &mut [Bytes],
    ) -> io::Result<()> {
        let multi = &mut self.client.multi;
        let reply = match (session, multi.is_open()) {
            (Session::Exec, true) => return self.exec().await,
            (Session::Watch, false) => {
                let keys = words[1..].iter_mut().map(std::mem::take);
                self.watch(keys.collect()).await?
            }
            (Session::Multi, false) => {
                multi.gathered = Some(Gathered {
                    generation: self.client.pass.generation(),
                    ..Gathered::default()
                });
                Reply::OK
            }
            (Session::Discard, true) => {
                *multi = Multi::default();
                Reply::OK
            }
            (Session::Multi, true) => Reply::error("ERR MULTI calls can not be nested"),
            (Session::Watch, true) => Reply::error("ERR WATCH inside MULTI is not allowed"),
            (Session::Exec, false) => Reply::error("ERR EXEC without MULTI"),
            (Session::Discard, false) => Reply::error("ERR DISCARD without MULTI"),
            _ => {
                multi.watched.clear();
                Reply::OK
            }
        };
        self.reply(reply);
        Ok(())
    }

    async fn watch(&mut self, keys: Vec<Bytes>) -> io::Result<Reply> {
        // What was written before is not a change since.
        self.finish_batch().await?;
        let command = Command::Watch(keys);
        if let Some(reply) = self.redirect(&command) {
            return Ok(reply);
        }
        let database = self.client.database();
        let watches = self.client.multi.watched.iter().map(|seen| &seen.watch);
        let here = watches.filter(|watch| watch.database() == database);
        let mut known: HashSet<&Bytes> = here.map(Watch::key).collect();
        let new = command.keys().filter(|&key| known.insert(key));
        let keys: Vec<Bytes> = new.cloned().collect();
        // One by one: they may be in several slots.
        let asked: Vec<_> = keys
            .iter()
            .map(|key| Command::Watch(vec![key.clone()]).in_database(database))
            .collect();
        if let Some(reply) = asked
            .iter()
            .find_map(|command| self.move_to_leader(command))
        {
            return Ok(reply);
        }
        // What happens from here on is noticed, before it can be read.
        let watches = keys
            .into_iter()
            .map(|key| self.shared.watched_keys.watch(database, key));
        let watches: Vec<Watch> = watches.collect();
        let how = self.client.cluster_session.consistency;
        let marks = self.backend.execute(asked, how).await;
        let mut watched = Vec::with_capacity(watches.len());
        for (watch, mark) in watches.into_iter().zip(marks) {
            let mark = match mark {
                Reply::Array(mut marks) => match marks.pop() {
                    Some(Reply::Bulk(mark)) => Some(mark),
                    _ => None,
                },
                error => return Ok(error),
            };
            watched.push(Seen { watch, mark });
        }
        self.client.multi.watched.extend(watched);
        Ok(Reply::OK)
    }

    /// Changes of a key are seen on the leader of its range: a client that watches it has to go there, also if it does
    /// not know the map.
    pub(super) fn move_to_leader(&mut self, command: &Command) -> Option<Reply> {
        let mut cluster_session = ClusterSession::new(self.client.cluster_session.reached.clone());
        cluster_session.knows_map = true;
        cluster::redirect(
            command,
            &cluster_session,
            self.backend.cluster()?,
            &mut self.view,
        )
    }

    /// Whether a key was written to since it was watched, or may have been.
    fn has_changed(&self, seen: &Seen) -> bool {
        let range = range_of_slot(slot_of(seen.watch.key())).into();
        let is_elsewhere = |cluster: &B::Cluster| !cluster.leads(range);
        seen.watch.is_touched() || self.backend.cluster().is_some_and(is_elsewhere)
    }

    /// The replies to gathered commands that may not be run any more, as users have changed since, by their places.
    fn denied(&self) -> BTreeMap<usize, Reply> {
        let gathered = self.client.multi.gathered.as_ref();
        let has_changed =
            |gathered: &&Gathered| gathered.generation != self.client.pass.generation();
        let Some(gathered) = gathered.filter(has_changed) else {
            return BTreeMap::new();
        };
        let commands = gathered.commands.iter().enumerate();
        let denied = commands.filter_map(|(place, (which, queued))| {
            let reply = match queued {
                Queued::Store(command) => self.deny_gathered(*which, &command.words()),
                Queued::Own(_, words) => self.deny_gathered(*which, words),
                Queued::Known(_) => None,
            };
            Some((place, reply?))
        });
        denied.collect()
    }

    async fn exec(&mut self) -> io::Result<()> {
        let denied = self.denied();
        let Multi { watched, gathered } = std::mem::take(&mut self.client.multi);
        let mut gathered = gathered.unwrap_or_default();
        if gathered.is_broken {
            self.reply(BROKEN);
            return Ok(());
        }
        if !watched.is_empty() {
            // The connection's own writes are changes too.
            self.finish_batch().await?;
            if watched.iter().any(|seen| self.has_changed(seen)) {
                self.reply(Reply::NullArray);
                return Ok(());
            }
        }
        for (place, reply) in denied {
            gathered.commands[place].1 = Queued::Known(reply);
        }
        let watched = watched.into_iter().map(|seen| Watched {
            database: seen.watch.database(),
            key: seen.watch.key().clone(),
            seen: seen.mark,
        });
        self.run_transaction(watched.collect(), gathered.commands)
            .await
    }
}
