//! The reasons for which the cluster bus rejects connections, and their counters.
//!
//! Any client that reaches the port can cause rejections at will, so their logging is rate-limited.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;
use std::{fmt, io};

use parking_lot::Mutex;

use super::tls;
use crate::server::process::log_limit::LogThrottle;

/// The reason why a connection was rejected or dropped. The discriminants are part of the wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Rejection {
    /// The peer uses an incompatible protocol version.
    Version = 1,
    /// One of the two nodes has no cluster secret.
    MissingSecret = 2,
    /// The peer's cluster secret does not match.
    WrongSecret = 3,
    /// The peer has this node's ID: it is this node, or runs on a copy of its data directory.
    SameNodeId = 4,
    /// The node at this address is not the expected one.
    UnexpectedNode = 5,
    /// The handshake is invalid.
    Malformed = 6,
    /// There are too many unauthenticated connections or unknown nodes.
    TooManyPeers = 7,
    /// The peer sent nothing before the timeout.
    Timeout = 8,
    /// A frame exceeds the size limit.
    FrameTooLarge = 9,
    /// A frame failed its integrity check.
    Corrupt = 10,
    /// A packet is malformed, or has the wrong sender or recipient.
    InvalidPacket = 11,
    /// Only one of the two nodes uses TLS.
    Tls = 12,
    /// The peer has no valid certificate signed by a trusted CA.
    Certificate = 13,
    /// The peer's data directory is a copy, was rolled back, or belongs to a member that was replaced.
    Directory = 14,
}

impl Rejection {
    /// Every reason, in discriminant order.
    pub const ALL: [Self; 14] = [
        Self::Version,
        Self::MissingSecret,
        Self::WrongSecret,
        Self::SameNodeId,
        Self::UnexpectedNode,
        Self::Malformed,
        Self::TooManyPeers,
        Self::Timeout,
        Self::FrameTooLarge,
        Self::Corrupt,
        Self::InvalidPacket,
        Self::Tls,
        Self::Certificate,
        Self::Directory,
    ];

    /// The stable name of the reason, suitable for a metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Version => "version",
            Self::MissingSecret => "secret",
            Self::WrongSecret => "proof",
            Self::SameNodeId => "itself",
            Self::UnexpectedNode => "stranger",
            Self::Malformed => "malformed",
            Self::TooManyPeers => "crowded",
            Self::Timeout => "silent",
            Self::FrameTooLarge => "too_long",
            Self::Corrupt => "damaged",
            Self::InvalidPacket => "packet",
            Self::Tls => "tls",
            Self::Certificate => "certificate",
            Self::Directory => "directory",
        }
    }

    fn reason(self) -> &'static str {
        match self {
            Self::Version => "incompatible cluster bus protocol version",
            Self::MissingSecret => "missing cluster secret",
            Self::WrongSecret => "cluster secrets do not match",
            Self::SameNodeId => "both ends of the connection have the same node ID",
            Self::UnexpectedNode => "unexpected node at this address",
            Self::Malformed => "invalid cluster bus handshake",
            Self::TooManyPeers => "too many unauthenticated connections or unknown nodes",
            Self::Timeout => "timed out waiting for data",
            Self::FrameTooLarge => "frame too large",
            Self::Corrupt => "corrupt frame",
            Self::InvalidPacket => "invalid packet",
            Self::Tls => "only one of the two nodes uses TLS",
            Self::Certificate => "certificate not accepted",
            Self::Directory => "data directory not admitted",
        }
    }

    /// Returns the operator's remedy for this rejection.
    fn advice(self) -> &'static str {
        match self {
            Self::Version => "upgrade the older node",
            Self::MissingSecret | Self::WrongSecret => "give all nodes the same --secret-file",
            Self::SameNodeId => {
                "if this node took over the address of a dead node without --replace yes, remove the dead node with \
                 `trilith cluster remove`; if its data directory was copied from another node, restart it with an empty one"
            }
            Self::UnexpectedNode => {
                "if the expected node is gone, remove it with `trilith cluster remove`, unless the new one has --replace \
                 yes; otherwise check whether two nodes announce the same address"
            }
            Self::Malformed => {
                "check that only nodes of this cluster connect to the cluster bus port"
            }
            Self::TooManyPeers => "check what is holding connections to the cluster bus port open",
            Self::Timeout => {
                "check for packet loss, or for a program that connects without sending anything"
            }
            Self::FrameTooLarge | Self::Corrupt | Self::InvalidPacket => {
                "check that the peer belongs to this cluster and runs a compatible version"
            }
            Self::Tls => {
                "set --bus-tls-cert, --bus-tls-key and --bus-tls-ca on all nodes or on none"
            }
            Self::Certificate => {
                "each node needs a currently valid certificate for both server and client authentication, signed by \
                 a CA in --bus-tls-ca"
            }
            Self::Directory => "that node's log says what to do",
        }
    }

    pub(super) fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|&reason| reason as u8 == code)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason())
    }
}

/// The reason why a cluster bus connection failed or ended.
#[derive(Debug)]
pub(super) enum LinkError {
    /// An I/O error occurred, or the peer closed the connection.
    Lost(io::Error),
    /// This node rejected the connection, with a reason and optional details.
    Rejected(Rejection, String),
    /// The peer rejected the connection. `None` if this version does not know the reason code.
    RejectedByPeer(Option<Rejection>),
    /// One side has not admitted the other's process yet.
    AdmissionPending,
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        tls::classify_error(&error).unwrap_or(Self::Lost(error))
    }
}

impl LinkError {
    pub(super) fn rejected(rejection: Rejection) -> Self {
        Self::Rejected(rejection, String::new())
    }

    /// Whether either side detected that both ends have the same node ID.
    pub(super) fn is_same_node(&self) -> bool {
        matches!(
            self,
            Self::Rejected(Rejection::SameNodeId, _)
                | Self::RejectedByPeer(Some(Rejection::SameNodeId))
        )
    }

    /// Returns the error for a connection that the peer closed.
    pub(super) fn closed() -> Self {
        Self::Lost(io::ErrorKind::UnexpectedEof.into())
    }
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                f.write_str("connection closed by peer")
            }
            Self::Lost(error) => write!(f, "{error}"),
            Self::Rejected(rejection, detail) if detail.is_empty() => {
                write!(f, "{rejection} ({})", rejection.advice())
            }
            Self::Rejected(rejection, detail) => {
                write!(f, "{rejection}: {detail} ({})", rejection.advice())
            }
            Self::RejectedByPeer(Some(rejection)) => {
                write!(f, "rejected by peer: {rejection} ({})", rejection.advice())
            }
            Self::AdmissionPending => f.write_str("not admitted yet"),
            Self::RejectedByPeer(None) => {
                f.write_str("rejected by peer for a reason unknown to this version")
            }
        }
    }
}

/// A counter and a log rate limit for each rejection reason.
#[derive(Debug, Default)]
pub(super) struct RejectionStats {
    counts: [AtomicU64; Rejection::ALL.len()],
    log_limits: Mutex<[LogThrottle; Rejection::ALL.len()]>,
}

impl RejectionStats {
    /// Counts a rejection by this node, and logs it subject to the rate limit. Ignores other errors.
    pub(super) fn record(&self, peer: &dyn fmt::Display, error: &LinkError) {
        let LinkError::Rejected(rejection, _) = error else {
            return;
        };
        let index = *rejection as usize - 1;
        let count = self.counts[index].fetch_add(1, Relaxed) + 1;
        if self.log_limits.lock()[index].is_due(Instant::now()) {
            tracing::warn!(%peer, count, "rejected cluster bus connection: {error}");
        }
    }

    pub(super) fn counts(&self) -> Vec<(Rejection, u64)> {
        let counts = self.counts.iter().map(|count| count.load(Relaxed));
        Rejection::ALL.into_iter().zip(counts).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_codes_round_trip_and_match_their_index() {
        for (index, rejection) in Rejection::ALL.into_iter().enumerate() {
            assert_eq!(rejection as usize, index + 1);
            assert_eq!(Rejection::from_code(rejection as u8), Some(rejection));
        }
        assert_eq!(Rejection::from_code(0), None);
    }

    #[test]
    fn rejections_are_counted_even_when_not_logged() {
        let rejections = RejectionStats::default();
        for _ in 0..3 {
            rejections.record(&"somebody", &LinkError::rejected(Rejection::InvalidPacket));
        }
        rejections.record(&"somebody", &LinkError::closed());
        let mut counted = rejections.counts();
        counted.retain(|(_, count)| *count > 0);
        assert_eq!(counted, [(Rejection::InvalidPacket, 3)]);
    }
}
