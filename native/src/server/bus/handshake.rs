//! The handshake, in which two nodes identify and authenticate each other before any frame is read.
//!
//! With a cluster secret, each side sends an HMAC over both hellos, so a recorded handshake cannot be replayed. The dialler
//! sends its proof first, so a client that merely connects gets nothing to test guesses of the secret against.
//! docs/internals/format.md specifies the layout.

use std::time::Duration;

use hmac::{Hmac, Mac};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use trilith_cluster::ring::NodeId;

use super::frame::Integrity;
use super::rejection::{LinkError, Rejection};
use super::secret::{Key, Secret, new_hmac};
use super::tls::{HANDSHAKE_RECORD, Tls};
use super::version::{self, PROTOCOL};
use crate::server::net::stream::Stream;

pub(super) const MAGIC: [u8; 8] = *b"TRILBUS\n";

/// Magic, version and status: the same in every version.
const HEADER_BYTES: usize = 11;
/// The fixed-size part of a hello between the header and the address.
const BODY_BYTES: usize = 42;
const NONCE_BYTES: usize = 32;
const PROOF_BYTES: usize = 32;

/// The status of a side that continues the handshake. Any other is a rejection code.
const STATUS_OK: u8 = 0;

/// The sender has a secret.
const FLAG_SECRET: u8 = 1;
/// The connection is a probe: the dialler only wants to identify the node at this address.
const FLAG_PROBE: u8 = 2;
/// The sender records its data directory's history (lineage). If both sides do, they verify it after the handshake.
const FLAG_LINEAGE: u8 = 4;

/// Domain separation labels for the HMACs; none is a prefix of another.
const DIALLER_PROOF_LABEL: &[u8] = b"trilith bus: the dialler's proof\0";
const ACCEPTOR_PROOF_LABEL: &[u8] = b"trilith bus: the acceptor's proof\0";
const DIALLER_KEY_LABEL: &[u8] = b"trilith bus: the dialler's frames\0";
const ACCEPTOR_KEY_LABEL: &[u8] = b"trilith bus: the acceptor's frames\0";

/// The maximum input to drain after sending a rejection, so that a TCP reset does not discard the rejection.
const LINGER_BYTES: u64 = 4096;
/// The timeout for sending a rejection, and for draining input afterwards.
const LINGER_TIMEOUT: Duration = Duration::from_millis(200);

/// This node's ID, credentials and protocol versions, as used in handshakes.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) node: NodeId,
    /// The advertised client address.
    pub(super) announce: String,
    pub(super) secret: Option<Secret>,
    pub(super) tls: Option<Tls>,
    /// The protocol version to dial with.
    pub(super) protocol: u16,
    /// The oldest protocol version to accept.
    pub(super) oldest_protocol: u16,
    pub(super) has_lineage: bool,
}

impl Identity {
    /// Whether peers are accepted without authentication.
    pub(super) fn is_unauthenticated(&self) -> bool {
        self.secret.is_none() && self.tls.is_none()
    }

    /// The accepted keys, starting with the one to dial with; a single `None` if there is no secret.
    fn keys(&self) -> Vec<Option<Key>> {
        match &self.secret {
            Some(secret) => secret.keys().into_iter().map(Some).collect(),
            None => vec![None],
        }
    }
}

/// The purpose of an outbound connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct DialRequest {
    /// The expected node ID, if known.
    pub(super) node: Option<NodeId>,
    /// Whether the connection only identifies the node.
    pub(super) is_probe: bool,
}

/// The result of a handshake.
pub(super) struct Session {
    /// The node at the other end.
    pub(super) node: NodeId,
    /// The negotiated protocol version.
    pub(super) protocol: u16,
    /// The client address that the peer advertises.
    pub(super) address: String,
    /// Whether the dialler only wants to identify the acceptor.
    pub(super) is_probe: bool,
    /// Whether the two sides must verify each other's data directories next.
    pub(super) needs_admission: bool,
    pub(super) send_integrity: Integrity,
    pub(super) receive_integrity: Integrity,
}

/// The first message of each side of the handshake.
pub(super) struct Hello {
    protocol: u16,
    flags: u8,
    node: NodeId,
    address: String,
    /// The encoded message, for the transcript.
    bytes: Vec<u8>,
}

impl Hello {
    fn new(identity: &Identity, protocol: u16, is_probe: bool) -> Result<Self, LinkError> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(std::io::Error::other)?;
        let length = u8::try_from(identity.announce.len())
            .map_err(|_| malformed("this node's address is longer than 255 bytes"))?;
        let mut flags = 0;
        if identity.secret.is_some() {
            flags |= FLAG_SECRET;
        }
        if is_probe {
            flags |= FLAG_PROBE;
        }
        if identity.has_lineage && protocol >= version::MIN_LINEAGE_PROTOCOL {
            flags |= FLAG_LINEAGE;
        }
        let mut bytes = header(protocol, STATUS_OK);
        bytes.push(flags);
        bytes.extend_from_slice(&identity.node.0.to_le_bytes());
        bytes.extend_from_slice(&nonce);
        bytes.push(length);
        bytes.extend_from_slice(identity.announce.as_bytes());
        Ok(Self {
            protocol,
            flags,
            node: identity.node,
            address: identity.announce.clone(),
            bytes,
        })
    }

    /// Reads a hello, and rejects protocol versions before `oldest`.
    pub(super) async fn read(
        io: &mut (impl AsyncRead + Unpin),
        oldest: u16,
    ) -> Result<Self, LinkError> {
        let mut bytes = vec![0; HEADER_BYTES];
        io.read_exact(&mut bytes).await?;
        let (magic, rest) = bytes.split_at(MAGIC.len());
        if magic[0] == HANDSHAKE_RECORD {
            let detail = "the peer uses TLS, but this node has no certificate";
            return Err(LinkError::Rejected(Rejection::Tls, detail.into()));
        }
        if magic != MAGIC {
            return Err(malformed("bad magic number"));
        }
        let protocol = u16::from_le_bytes([rest[0], rest[1]]);
        version::check(protocol, oldest)?;
        if rest[2] != STATUS_OK {
            return Err(LinkError::RejectedByPeer(Rejection::from_code(rest[2])));
        }
        bytes.resize(HEADER_BYTES + BODY_BYTES, 0);
        io.read_exact(&mut bytes[HEADER_BYTES..]).await?;
        let body = &bytes[HEADER_BYTES..];
        let (flags, length) = (body[0], body[BODY_BYTES - 1]);
        if flags & !(FLAG_SECRET | FLAG_PROBE | FLAG_LINEAGE) != 0 {
            return Err(malformed("unknown flags"));
        }
        let mut node = [0; 8];
        node.copy_from_slice(&body[1..9]);
        let start = bytes.len();
        bytes.resize(start + usize::from(length), 0);
        io.read_exact(&mut bytes[start..]).await?;
        let address = std::str::from_utf8(&bytes[start..])
            .map_err(|_invalid| malformed("address is not valid UTF-8"))?;
        Ok(Self {
            protocol,
            flags,
            node: NodeId(u64::from_le_bytes(node)),
            address: address.to_owned(),
            bytes,
        })
    }

    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

fn malformed(detail: &str) -> LinkError {
    LinkError::Rejected(Rejection::Malformed, detail.into())
}

/// Encodes the header, which is the same in every version.
fn header(protocol: u16, status: u8) -> Vec<u8> {
    let mut header = MAGIC.to_vec();
    header.extend_from_slice(&protocol.to_le_bytes());
    header.push(status);
    header
}

/// Both hellos and the secret, if any, from which proofs and session keys are derived.
struct Transcript<'a> {
    key: Option<Key>,
    dialler: &'a Hello,
    acceptor: &'a Hello,
}

impl Transcript<'_> {
    /// Computes the HMAC of `label` and both hellos; `None` without a secret.
    fn mac(&self, label: &[u8]) -> Option<Hmac<Sha256>> {
        let mut mac = self.key.as_ref()?.mac();
        mac.update(label);
        mac.update(&self.dialler.bytes);
        mac.update(&self.acceptor.bytes);
        Some(mac)
    }

    /// Encodes `STATUS_OK`, followed by the proof if there is a secret.
    fn proof(&self, label: &[u8]) -> Vec<u8> {
        let mut message = vec![STATUS_OK];
        if let Some(mac) = self.mac(label) {
            message.extend_from_slice(&mac.finalize().into_bytes());
        }
        message
    }

    /// Whether the peer's proof matches this secret. Always true without a secret.
    fn verify(&self, label: &[u8], proof: &[u8]) -> bool {
        // The comparison takes constant time.
        self.mac(label)
            .is_none_or(|mac| mac.verify_slice(proof).is_ok())
    }

    fn integrity(&self, label: &[u8]) -> Integrity {
        match self.mac(label) {
            Some(mac) => Integrity::Mac(Box::new(new_hmac(&mac.finalize().into_bytes()))),
            None => Integrity::Checksum,
        }
    }
}

async fn send(io: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<()> {
    io.write_all(bytes).await?;
    io.flush().await
}

/// Reads the other side's status and proof; the proof is empty without a secret.
async fn read_proof(
    io: &mut (impl AsyncRead + Unpin),
    has_secret: bool,
) -> Result<Vec<u8>, LinkError> {
    let status = io.read_u8().await?;
    if status != STATUS_OK {
        return Err(LinkError::RejectedByPeer(Rejection::from_code(status)));
    }
    let mut proof = vec![0; if has_secret { PROOF_BYTES } else { 0 }];
    io.read_exact(&mut proof).await?;
    Ok(proof)
}

/// Checks the peer's hello before any proof is exchanged.
fn check_hello(local: &Hello, remote: &Hello, expected: Option<NodeId>) -> Result<(), LinkError> {
    if remote.has(FLAG_SECRET) != local.has(FLAG_SECRET) {
        let detail = match local.has(FLAG_SECRET) {
            true => "this node has one, but the peer does not",
            false => "the peer has one, but this node does not",
        };
        return Err(LinkError::Rejected(Rejection::MissingSecret, detail.into()));
    }
    if remote.node == local.node {
        return Err(LinkError::rejected(Rejection::SameNodeId));
    }
    if let Some(expected) = expected
        && remote.node != expected
    {
        let detail = format!("found {:016x}, expected {expected:016x}", remote.node);
        return Err(LinkError::Rejected(Rejection::UnexpectedNode, detail));
    }
    Ok(())
}

/// Sends the rejection code to the peer, and returns `error`.
async fn reject(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    encode_status: impl FnOnce(u8) -> Vec<u8>,
    error: LinkError,
) -> LinkError {
    let LinkError::Rejected(rejection, _) = &error else {
        return error;
    };
    let status = encode_status(*rejection as u8);
    // Delivery is best effort.
    if let Ok(Ok(())) = tokio::time::timeout(LINGER_TIMEOUT, send(io, &status)).await {
        linger(io).await;
    }
    error
}

/// Shuts down writing and drains the input. Closing a socket with unread input would reset the connection, and could
/// discard the last data written.
pub(super) async fn linger(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let drain = async {
        io.shutdown().await?;
        tokio::io::copy(&mut io.take(LINGER_BYTES), &mut tokio::io::sink()).await
    };
    let drained = tokio::time::timeout(LINGER_TIMEOUT, drain).await;
    if !matches!(drained, Ok(Ok(_))) {
        tracing::debug!("peer may not have received the reason for its rejection");
    }
}

/// Performs the handshake as the dialler.
pub(super) async fn dial(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    identity: &Identity,
    request: DialRequest,
) -> Result<Session, LinkError> {
    let local = Hello::new(identity, identity.protocol, request.is_probe)?;
    send(io, &local.bytes).await?;
    let remote = Hello::read(io, identity.oldest_protocol).await?;
    if let Err(error) = check_hello(&local, &remote, request.node) {
        return Err(reject(io, |status| vec![status], error).await);
    }
    let transcript = Transcript {
        key: identity.keys().swap_remove(0),
        dialler: &local,
        acceptor: &remote,
    };
    send(io, &transcript.proof(DIALLER_PROOF_LABEL)).await?;
    let proof = read_proof(io, local.has(FLAG_SECRET)).await?;
    if !transcript.verify(ACCEPTOR_PROOF_LABEL, &proof) {
        return Err(LinkError::rejected(Rejection::WrongSecret));
    }
    Ok(Session {
        node: remote.node,
        protocol: remote.protocol,
        send_integrity: transcript.integrity(DIALLER_KEY_LABEL),
        receive_integrity: transcript.integrity(ACCEPTOR_KEY_LABEL),
        is_probe: request.is_probe,
        needs_admission: local.has(FLAG_LINEAGE) && remote.has(FLAG_LINEAGE),
        address: remote.address,
    })
}

/// Performs the handshake as the acceptor.
pub(super) async fn accept(io: &mut Stream, identity: &Identity) -> Result<Session, LinkError> {
    let remote = match Hello::read(io, identity.oldest_protocol).await {
        Ok(remote) => remote,
        Err(error @ LinkError::Rejected(Rejection::Version | Rejection::Tls, _)) => {
            return Err(reject(io, |status| header(PROTOCOL, status), error).await);
        }
        Err(error) => return Err(error),
    };
    // Reply in the peer's version, because an older node understands no other.
    let local = Hello::new(identity, remote.protocol, false)?;
    let header = |status| header(local.protocol, status);
    if identity.tls.is_some() && !io.is_tls() {
        let detail = "this node uses TLS, but the peer does not";
        let error = LinkError::Rejected(Rejection::Tls, detail.into());
        return Err(reject(io, header, error).await);
    }
    if let Err(error) = check_hello(&local, &remote, None) {
        // A node that probes all `--join` addresses also reaches itself, which is not worth logging.
        let is_self_probe = remote.has(FLAG_PROBE) && remote.address == local.address;
        let rejected = reject(io, header, error).await;
        return Err(match rejected.is_same_node() && is_self_probe {
            true => LinkError::closed(),
            false => rejected,
        });
    }
    send(io, &local.bytes).await?;
    let proof = read_proof(io, local.has(FLAG_SECRET)).await?;
    let mut transcripts = identity.keys().into_iter().map(|key| Transcript {
        key,
        dialler: &remote,
        acceptor: &local,
    });
    let is_proved = |transcript: &Transcript<'_>| transcript.verify(DIALLER_PROOF_LABEL, &proof);
    let Some(transcript) = transcripts.find(is_proved) else {
        let error = LinkError::rejected(Rejection::WrongSecret);
        return Err(reject(io, |status| vec![status], error).await);
    };
    send(io, &transcript.proof(ACCEPTOR_PROOF_LABEL)).await?;
    Ok(Session {
        node: remote.node,
        protocol: remote.protocol,
        send_integrity: transcript.integrity(ACCEPTOR_KEY_LABEL),
        receive_integrity: transcript.integrity(DIALLER_KEY_LABEL),
        is_probe: remote.has(FLAG_PROBE),
        needs_admission: local.has(FLAG_LINEAGE) && remote.has(FLAG_LINEAGE),
        address: remote.address,
    })
}
