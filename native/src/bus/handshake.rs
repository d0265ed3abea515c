//! How two nodes identify themselves to each other, before anything else is read.
//!
//! A node that has the cluster's secret proves that it knows it, over both sides' words, so that nothing that was once
//! heard can be replayed. The dialler proves it first: a client that merely connects learns nothing that a guess at the
//! secret could be checked against. docs/internals/format.md draws it byte by byte.

use std::time::Duration;

use hmac::{Hmac, Mac};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use trilith::ring::NodeId;

use super::frame::Seal;
use super::refusal::{Broken, Refusal};
use super::secret::{Key, Secret, keyed};
use super::tls::{HANDSHAKE_RECORD, Tls};
use super::version::{self, PROTOCOL};
use crate::stream::Stream;

pub(super) const MAGIC: [u8; 8] = *b"TRILBUS\n";

/// Magic, version and status: the same in every version.
const HEAD_BYTES: usize = 11;
/// What follows up to the address.
const BODY_BYTES: usize = 42;
const NONCE_BYTES: usize = 32;
const PROOF_BYTES: usize = 32;

/// The status of a side that goes on.
const GO_ON: u8 = 0;

/// The sender has a secret.
const SECRET: u8 = 1;
/// Nothing follows the handshake: the dialler only wants to know which node answers.
const INTRODUCTION: u8 = 2;
/// The sender has a lineage. If both sides have one, they judge each other after the handshake.
const LINEAGE: u8 = 4;

/// The purposes of keyed hashes; none is a prefix of another.
const DIALLER_PROVES: &[u8] = b"trilith bus: the dialler's proof\0";
const ACCEPTOR_PROVES: &[u8] = b"trilith bus: the acceptor's proof\0";
const DIALLER_SEALS: &[u8] = b"trilith bus: the dialler's frames\0";
const ACCEPTOR_SEALS: &[u8] = b"trilith bus: the acceptor's frames\0";

/// What is read and thrown away after a refusal, so that it is not lost with the connection.
const LINGER_BYTES: u64 = 4096;
/// How long the other side may take to hear it.
const LINGER: Duration = Duration::from_millis(200);

/// What this node says of itself to others.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) node: NodeId,
    /// Its clients' address.
    pub(super) announce: String,
    pub(super) secret: Option<Secret>,
    pub(super) tls: Option<Tls>,
    /// The version of the protocol that it dials with.
    pub(super) protocol: u16,
    /// The oldest version that it admits.
    pub(super) oldest_protocol: u16,
    pub(super) has_lineage: bool,
}

impl Identity {
    /// Whether nodes are believed without any proof.
    pub(super) fn is_open(&self) -> bool {
        self.secret.is_none() && self.tls.is_none()
    }

    /// The secrets to prove oneself by, the one to use first; a single `None` without any.
    fn keys(&self) -> Vec<Option<Key>> {
        match &self.secret {
            Some(secret) => secret.keys().into_iter().map(Some).collect(),
            None => vec![None],
        }
    }
}

/// What a dialler is after.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    /// The node that is expected, if that is known.
    pub(super) node: Option<NodeId>,
    /// Only to learn which node answers.
    pub(super) introduction: bool,
}

/// The result of a handshake.
pub(super) struct Session {
    /// The node at the other end.
    pub(super) node: NodeId,
    /// The version of the protocol that both speak.
    pub(super) protocol: u16,
    /// Where it says that its clients reach it.
    pub(super) address: String,
    /// The dialler only wanted to know which node answers.
    pub(super) introduction: bool,
    /// Claims and verdicts come next.
    pub(super) needs_admission: bool,
    /// For the frames of this node.
    pub(super) sends: Seal,
    /// For those of the other.
    pub(super) hears: Seal,
}

/// One side's words.
pub(super) struct Hello {
    protocol: u16,
    flags: u8,
    node: NodeId,
    address: String,
    /// As they are on the wire.
    bytes: Vec<u8>,
}

impl Hello {
    fn new(identity: &Identity, protocol: u16, introduction: bool) -> Result<Self, Broken> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(std::io::Error::other)?;
        let length = u8::try_from(identity.announce.len()).map_err(|_long| {
            let detail = "this node's address is longer than 255 bytes";
            Broken::Refused(Refusal::Malformed, detail.into())
        })?;
        let mut flags = 0;
        if identity.secret.is_some() {
            flags |= SECRET;
        }
        if introduction {
            flags |= INTRODUCTION;
        }
        if identity.has_lineage && protocol >= version::LINEAGE_SINCE {
            flags |= LINEAGE;
        }
        let mut bytes = head(protocol, GO_ON);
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

    /// Reads the words of a side that speaks version `oldest` or a later one.
    pub(super) async fn read(
        io: &mut (impl AsyncRead + Unpin),
        oldest: u16,
    ) -> Result<Self, Broken> {
        let mut bytes = vec![0; HEAD_BYTES];
        io.read_exact(&mut bytes).await?;
        let (magic, rest) = bytes.split_at(MAGIC.len());
        if magic[0] == HANDSHAKE_RECORD {
            let detail = "the peer uses TLS, but this node has no certificate";
            return Err(Broken::Refused(Refusal::Tls, detail.into()));
        }
        if magic != MAGIC {
            return Err(malformed("bad magic number"));
        }
        let protocol = u16::from_le_bytes([rest[0], rest[1]]);
        version::check(protocol, oldest)?;
        if rest[2] != GO_ON {
            return Err(Broken::RefusedBy(Refusal::of_code(rest[2])));
        }
        bytes.resize(HEAD_BYTES + BODY_BYTES, 0);
        io.read_exact(&mut bytes[HEAD_BYTES..]).await?;
        let body = &bytes[HEAD_BYTES..];
        let (flags, length) = (body[0], body[BODY_BYTES - 1]);
        if flags & !(SECRET | INTRODUCTION | LINEAGE) != 0 {
            return Err(malformed("unknown flags"));
        }
        let mut node = [0; 8];
        node.copy_from_slice(&body[1..9]);
        let start = bytes.len();
        bytes.resize(start + usize::from(length), 0);
        io.read_exact(&mut bytes[start..]).await?;
        let address = std::str::from_utf8(&bytes[start..])
            .map_err(|_other| malformed("address is not valid UTF-8"))?;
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

fn malformed(detail: &str) -> Broken {
    Broken::Refused(Refusal::Malformed, detail.into())
}

/// What every version begins with.
fn head(protocol: u16, status: u8) -> Vec<u8> {
    let mut head = MAGIC.to_vec();
    head.extend_from_slice(&protocol.to_le_bytes());
    head.push(status);
    head
}

/// What both have said, and a secret, if they have one.
struct Transcript<'a> {
    key: Option<Key>,
    dialler: &'a Hello,
    acceptor: &'a Hello,
}

impl Transcript<'_> {
    /// A keyed hash over a purpose and everything that was said.
    fn mac(&self, purpose: &[u8]) -> Option<Hmac<Sha256>> {
        let mut mac = self.key.as_ref()?.mac();
        mac.update(purpose);
        mac.update(&self.dialler.bytes);
        mac.update(&self.acceptor.bytes);
        Some(mac)
    }

    /// The status to go on, and the proof, if there is a secret.
    fn proof(&self, purpose: &[u8]) -> Vec<u8> {
        let mut said = vec![GO_ON];
        if let Some(mac) = self.mac(purpose) {
            said.extend_from_slice(&mac.finalize().into_bytes());
        }
        said
    }

    /// Whether the other side's proof shows that it knows this secret. Without one there is nothing to show.
    fn holds(&self, purpose: &[u8], proof: &[u8]) -> bool {
        // In constant time.
        self.mac(purpose)
            .is_none_or(|mac| mac.verify_slice(proof).is_ok())
    }

    fn seal(&self, purpose: &[u8]) -> Seal {
        match self.mac(purpose) {
            Some(mac) => Seal::Key(Box::new(keyed(&mac.finalize().into_bytes()))),
            None => Seal::Checksum,
        }
    }
}

/// Reads the other side's status and proof; the proof is empty without a secret.
async fn read_proof(
    io: &mut (impl AsyncRead + Unpin),
    has_secret: bool,
) -> Result<Vec<u8>, Broken> {
    let status = io.read_u8().await?;
    if status != GO_ON {
        return Err(Broken::RefusedBy(Refusal::of_code(status)));
    }
    let mut proof = vec![0; if has_secret { PROOF_BYTES } else { 0 }];
    io.read_exact(&mut proof).await?;
    Ok(proof)
}

/// Why the other side is refused before anything is proved, if it is.
fn judge(own: &Hello, theirs: &Hello, wanted: Option<NodeId>) -> Result<(), Broken> {
    if theirs.has(SECRET) != own.has(SECRET) {
        let detail = match own.has(SECRET) {
            true => "this node has one, but the peer does not",
            false => "the peer has one, but this node does not",
        };
        return Err(Broken::Refused(Refusal::Secret, detail.into()));
    }
    if theirs.node == own.node {
        return Err(Broken::refused(Refusal::Itself));
    }
    if let Some(wanted) = wanted
        && theirs.node != wanted
    {
        let detail = format!("found {:016x}, expected {wanted:016x}", theirs.node);
        return Err(Broken::Refused(Refusal::Stranger, detail));
    }
    Ok(())
}

/// Tells the other side why it is refused.
async fn refuse(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    said: impl FnOnce(u8) -> Vec<u8>,
    broken: Broken,
) -> Broken {
    let Broken::Refused(refusal, _) = &broken else {
        return broken;
    };
    let told = async {
        io.write_all(&said(*refusal as u8)).await?;
        io.flush().await
    };
    // Whether the other side hears why is its own affair in the end.
    if matches!(tokio::time::timeout(LINGER, told).await, Ok(Ok(()))) {
        linger(io).await;
    }
    broken
}

/// Gives the other side time to hear what was said last: a connection that is closed with something unread takes what
/// was written with it.
pub(super) async fn linger(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let heard = async {
        io.shutdown().await?;
        tokio::io::copy(&mut io.take(LINGER_BYTES), &mut tokio::io::sink()).await
    };
    let heard = tokio::time::timeout(LINGER, heard).await;
    if !matches!(heard, Ok(Ok(_))) {
        tracing::debug!("peer may not have received the reason for its rejection");
    }
}

/// The handshake on the side that has connected.
pub(super) async fn dial(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    identity: &Identity,
    wanted: Wanted,
) -> Result<Session, Broken> {
    let own = Hello::new(identity, identity.protocol, wanted.introduction)?;
    io.write_all(&own.bytes).await?;
    io.flush().await?;
    let theirs = Hello::read(io, identity.oldest_protocol).await?;
    if let Err(broken) = judge(&own, &theirs, wanted.node) {
        return Err(refuse(io, |status| vec![status], broken).await);
    }
    let transcript = Transcript {
        key: identity.keys().swap_remove(0),
        dialler: &own,
        acceptor: &theirs,
    };
    io.write_all(&transcript.proof(DIALLER_PROVES)).await?;
    io.flush().await?;
    let proof = read_proof(io, own.has(SECRET)).await?;
    if !transcript.holds(ACCEPTOR_PROVES, &proof) {
        return Err(Broken::refused(Refusal::Proof));
    }
    Ok(Session {
        node: theirs.node,
        protocol: theirs.protocol,
        sends: transcript.seal(DIALLER_SEALS),
        hears: transcript.seal(ACCEPTOR_SEALS),
        introduction: wanted.introduction,
        needs_admission: own.has(LINEAGE) && theirs.has(LINEAGE),
        address: theirs.address,
    })
}

/// The handshake on the side that was connected to.
pub(super) async fn accept(io: &mut Stream, identity: &Identity) -> Result<Session, Broken> {
    let theirs = match Hello::read(io, identity.oldest_protocol).await {
        Ok(theirs) => theirs,
        Err(broken @ Broken::Refused(Refusal::Version | Refusal::Tls, _)) => {
            return Err(refuse(io, |status| head(PROTOCOL, status), broken).await);
        }
        Err(broken) => return Err(broken),
    };
    // An older node understands its own version only.
    let own = Hello::new(identity, theirs.protocol, false)?;
    let head = |status| head(own.protocol, status);
    if identity.tls.is_some() && !io.is_private() {
        let detail = "this node uses TLS, but the peer does not";
        let broken = Broken::Refused(Refusal::Tls, detail.into());
        return Err(refuse(io, head, broken).await);
    }
    if let Err(broken) = judge(&own, &theirs, None) {
        // A node that asks all addresses of --join reaches itself as well, which is nothing to report.
        let is_own_question = theirs.has(INTRODUCTION) && theirs.address == own.address;
        let refused = refuse(io, head, broken).await;
        return Err(match refused.is_itself() && is_own_question {
            true => Broken::closed(),
            false => refused,
        });
    }
    io.write_all(&own.bytes).await?;
    io.flush().await?;
    let proof = read_proof(io, own.has(SECRET)).await?;
    let transcripts = identity.keys().into_iter().map(|key| Transcript {
        key,
        dialler: &theirs,
        acceptor: &own,
    });
    let proved = |transcript: &Transcript<'_>| transcript.holds(DIALLER_PROVES, &proof);
    let Some(transcript) = transcripts.into_iter().find(proved) else {
        let broken = Broken::refused(Refusal::Proof);
        return Err(refuse(io, |status| vec![status], broken).await);
    };
    io.write_all(&transcript.proof(ACCEPTOR_PROVES)).await?;
    io.flush().await?;
    Ok(Session {
        node: theirs.node,
        protocol: theirs.protocol,
        sends: transcript.seal(ACCEPTOR_SEALS),
        hears: transcript.seal(DIALLER_SEALS),
        introduction: theirs.has(INTRODUCTION),
        needs_admission: own.has(LINEAGE) && theirs.has(LINEAGE),
        address: theirs.address,
    })
}
