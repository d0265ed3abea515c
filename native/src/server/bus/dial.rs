//! The outbound connection on which this node sends to a peer. It reconnects whenever it is lost.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use trilith_store::random::Random;

use super::address::bus_address;
use super::frame::{FrameEncoder, FrameKind, FrameReader};
use super::handshake::{self, DialRequest, Identity, Session};
use super::packets::parts;
use super::peer::{LinkState, Peer};
use super::pubsub::MIN_ACK_PROTOCOL;
use super::rejection::{LinkError, Rejection};
use super::shared::Shared;
use crate::server::net::stream::Stream;

/// Frames are buffered up to about this size for one write.
const WRITE_BYTES: usize = 256 << 10;

/// Connects to a node and performs the handshake, falling back to older protocol versions until one is accepted.
pub(super) async fn connect(
    shared: &Shared,
    address: &str,
    request: DialRequest,
) -> Result<(Stream, Session), LinkError> {
    let mut protocol = shared.identity.protocol;
    loop {
        match connect_with_version(protocol, shared, address, request).await {
            Err(LinkError::RejectedByPeer(Some(Rejection::Version)))
                if protocol > shared.oldest_protocol.load(Relaxed) =>
            {
                protocol -= 1
            }
            connected => return connected,
        }
    }
}

async fn connect_with_version(
    protocol: u16,
    shared: &Shared,
    address: &str,
    request: DialRequest,
) -> Result<(Stream, Session), LinkError> {
    let attempt = async {
        let stream = connect_tcp(shared, address).await?;
        let local = stream.local_addr().ok();
        let identity = Identity {
            protocol,
            ..shared.identity_at(local)
        };
        let mut stream = match &shared.identity.tls {
            Some(tls) => tls.dial(stream).await?,
            None => Stream::Tcp(stream),
        };
        let session = handshake::dial(&mut stream, &identity, request).await?;
        shared.admit(&mut stream, &session).await?;
        shared.detect_address(local);
        Ok((stream, session))
    };
    match tokio::time::timeout(shared.limits.handshake_timeout, attempt).await {
        Ok(connected) => connected,
        Err(_elapsed) => Err(LinkError::Lost(io::ErrorKind::TimedOut.into())),
    }
}

async fn connect_tcp(shared: &Shared, address: &str) -> Result<TcpStream, LinkError> {
    let address = bus_address(address).map_err(io::Error::other)?;
    let mut resolved: Vec<_> = tokio::net::lookup_host(address).await?.collect();
    if shared.identity.is_unauthenticated() {
        resolved.retain(|address| address.ip().to_canonical().is_loopback());
        if resolved.is_empty() {
            let detail =
                "without a secret or a certificate, a node connects only to loopback addresses";
            return Err(LinkError::Rejected(Rejection::MissingSecret, detail.into()));
        }
    }
    let stream = TcpStream::connect(&resolved[..]).await?;
    // The bus batches its writes itself.
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Maintains a connection to `peer` and sends its queue, until the peer is no longer needed.
pub(super) async fn run(shared: Arc<Shared>, peer: Arc<Peer>) {
    let mut rng = Random::new(shared.identity.node.0 ^ peer.node.0.rotate_left(32) ^ entropy());
    let mut backoff = shared.limits.min_backoff;
    let mut attempts = 0;
    let mut has_warned = false;
    loop {
        let addresses = peer.addresses();
        let Some(address) = addresses.get(attempts % addresses.len().max(1)) else {
            break;
        };
        attempts += 1;
        let started = Instant::now();
        peer.set_state(LinkState::Connecting);
        match connect_and_send(&shared, &peer, address).await {
            Ok(StopReason::Idle) => break,
            Ok(StopReason::AddressChanged) => {
                // Restart from the preferred address.
                attempts = 0;
                continue;
            }
            Err(error) => {
                peer.is_disconnected.store(true, Relaxed);
                let was_connected = peer.state() == LinkState::Connected;
                let is_repeat = has_warned && !was_connected;
                log_failure(&shared, &peer, address, &error, is_repeat);
                has_warned |= !matches!(error, LinkError::AdmissionPending);
                if was_connected {
                    // Retry the address that has just worked.
                    attempts -= 1;
                    if started.elapsed() > shared.limits.max_backoff {
                        backoff = shared.limits.min_backoff;
                    }
                }
            }
        }
        if !peer.is_member() && peer.queue.bytes() == 0 {
            break;
        }
        peer.set_state(LinkState::Waiting);
        let max_delay_ms = backoff.as_millis() as u64;
        let delay_ms = max_delay_ms / 2 + rng.below(max_delay_ms / 2 + 1);
        tokio::select! {
            () = tokio::time::sleep(std::time::Duration::from_millis(delay_ms)) => {}
            () = peer.retry_now.notified() => {}
            () = peer.address_changed.notified() => attempts = 0,
        }
        backoff = (backoff * 2).min(shared.limits.max_backoff);
        peer.drop_stale();
    }
    peer.set_state(LinkState::Idle);
}

/// A random value for backoff jitter and for distinguishing processes. Not for cryptographic use.
pub(super) fn entropy() -> u64 {
    getrandom::u64().unwrap_or(0)
}

fn log_failure(shared: &Shared, peer: &Peer, address: &str, error: &LinkError, is_repeat: bool) {
    let node = format_args!("{:016x}", peer.node);
    if shared.own_address.address().as_deref() == Some(address) {
        return tracing::debug!(%node, address, "this node now has the peer's address");
    }
    let source = format_args!("{node} at {address}");
    shared.rejections.record(&source, error);
    if is_repeat || matches!(error, LinkError::Rejected(..) | LinkError::AdmissionPending) {
        tracing::debug!(%node, address, "peer unreachable: {error}");
    } else {
        tracing::warn!(%node, address, "peer unreachable: {error}");
    }
}

/// The reason why a connection attempt ended without an error.
enum StopReason {
    /// There is nothing to send.
    Idle,
    /// The peer's address may have changed.
    AddressChanged,
}

/// Connects once and sends until the connection is lost, or the peer is no longer needed.
async fn connect_and_send(
    shared: &Shared,
    peer: &Peer,
    address: &str,
) -> Result<StopReason, LinkError> {
    // If this node has taken over the peer's address, it would connect to itself and log a rejection.
    if shared.own_address.address().as_deref() == Some(address) {
        return Err(LinkError::Lost(io::ErrorKind::AddrInUse.into()));
    }
    let request = DialRequest {
        node: Some(peer.node),
        is_probe: false,
    };
    // Abandon the attempt if the address changes, because connecting to an obsolete one may take seconds to fail.
    let (stream, session) = tokio::select! {
        connected = connect(shared, address, request) => connected?,
        () = peer.address_changed.notified() => return Ok(StopReason::AddressChanged),
    };
    peer.protocol.fetch_max(session.protocol, Relaxed);
    peer.set_state(LinkState::Connected);
    peer.is_disconnected.store(false, Relaxed);
    tracing::info!(node = %format_args!("{:016x}", peer.node), address, "connected to peer");
    peer.drop_stale();
    peer.pubsub_queue.rewind();
    let (read, write) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read, session.receive_integrity, shared.limits.read_timeout);
    let mut sender = Sender {
        io: write,
        encoder: FrameEncoder::new(session.send_integrity),
        buffer: Vec::new(),
        gossip_version: 0,
        protocol: session.protocol,
        peer,
    };
    tokio::select! {
        sent = sender.run(shared) => sent.map(|()| StopReason::Idle),
        error = receive_responses(shared, peer, &mut reader) => Err(error),
    }
}

/// Receives heartbeat responses and Pub/Sub acknowledgements, the only frames that the acceptor may send.
async fn receive_responses(
    shared: &Shared,
    peer: &Peer,
    reader: &mut FrameReader<impl tokio::io::AsyncRead + Unpin>,
) -> LinkError {
    loop {
        match reader.next(|_bytes| ()).await {
            Ok(frame) if frame.kind == FrameKind::Heartbeat => {
                shared.receive_gossip(peer.node, &frame.payload);
            }
            Ok(frame) if frame.kind == FrameKind::Ack => {
                if let Err(error) = peer.pubsub_queue.acknowledge(&frame.payload) {
                    return error;
                }
            }
            Ok(_) => {
                let detail = "unexpected frame from the accepting side";
                return LinkError::Rejected(Rejection::InvalidPacket, detail.into());
            }
            Err(error) => return error,
        }
    }
}

/// Writes a peer's queued packets and Pub/Sub messages to its connection.
struct Sender<'a, W> {
    io: W,
    encoder: FrameEncoder,
    buffer: Vec<u8>,
    /// The version of the gossip that was sent last.
    gossip_version: u64,
    protocol: u16,
    peer: &'a Peer,
}

impl<W: AsyncWrite + Unpin> Sender<'_, W> {
    async fn run(&mut self, shared: &Shared) -> Result<(), LinkError> {
        let limits = &shared.limits;
        let mut last_packet = Instant::now();
        let mut last_heartbeat = Instant::now();
        loop {
            let batch = self.peer.queue.take(WRITE_BYTES);
            let published = match self.protocol {
                MIN_ACK_PROTOCOL.. => self.peer.pubsub_queue.take(),
                _ => self.peer.pubsub_queue.take_unacknowledged(),
            };
            shared.check_protocol(self.protocol)?;
            let is_idle = batch.is_empty() && published.is_empty();
            for packet in batch {
                for (kind, part) in parts(&packet) {
                    self.encoder.encode(&mut self.buffer, kind, part);
                    if self.buffer.len() >= WRITE_BYTES {
                        self.append_heartbeat(shared, &mut last_heartbeat);
                        self.write().await?;
                    }
                }
            }
            for (kind, payload) in published {
                self.encoder.encode(&mut self.buffer, kind, &payload);
            }
            if !is_idle {
                last_packet = Instant::now();
            }
            self.append_heartbeat(shared, &mut last_heartbeat);
            self.write().await?;
            if is_idle {
                if !self.peer.is_member() && last_packet.elapsed() > limits.idle_timeout {
                    return Ok(());
                }
                let elapsed = last_heartbeat.elapsed();
                let until_heartbeat = limits.heartbeat_interval.saturating_sub(elapsed);
                tokio::select! {
                    () = self.peer.queue.wait_for_push() => {}
                    () = self.peer.pubsub_queue.wait_for_data() => {}
                    () = tokio::time::sleep(until_heartbeat) => {}
                }
            }
        }
    }

    /// Appends a heartbeat if one is due or the gossip has changed. Its response shows that the peer is alive.
    fn append_heartbeat(&mut self, shared: &Shared, last: &mut Instant) {
        let version = shared.gossip_version.load(Relaxed);
        if last.elapsed() >= shared.limits.heartbeat_interval || version != self.gossip_version {
            *last = Instant::now();
            self.gossip_version = version;
            let gossip = shared.encode_gossip();
            self.encoder
                .encode(&mut self.buffer, FrameKind::Heartbeat, &gossip);
        }
    }

    async fn write(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.io.write_all(&self.buffer).await?;
        // TLS buffers any data that the socket does not accept immediately.
        self.io.flush().await?;
        let sent = self.buffer.len() as u64;
        self.peer.sent_bytes.fetch_add(sent, Relaxed);
        self.buffer.clear();
        self.buffer.shrink_to(2 * WRITE_BYTES);
        Ok(())
    }
}
