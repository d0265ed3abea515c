//! The last step of a connection's setup, in which each side judges the other's data directory (ring rule 18).
//!
//! It precedes everything else, so a copy of a member can neither displace the member's connection nor change its address.
//! Each side sends a frame with its claim, and then one with its verdict.

use std::fmt;

use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use trilith::ring::NodeId;
use trilith::ring::lineage::{Claim, Verdict};

use super::frame::{HEAD_BYTES, Kind, Opener, Sealer};
use super::handshake::Session;
use super::refusal::{Broken, Refusal};
use crate::stream::Stream;

/// A claim has a few dozen starts, and a verdict an address.
const MAX_PAYLOAD_BYTES: usize = 4096;

/// Decides which processes this node talks to. The methods are those of the driver.
pub trait Gatekeeper: fmt::Debug + Send + Sync {
    /// What this node presents to others.
    fn claim(&self) -> Claim;
    /// Judges a process that gives `address` as its own.
    fn judge(&self, node: NodeId, address: &str, claim: &Claim) -> Verdict;
    /// Acts on the verdict of a node that this one has admitted.
    fn obey(&self, witness: NodeId, verdict: Verdict);
}

/// Exchanges claims and verdicts after the handshake.
///
/// # Errors
/// Either side does not admit the other, or not yet.
pub(super) async fn exchange(
    stream: &mut Stream,
    session: &Session,
    gatekeeper: &dyn Gatekeeper,
) -> Result<(), Broken> {
    // The frames after these are numbered from 0 again. Their kinds differ, so none can be replayed as another.
    let mut channel = Channel {
        stream,
        sealer: Sealer::new(session.sends.clone()),
        opener: Opener::new(session.hears.clone()),
    };
    let claim = channel.swap(&gatekeeper.claim()).await?;
    let own = gatekeeper.judge(session.node, &session.address, &claim);
    let theirs = channel.swap(&own).await?;
    let node = format_args!("{:016x} at {}", session.node, session.address);
    let detail = match (own, theirs) {
        (Verdict::Admitted, Verdict::Admitted) => return Ok(()),
        (Verdict::Admitted, verdict) => {
            // The driver reports what it does about it.
            gatekeeper.obey(session.node, verdict);
            return Err(Broken::Undecided);
        }
        (Verdict::Undecided, _) => return Err(Broken::Undecided),
        (Verdict::RolledBack, _) => {
            format!("node {node} was rolled back, and has to flag its replicas")
        }
        (Verdict::Copy(home), _) => format!("node {node} is an older copy of the member at {home}"),
        (Verdict::Duplicate(home), _) => {
            format!("node {node} is a copy of the member that runs at {home}")
        }
        (Verdict::Replaced, _) => format!("node {node} was replaced"),
    };
    Err(Broken::Refused(Refusal::Directory, detail))
}

struct Channel<'a> {
    stream: &'a mut Stream,
    sealer: Sealer,
    opener: Opener,
}

impl Channel<'_> {
    /// Sends a value, and receives the other side's. Reads nothing beyond its frame.
    async fn swap<T: Serialize + DeserializeOwned>(&mut self, own: &T) -> Result<T, Broken> {
        let malformed = || Broken::Refused(Refusal::Malformed, "invalid claim or verdict".into());
        let (payload, mut out) = (
            postcard::to_allocvec(own).map_err(|_| malformed())?,
            Vec::new(),
        );
        self.sealer.put(&mut out, Kind::Admission, &payload);
        self.stream.write_all(&out).await?;
        self.stream.flush().await?;

        let mut head = [0; HEAD_BYTES];
        self.stream.read_exact(&mut head).await?;
        let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        if length > MAX_PAYLOAD_BYTES {
            return Err(malformed());
        }
        let mut buffer = BytesMut::from(&head[..]);
        buffer.resize(HEAD_BYTES + length + self.opener.seal_bytes(), 0);
        self.stream.read_exact(&mut buffer[HEAD_BYTES..]).await?;
        let frame = (self.opener.take(&mut buffer)?).filter(|frame| frame.kind == Kind::Admission);
        let value = frame.and_then(|frame| postcard::from_bytes(&frame.payload).ok());
        value.ok_or_else(malformed)
    }
}
