//! Where what is restored or imported goes: a directory that is being made, or a server that runs.

use std::path::PathBuf;

use trilith::command::{Command, Reply};
use trilith::restore::{BulkSink, Libraries, NewNode, Sink};
use trilith::ring::Mode;

use super::live::Live;
use super::node;
use crate::files::draft::Draft;
use crate::operate::{Problem, advice, count, in_words, put_out};
use crate::{FileStorage, NativeRuntime, last_map};

/// How it is said where something goes.
pub struct Where {
    /// The directory to make; without one it goes to the server.
    pub into: Option<PathBuf>,
    /// The server, HOST:PORT.
    pub address: String,
    /// Memory for a directory's store.
    pub memory: u64,
    /// The mode of a directory's store, if it is not to be that of the source.
    pub mode: Option<Mode>,
}

impl Where {
    /// In words, behind "loaded".
    pub fn name(&self) -> String {
        match &self.into {
            Some(into) => format!("into {}", into.display()),
            None => format!("into the server at {}", self.address),
        }
    }

    /// Opens it. What a server holds may be removed only if `may_flush`.
    pub async fn open(&self, of_source: Mode, may_flush: bool) -> Result<Destination, Problem> {
        let Some(into) = &self.into else {
            let live = Live::connect(&self.address, may_flush);
            let live = live.map_err(|error| unreached(&self.address, &error))?;
            return Ok(Destination::Server(live));
        };
        let draft = Draft::begin(into).map_err(Problem::of)?;
        let node = node::open(&draft.path(), self.memory, self.mode.unwrap_or(of_source)).await?;
        Ok(Destination::Directory {
            draft,
            node: NewNode::new(node),
        })
    }
}

/// The outcome of installing libraries of functions.
#[derive(Default)]
pub struct Installed {
    /// What was done, in words.
    pub remarks: Vec<String>,
    /// Whether any library is missing.
    pub has_refusals: bool,
}

impl Installed {
    /// Returns the report, or prints it and fails if libraries are missing and may not be skipped.
    pub fn conclude(&self, report: String, may_skip: bool) -> Result<String, Problem> {
        if !self.has_refusals || may_skip {
            return Ok(report);
        }
        put_out(report)?;
        Err(Problem::incomplete(
            "the keys were loaded, but some function libraries were not",
            "load them with FUNCTION LOAD, or accept their loss with --skip-unsupported",
        ))
    }
}

/// See the module.
pub enum Destination {
    /// A node's directory.
    Directory {
        /// Removed unless it is finished.
        draft: Draft,
        /// The node in it, which is alone.
        node: NewNode<FileStorage, NativeRuntime>,
    },
    /// A server, by one of its nodes if it is a cluster.
    Server(Live),
}

impl Sink for Destination {
    async fn run(&mut self, batch: Vec<Command>) -> trilith::Result<Vec<Reply>> {
        match self {
            Self::Directory { node, .. } => node.run(batch).await,
            Self::Server(live) => live.run(batch).await,
        }
    }

    fn bulk(&mut self) -> Option<&mut dyn BulkSink> {
        match self {
            Self::Directory { node, .. } => node.bulk(),
            Self::Server(_) => None,
        }
    }

    fn is_single_node(&self) -> bool {
        matches!(self, Self::Directory { .. })
    }

    fn needs_stand_ins(&self) -> bool {
        matches!(self, Self::Server(live) if live.needs_stand_ins())
    }

    fn mode(&self) -> Mode {
        match self {
            Self::Directory { node, .. } => node.mode(),
            Self::Server(live) => live.mode(),
        }
    }
}

impl Destination {
    /// Names the mode of a new directory, which cannot be changed later.
    pub fn remark_on_mode(&self) -> Option<String> {
        let mode = self.mode();
        matches!(self, Self::Directory { .. })
            .then(|| format!("The data directory is in {mode} mode."))
    }

    /// The server's address, if it is one.
    pub fn address(&self) -> Option<&str> {
        match self {
            Self::Server(live) => Some(live.address()),
            Self::Directory { .. } => None,
        }
    }

    /// Whether it is known to hold nothing.
    pub fn is_empty(&mut self) -> bool {
        match self {
            Self::Server(live) => live.keys().is_ok_and(|keys| keys == 0),
            Self::Directory { .. } => true,
        }
    }

    /// Fails if a server holds anything.
    pub fn check_empty(&mut self) -> Result<(), Problem> {
        let Self::Server(live) = self else {
            return Ok(());
        };
        match live
            .keys()
            .map_err(|error| unreached(live.address(), &error))?
        {
            0 => Ok(()),
            keys => Err(Problem::failed(
                format!(
                    "the cluster at {} is not empty ({}); nothing was restored",
                    live.address(),
                    count(keys, "key")
                ),
                "restore into a new, empty cluster, or use trilith import to add to existing data",
            )),
        }
    }

    /// Installs libraries of functions.
    pub async fn install(&mut self, libraries: &Libraries) -> Installed {
        let names: Vec<&str> = libraries.iter().map(|(name, _)| name).collect();
        if names.is_empty() {
            return Installed::default();
        }
        let refusals = match self {
            Self::Server(live) => super::libraries::load(&mut live.connection, libraries)
                .map_err(|error| in_words(&error)),
            Self::Directory { node, .. } => {
                let proposed = node.node().propose(libraries.proposal()).await;
                proposed
                    .map(|_| Vec::new())
                    .map_err(|error| error.to_string())
            }
        };
        let refusals = refusals.unwrap_or_else(|why| vec![format!("libraries ({why})")]);
        let mut said = vec![format!("Function libraries: {}.", names.join(", "))];
        said.extend(
            refusals
                .iter()
                .map(|refusal| format!("NOT loaded: {refusal}.")),
        );
        Installed {
            remarks: said,
            has_refusals: !refusals.is_empty(),
        }
    }

    /// Ends it: a directory gets its name if all went well. Gives back what came of it, and the number of keys there.
    pub async fn end<T>(self, loaded: Result<T, Problem>) -> Result<(T, u64), Problem> {
        match self {
            Self::Server(mut live) => {
                let loaded = loaded?;
                // Some nodes of a cluster may not be reached from here.
                let keys = live.keys().or_else(|_| live.own_keys());
                let keys = keys.map_err(|error| unreached(live.address(), &error))?;
                Ok((loaded, keys))
            }
            Self::Directory {
                draft,
                node: mut new,
            } => {
                let finished = if loaded.is_ok() {
                    new.finish().await
                } else {
                    Ok(())
                };
                let node = new.node().clone();
                drop(new);
                let keys = node.store().dbsize();
                let view = node.view();
                let closed = finished
                    .and(node.close().await)
                    .map_err(|error| error.to_string());
                let loaded = loaded?;
                // With this file the node knows its users and functions from its first moment on.
                let write_map =
                    |map| last_map::write(&draft.path(), map).map_err(|error| in_words(&error));
                let closed = closed.and_then(|()| view.map.as_ref().map_or(Ok(()), write_map));
                closed.map_err(|error| {
                    let what = format!("cannot finish writing {}: {error}", draft.path().display());
                    Problem::failed(what, "check free disk space and try again")
                })?;
                drop(node);
                draft.commit().map_err(Problem::of)?;
                Ok((loaded, keys))
            }
        }
    }
}

fn unreached(address: &str, error: &std::io::Error) -> Problem {
    Problem::failed(
        format!("cannot reach the server at {address}: {}", in_words(error)),
        advice(error)
            .unwrap_or("check that the server is running and that this is its client address"),
    )
}
