//! Inbound connections, on which this node receives from its peers.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use trilith_cluster::ring::mux::Packet;

use super::address::{has_specific_host, port_of};
use super::frame::{FrameKind, FrameReader, FrameWriter};
use super::handshake::{self, Session};
use super::packets::Assembler;
use super::peer::Peer;
use super::pubsub::Incoming;
use super::rejection::{LinkError, Rejection};
use super::shared::Shared;
use super::unauthenticated::{HandshakeSlot, HandshakeSlots};
use crate::server::net::stream::Stream;
use crate::server::process::log_limit::LogThrottle;
use crate::server::process::task::boxed;

/// The delay after `accept` fails, for example for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The callback for a batch of received packets. The peer's next batch waits until the returned future completes.
pub(super) type DeliverFn = Arc<dyn Fn(Vec<Packet>) -> DeliverFuture + Send + Sync>;
pub(super) type DeliverFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The accept loop. Aborting it closes all inbound connections.
pub(super) async fn listen(shared: Arc<Shared>, listener: TcpListener, deliver: DeliverFn) {
    let slots = HandshakeSlots::new(shared.limits.max_unauthenticated);
    let mut connections = JoinSet::new();
    let mut failures = LogThrottle::default();
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                if failures.is_due(Instant::now()) {
                    tracing::warn!(%error, "cannot accept cluster bus connection");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        let slot = slots.acquire();
        let task = serve(shared.clone(), stream, from, slot, deliver.clone());
        connections.spawn(boxed(task));
    }
}

async fn serve(
    shared: Arc<Shared>,
    stream: TcpStream,
    from: SocketAddr,
    mut slot: HandshakeSlot,
    deliver: DeliverFn,
) {
    let result = tokio::select! {
        result = authenticate(&shared, stream, from) => result,
        () = slot.evicted() => Err(LinkError::rejected(Rejection::TooManyPeers)),
    };
    drop(slot);
    let error = match result {
        Ok((stream, session)) if session.is_probe => {
            return serve_probe(&shared, stream, session).await;
        }
        Ok((stream, session)) => {
            let Some((peer, superseded)) =
                shared.register_peer(session.node, |peer| peer.register_inbound(&session.address))
            else {
                let error = LinkError::rejected(Rejection::TooManyPeers);
                return shared.rejections.record(&from, &error);
            };
            peer.protocol.fetch_max(session.protocol, Relaxed);
            tracing::info!(node = %format_args!("{:016x}", peer.node), %from, "peer connected");
            tokio::select! {
                Err(error) = receive_loop(&shared, &peer, stream, session, &deliver) => error,
                // The peer has opened a newer connection, or the bus is closing.
                _replaced = superseded => return,
            }
        }
        Err(error) => error,
    };
    shared.rejections.record(&from, &error);
    tracing::debug!(%from, "incoming cluster bus connection closed: {error}");
}

/// Replies to a probe with the members' addresses.
async fn serve_probe(shared: &Shared, stream: Stream, session: Session) {
    if let Some(peer) = shared.peer(session.node).filter(|peer| peer.is_member()) {
        peer.set_announced_address(&session.address);
    }
    let timeout = shared.limits.handshake_timeout;
    let mut writer = FrameWriter::new(stream, session.send_integrity, timeout);
    let gossip = shared.encode_gossip();
    if let Err(error) = writer.send(FrameKind::Heartbeat, &gossip).await {
        tracing::debug!("cannot send member addresses to peer: {error}");
    }
}

async fn authenticate(
    shared: &Shared,
    stream: TcpStream,
    from: SocketAddr,
) -> Result<(Stream, Session), LinkError> {
    let local = stream.local_addr().ok();
    let identity = &shared.identity_at(local);
    let attempt = async {
        stream.set_nodelay(true)?;
        let mut stream = match &identity.tls {
            Some(tls) => tls.accept(stream).await?,
            None => Stream::Tcp(stream),
        };
        let mut session = handshake::accept(&mut stream, identity).await?;
        if let Some(port) =
            port_of(&session.address).filter(|_| !has_specific_host(&session.address))
        {
            // The peer does not know its own host, so use the connection's source address.
            session.address = SocketAddr::new(from.ip().to_canonical(), port).to_string();
        }
        shared.admit(&mut stream, &session).await?;
        shared.detect_address(local);
        Ok((stream, session))
    };
    match tokio::time::timeout(shared.limits.handshake_timeout, attempt).await {
        Ok(result) => result,
        Err(_elapsed) => Err(LinkError::rejected(Rejection::Timeout)),
    }
}

/// Receives frames from a peer and delivers their contents, until the connection ends.
async fn receive_loop(
    shared: &Shared,
    peer: &Peer,
    stream: Stream,
    session: Session,
    deliver: &DeliverFn,
) -> Result<Infallible, LinkError> {
    let timeout = shared.limits.read_timeout;
    let (read, write) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read, session.receive_integrity, timeout);
    let mut writer = FrameWriter::new(write, session.send_integrity, timeout);
    let mut assembler = Assembler::default();
    let mut messages = Incoming::new(&peer.cursor, &shared.message_handler);
    let mut packets = Vec::new();
    let count_bytes = |bytes| {
        peer.received_bytes.fetch_add(bytes as u64, Relaxed);
    };
    loop {
        let frame = match reader.try_next()? {
            Some(frame) => frame,
            None => {
                if let Some(ack) = messages.take_ack() {
                    writer.send(FrameKind::Ack, &ack).await?;
                }
                if !packets.is_empty() {
                    deliver(std::mem::take(&mut packets)).await;
                }
                reader.next(count_bytes).await?
            }
        };
        shared.check_protocol(session.protocol)?;
        match frame.kind {
            FrameKind::Heartbeat => {
                shared.receive_gossip(peer.node, &frame.payload);
                let gossip = shared.encode_gossip();
                writer.send(FrameKind::Heartbeat, &gossip).await?;
            }
            FrameKind::Message | FrameKind::MessagePart | FrameKind::Resume | FrameKind::Ack => {
                messages.receive(frame)?
            }
            FrameKind::Admission => return Err(LinkError::rejected(Rejection::InvalidPacket)),
            FrameKind::PacketPart | FrameKind::Packet => match assembler.push(frame)? {
                None => {}
                Some(packet) if packet.from == peer.node && packet.to == shared.identity.node => {
                    packets.push(packet);
                }
                Some(packet) => {
                    let Packet { from, to, .. } = packet;
                    let detail = format!("unexpected sender {from} or recipient {to}");
                    return Err(LinkError::Rejected(Rejection::InvalidPacket, detail));
                }
            },
        }
    }
}
