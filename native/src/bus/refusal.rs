//! What the bus turns away, why, and how often.
//!
//! A client that reaches the port can cause refusals as often as it likes: they must not fill the log.

use std::fmt;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;

use super::tls;
use crate::log_limit::LogLimit;

/// The reason why a connection was rejected or dropped. The discriminants are part of the wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Refusal {
    /// The peer uses an incompatible protocol version.
    Version = 1,
    /// One of the two nodes has no cluster secret.
    Secret = 2,
    /// The peer's cluster secret does not match.
    Proof = 3,
    /// The peer has this node's ID: it is this node, or runs on a copy of its data directory.
    Itself = 4,
    /// The node at this address is not the expected one.
    Stranger = 5,
    /// The handshake is invalid.
    Malformed = 6,
    /// There are too many unauthenticated connections or unknown nodes.
    Crowded = 7,
    /// The peer sent nothing before the timeout.
    Silent = 8,
    /// A frame exceeds the size limit.
    TooLong = 9,
    /// A frame failed its integrity check.
    Damaged = 10,
    /// A packet is malformed, or has the wrong sender or recipient.
    Packet = 11,
    /// Only one of the two nodes uses TLS.
    Tls = 12,
    /// The peer has no valid certificate signed by a trusted CA.
    Certificate = 13,
    /// The peer's data directory is a copy, was rolled back, or belongs to a member that was replaced.
    Directory = 14,
}

impl Refusal {
    /// Every reason, in discriminant order.
    pub const ALL: [Self; 14] = [
        Self::Version,
        Self::Secret,
        Self::Proof,
        Self::Itself,
        Self::Stranger,
        Self::Malformed,
        Self::Crowded,
        Self::Silent,
        Self::TooLong,
        Self::Damaged,
        Self::Packet,
        Self::Tls,
        Self::Certificate,
        Self::Directory,
    ];

    /// The stable name of the reason, suitable for a metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Version => "version",
            Self::Secret => "secret",
            Self::Proof => "proof",
            Self::Itself => "itself",
            Self::Stranger => "stranger",
            Self::Malformed => "malformed",
            Self::Crowded => "crowded",
            Self::Silent => "silent",
            Self::TooLong => "too_long",
            Self::Damaged => "damaged",
            Self::Packet => "packet",
            Self::Tls => "tls",
            Self::Certificate => "certificate",
            Self::Directory => "directory",
        }
    }

    fn reason(self) -> &'static str {
        match self {
            Self::Version => "incompatible cluster bus protocol version",
            Self::Secret => "missing cluster secret",
            Self::Proof => "cluster secrets do not match",
            Self::Itself => "both ends of the connection have the same node ID",
            Self::Stranger => "unexpected node at this address",
            Self::Malformed => "invalid cluster bus handshake",
            Self::Crowded => "too many unauthenticated connections or unknown nodes",
            Self::Silent => "timed out waiting for data",
            Self::TooLong => "frame too large",
            Self::Damaged => "corrupt frame",
            Self::Packet => "invalid packet",
            Self::Tls => "only one of the two nodes uses TLS",
            Self::Certificate => "certificate not accepted",
            Self::Directory => "data directory not admitted",
        }
    }

    /// What to do about it.
    fn advice(self) -> &'static str {
        match self {
            Self::Version => "upgrade the older node",
            Self::Secret | Self::Proof => "give all nodes the same --secret-file",
            Self::Itself => {
                "if this node took over the address of a dead node without --replace yes, remove the dead node with \
                 `trilith cluster remove`; if its data directory was copied from another node, restart it with an empty one"
            }
            Self::Stranger => {
                "if the expected node is gone, remove it with `trilith cluster remove`, unless the new one has --replace \
                 yes; otherwise check whether two nodes announce the same address"
            }
            Self::Malformed => {
                "check that only nodes of this cluster connect to the cluster bus port"
            }
            Self::Crowded => "check what is holding connections to the cluster bus port open",
            Self::Silent => {
                "check for packet loss, or for a program that connects without sending anything"
            }
            Self::TooLong | Self::Damaged | Self::Packet => {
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

    pub(super) fn of_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| *refusal as u8 == code)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason())
    }
}

/// Why a connection has ended.
#[derive(Debug)]
pub(super) enum Broken {
    /// It was lost, or the peer has closed it.
    Lost(io::Error),
    /// This node does not want it; what there is to say besides the reason.
    Refused(Refusal, String),
    /// The peer does not want it.
    RefusedBy(Option<Refusal>),
    /// One side does not admit the other's process yet.
    Undecided,
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        tls::judge(&error).unwrap_or(Self::Lost(error))
    }
}

impl Broken {
    pub(super) fn refused(refusal: Refusal) -> Self {
        Self::Refused(refusal, String::new())
    }

    /// Whether both sides are the same node, whichever has noticed.
    pub(super) fn is_itself(&self) -> bool {
        matches!(
            self,
            Self::Refused(Refusal::Itself, _) | Self::RefusedBy(Some(Refusal::Itself))
        )
    }

    /// The peer has closed the connection.
    pub(super) fn closed() -> Self {
        Self::Lost(io::ErrorKind::UnexpectedEof.into())
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                f.write_str("connection closed by peer")
            }
            Self::Lost(error) => write!(f, "{error}"),
            Self::Refused(refusal, detail) if detail.is_empty() => {
                write!(f, "{refusal} ({})", refusal.advice())
            }
            Self::Refused(refusal, detail) => {
                write!(f, "{refusal}: {detail} ({})", refusal.advice())
            }
            Self::RefusedBy(Some(refusal)) => {
                write!(f, "rejected by peer: {refusal} ({})", refusal.advice())
            }
            Self::Undecided => f.write_str("not admitted yet"),
            Self::RefusedBy(None) => {
                f.write_str("rejected by peer for a reason unknown to this version")
            }
        }
    }
}

/// Counts of refusals.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    counts: [AtomicU64; Refusal::ALL.len()],
    logged: Mutex<[LogLimit; Refusal::ALL.len()]>,
}

impl Refusals {
    /// Counts what was refused here and logs it, unless the like was logged a moment ago.
    pub(super) fn note(&self, peer: &dyn fmt::Display, broken: &Broken) {
        let Broken::Refused(refusal, _) = broken else {
            return;
        };
        let place = *refusal as usize - 1;
        let count = self.counts[place].fetch_add(1, Relaxed) + 1;
        if self.logged.lock()[place].is_due(Instant::now()) {
            tracing::warn!(%peer, count, "rejected cluster bus connection: {broken}");
        }
    }

    /// How often each has happened.
    pub(super) fn counts(&self) -> Vec<(Refusal, u64)> {
        let counts = self.counts.iter().map(|count| count.load(Relaxed));
        Refusal::ALL.into_iter().zip(counts).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_its_number_and_its_place() {
        for (place, refusal) in Refusal::ALL.into_iter().enumerate() {
            assert_eq!(refusal as usize, place + 1);
            assert_eq!(Refusal::of_code(refusal as u8), Some(refusal));
        }
        assert_eq!(Refusal::of_code(0), None);
    }

    #[test]
    fn refusals_are_counted_even_when_they_are_not_logged() {
        let refusals = Refusals::default();
        for _ in 0..3 {
            refusals.note(&"somebody", &Broken::refused(Refusal::Packet));
        }
        refusals.note(&"somebody", &Broken::closed());
        let counted: Vec<_> = refusals
            .counts()
            .into_iter()
            .filter(|(_, n)| *n > 0)
            .collect();
        assert_eq!(counted, [(Refusal::Packet, 3)]);
    }
}
