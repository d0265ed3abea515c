//! State that all connections of the native server share, in addition to the front end's.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use trilith_session::clients::Origin;
use trilith_store::sorted::SortedSet;

use super::Member;
use super::cluster::HostRewriter;
use super::config::{Config, Password, live};
use super::net::cross_protocol::CrossProtocolCounter;
use super::process::SystemHost;
use super::sentinel_state::SentinelState;

/// The state shared by all connections.
pub type Shared = trilith_frontend::Shared<Member>;

/// The part of [`Shared`] that only the native server has.
#[derive(Debug)]
pub struct Extension {
    /// The settings at startup.
    pub config: Config,
    /// The client port that was actually bound.
    pub port: u16,
    /// The cluster node, for serving requests from other nodes.
    pub member: OnceLock<Member>,
    pub sentinel: SentinelState,
    pub cross_protocol: CrossProtocolCounter,
    /// Whether the wall clock has been too far from those of the other members for a while.
    pub is_clock_skewed: AtomicBool,
    pub rewrites: RewriteState,
}

impl Extension {
    /// Returns the rewriter of the hosts advertised to a client, from the address it connected to and `--client-host`.
    pub fn host_rewriter(&self, origin: &Origin) -> HostRewriter {
        let to = match origin {
            Origin::Network { local, .. } => Some(*local),
            Origin::Local(_) => None,
        };
        HostRewriter::new(to, self.config.membership.client_host.as_deref())
    }
}

/// State that CONFIG REWRITE keeps between calls.
#[derive(Debug, Default)]
pub struct RewriteState {
    /// Settings that CONFIG REWRITE has written. They are written again even if they are back at their startup values,
    /// because the file now has other values.
    pub rewritten: Mutex<SortedSet<&'static str>>,
    /// The last password from CONFIG SET.
    pub password: Mutex<Option<Password>>,
}

/// Creates the shared state of a starting server.
pub fn new_shared(config: Config, port: u16) -> Shared {
    let (live, default_rules) = (live::initial(&config), config.access.default_user_rules());
    let extension = Extension {
        config,
        port,
        member: OnceLock::new(),
        sentinel: SentinelState::default(),
        cross_protocol: CrossProtocolCounter::default(),
        is_clock_skewed: AtomicBool::new(false),
        rewrites: RewriteState::default(),
    };
    Shared::new(Box::new(SystemHost::new()), live, default_rules, extension)
}
