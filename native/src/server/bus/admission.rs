//! Admission, the last stage of connection setup: each side verifies the other's data directory (ring rule 18).
//!
//! It precedes all other traffic, so a node that runs on a copy of a member's directory can neither displace the member's
//! connection nor change its address. Each side sends a *claim* (the history of starts on its directory), and then its
//! *verdict* on the other's claim.

use std::fmt;

use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::lineage::{AdmissionVerdict, LineageClaim};

use super::frame::{FrameDecoder, FrameEncoder, FrameKind, HEADER_BYTES};
use super::handshake::Session;
use super::rejection::{LinkError, Rejection};
use crate::server::net::stream::Stream;

/// Enough for a claim, which lists a few dozen process starts, or for a verdict, which contains an address.
const MAX_PAYLOAD_BYTES: usize = 4096;

/// Decides which peers to admit. The methods delegate to the driver.
pub trait PeerVerifier: fmt::Debug + Send + Sync {
    /// Returns the history of starts on this node's data directory, which it presents to peers.
    fn claim(&self) -> LineageClaim;
    /// Verifies the claim of a peer that announces `address`.
    fn verify_peer(&self, node: NodeId, address: &str, claim: &LineageClaim) -> AdmissionVerdict;
    /// Acts on an admitted peer's verdict about this node.
    fn on_verdict(&self, witness: NodeId, verdict: AdmissionVerdict);
}

/// Exchanges claims and verdicts after the handshake. Fails if either side rejects the other, or has not decided yet.
pub(super) async fn exchange(
    stream: &mut Stream,
    session: &Session,
    gatekeeper: &dyn PeerVerifier,
) -> Result<(), LinkError> {
    // Sequence numbers restart at 0 after admission. Later frames have other kinds, so admission frames cannot be replayed.
    let mut channel = Channel {
        stream,
        encoder: FrameEncoder::new(session.send_integrity.clone()),
        decoder: FrameDecoder::new(session.receive_integrity.clone()),
    };
    let claim = channel.exchange(&gatekeeper.claim()).await?;
    let local_verdict = gatekeeper.verify_peer(session.node, &session.address, &claim);
    let remote_verdict = channel.exchange(&local_verdict).await?;
    let node = format_args!("{:016x} at {}", session.node, session.address);
    let detail = match (local_verdict, remote_verdict) {
        (AdmissionVerdict::Admitted, AdmissionVerdict::Admitted) => return Ok(()),
        (AdmissionVerdict::Admitted, verdict) => {
            // The driver logs the action that it takes.
            gatekeeper.on_verdict(session.node, verdict);
            return Err(LinkError::AdmissionPending);
        }
        (AdmissionVerdict::Undecided, _) => return Err(LinkError::AdmissionPending),
        (AdmissionVerdict::RolledBack, _) => {
            format!("node {node} was rolled back, and has to flag its replicas")
        }
        (AdmissionVerdict::Copy(address), _) => {
            format!("node {node} is an older copy of the member at {address}")
        }
        (AdmissionVerdict::Duplicate(address), _) => {
            format!("node {node} is a copy of the member that runs at {address}")
        }
        (AdmissionVerdict::Replaced, _) => format!("node {node} was replaced"),
    };
    Err(LinkError::Rejected(Rejection::Directory, detail))
}

struct Channel<'a> {
    stream: &'a mut Stream,
    encoder: FrameEncoder,
    decoder: FrameDecoder,
}

impl Channel<'_> {
    /// Sends a value, and receives the other side's. Reads nothing beyond its frame.
    async fn exchange<T: Serialize + DeserializeOwned>(&mut self, own: &T) -> Result<T, LinkError> {
        let malformed =
            || LinkError::Rejected(Rejection::Malformed, "invalid claim or verdict".into());
        let body = postcard::to_allocvec(own).map_err(|_| malformed())?;
        let mut out = Vec::new();
        self.encoder.encode(&mut out, FrameKind::Admission, &body);
        self.stream.write_all(&out).await?;
        self.stream.flush().await?;

        let mut header = [0; HEADER_BYTES];
        self.stream.read_exact(&mut header).await?;
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        if length > MAX_PAYLOAD_BYTES {
            return Err(malformed());
        }
        let mut buffer = BytesMut::from(&header[..]);
        buffer.resize(HEADER_BYTES + length + self.decoder.trailer_bytes(), 0);
        self.stream.read_exact(&mut buffer[HEADER_BYTES..]).await?;
        let frame = self.decoder.decode(&mut buffer)?;
        let frame = frame.filter(|frame| frame.kind == FrameKind::Admission);
        let value = frame.and_then(|frame| postcard::from_bytes(&frame.payload).ok());
        value.ok_or_else(malformed)
    }
}
