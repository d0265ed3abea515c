//! A client's consistency requirements for reads and writes.

use crate::ring::effect::ReadLevel;
use trilith_redis::command::Author;

/// Per-request options, including quorums that exceed the cluster's settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consistency {
    /// The write quorum; 0 for the cluster's setting.
    pub w: u8,
    /// The read quorum; 0 for the cluster's setting.
    pub r: u8,
    /// Whether reads are served immediately, from possibly stale state.
    pub weak: bool,
    /// Whether the caller accepts [`Reply::Long`](trilith_redis::command::Reply::Long) and `Reply::Encoded`.
    pub accepts_streaming: bool,
    /// The ID of the client connection, which keyspace listeners see in the events of the request's writes.
    pub author: Option<Author>,
}

impl Consistency {
    /// Returns a copy with linearizable reads, regardless of the cluster's quorums.
    #[must_use]
    pub fn strong(self) -> Self {
        Self {
            r: self.r.max(1),
            weak: false,
            ..self
        }
    }

    pub(super) fn read_level(self) -> ReadLevel {
        match self {
            Self { weak: true, .. } => ReadLevel::Weak,
            Self { r: 0, .. } => ReadLevel::Default,
            Self { r, .. } => ReadLevel::Strong { min_replicas: r },
        }
    }
}
