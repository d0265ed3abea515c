//! What a client requires of its reads and writes.

use crate::ring::effect::ReadLevel;
use trilith_redis::command::Author;

/// How many replicas have to answer a request, where that is more than the cluster's setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consistency {
    /// Replicas that store a write; 0 for the setting.
    pub w: u8,
    /// Replicas that a read asks; 0 for the setting.
    pub r: u8,
    /// Reads are answered at once, however old the state is.
    pub weak: bool,
    /// The caller takes a [`Reply::Long`](trilith_redis::command::Reply::Long), and a `Reply::Encoded`.
    pub streams: bool,
    /// The author that watchers see in the events of its writes.
    pub author: Option<Author>,
}

impl Consistency {
    /// The same with linearizable reads, whatever the cluster's quorums are.
    #[must_use]
    pub fn strong(self) -> Self {
        Self {
            r: self.r.max(1),
            weak: false,
            ..self
        }
    }

    /// The level that reads are done at.
    pub(super) fn level(self) -> ReadLevel {
        match self {
            Self { weak: true, .. } => ReadLevel::Weak,
            Self { r: 0, .. } => ReadLevel::Configured,
            Self { r, .. } => ReadLevel::Strong { at_least: r },
        }
    }
}
