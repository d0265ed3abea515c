//! What all connections of the native server share besides the front end's state.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use trilith::sorted::SortedSet;
use trilith_session::clients::Origin;

use super::Member;
use super::cluster::Reached;
use super::config::{Config, Password};
use super::foreign::ForeignConnections;
use super::live;
use super::process::SystemHost;
use super::sentinel_state::Sentinel;

/// Shared by all connections.
pub type Shared = trilith_frontend::Shared<Member>;

/// The part of [`Shared`] that only the native server has.
#[derive(Debug)]
pub struct Extension {
    /// How the node was started.
    pub config: Config,
    /// The port for clients, as it was given by the system.
    pub port: u16,
    /// The node, for the requests of other nodes.
    pub member: OnceLock<Member>,
    /// What this node knows as a Sentinel.
    pub sentinel: Sentinel,
    /// Connections that spoke another protocol.
    pub foreign: ForeignConnections,
    /// Whether the wall clock has been too far from those of the other members for a while.
    pub is_clock_skewed: AtomicBool,
    /// The state of CONFIG REWRITE.
    pub rewrites: Rewrites,
}

impl Extension {
    /// How a client has reached this node.
    pub fn reached(&self, origin: &Origin) -> Reached {
        let to = match origin {
            Origin::Network { local: to, .. } => Some(*to),
            Origin::Local(_) => None,
        };
        Reached::new(to, self.config.membership.client_host.as_deref())
    }
}

/// What CONFIG REWRITE has to remember.
#[derive(Debug, Default)]
pub struct Rewrites {
    /// Settings that CONFIG REWRITE has written. It writes them again even if they are back at the values that the node
    /// was started with, as the file has others.
    pub rewritten: Mutex<SortedSet<&'static str>>,
    /// The last password from CONFIG SET, for CONFIG REWRITE.
    pub password: Mutex<Option<Password>>,
}

/// For a server that starts now.
pub fn new_shared(config: Config, port: u16) -> Shared {
    let (live, default_rules) = (live::initial(&config), config.access.of_default());
    let extension = Extension {
        config,
        port,
        member: OnceLock::new(),
        sentinel: Sentinel::default(),
        foreign: ForeignConnections::default(),
        is_clock_skewed: AtomicBool::new(false),
        rewrites: Rewrites::default(),
    };
    Shared::new(Box::new(SystemHost::new()), live, default_rules, extension)
}
