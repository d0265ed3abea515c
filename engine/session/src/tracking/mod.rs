//! CLIENT TRACKING: clients that keep what they have read are told when it changes.
//!
//! The store tells a node of all that is done to ranges of which it holds a replica, whichever node leads them. A key
//! of any other range is said to have changed right behind the reply with its value: what this node does not watch is
//! not to be kept.
//!
//! With NOLOOP, a client's writes are logged with its [`Author`], and it is not notified of changes that have it.

mod command;
mod keys;
mod listener;
mod pending;
mod recent;
mod table;

use std::sync::Arc;

use trilith_redis::command::{Author, Command};

use crate::Client;
use crate::clients::Tracks;

pub use command::{caching, info, redirect, switch};
pub use keys::TrackedKeys;
use listener::{How, Listener};
pub use pending::PendingReads;

/// Which of the keys that a client reads it hears of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// All.
    Read,
    /// Those of a command behind CLIENT CACHING YES.
    OptIn,
    /// All but those of a command behind CLIENT CACHING NO.
    OptOut,
    /// Whatever it reads, it hears of all keys that have one of its prefixes.
    Broadcast,
}

/// One client's tracking, until it is dropped.
#[derive(Clone, Debug)]
pub struct Tracking {
    listener: Arc<Listener>,
    mode: Mode,
    /// Present with NOLOOP.
    pub author: Option<Author>,
    /// CLIENT CACHING was sent, which is about the next command.
    is_excepted: bool,
}

impl Tracking {
    /// Whether the reads of the current command are tracked.
    fn covers_command(&self) -> bool {
        match self.mode {
            Mode::Read | Mode::Broadcast => true,
            Mode::OptIn => self.is_excepted,
            Mode::OptOut => !self.is_excepted,
        }
    }

    /// The client is about to read with these commands, which are run together. `holds` says of which keys this node
    /// has a replica; `max_bytes` is what may wait for a client that does not read, in bytes.
    pub fn reads(&mut self, commands: &[Command], holds: impl Fn(&[u8]) -> bool, max_bytes: usize) {
        let is_covered = self.covers_command();
        self.is_excepted = false;
        if !is_covered {
            return;
        }
        // Scripts count as writes. Their reads are tracked afterwards, as `PendingReads`.
        let reads = commands.iter().filter(|command| !command.is_write());
        for key in reads.flat_map(Command::keys) {
            if self.mode != Mode::Broadcast {
                self.listener.remember(key, max_bytes);
            }
            // Asked afterwards: a replica that leaves from now on takes its keys along.
            if !holds(key) {
                self.listener.forget(key, max_bytes);
            }
        }
    }
}

/// A client's tracking as it was before a transaction, to be restored if that does not commit.
pub struct Saved {
    tracking: Option<(Tracking, How)>,
    tracks: Option<Tracks>,
}

impl Saved {
    /// Saves it. The keys that the client has read stay tracked until this is dropped.
    pub fn of(client: &Client) -> Self {
        let save = |tracking: &Tracking| (tracking.clone(), tracking.listener.how());
        Self {
            tracking: client.tracking.as_ref().map(save),
            tracks: client.entry.attributes().tracks,
        }
    }

    /// Undoes all changes since.
    pub fn restore(self, client: &mut Client) {
        client.tracking = self.tracking.map(|(tracking, how)| {
            tracking.listener.set(how);
            tracking
        });
        client
            .entry
            .change(|attributes| attributes.tracks = self.tracks);
    }
}
