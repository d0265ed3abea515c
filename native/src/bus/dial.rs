//! The connection that this node makes to another, to send to it. It is made again whenever it is lost.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use trilith::random::Random;

use super::address::bus_address;
use super::frame::{FrameReader, Kind, Sealer};
use super::handshake::{self, Identity, Session, Wanted};
use super::packets::parts;
use super::peer::{LinkState, Peer};
use super::published::ACKNOWLEDGED_SINCE;
use super::refusal::{Broken, Refusal};
use super::shared::Shared;
use crate::stream::Stream;

/// Bytes that are gathered for one write.
const WRITE_BYTES: usize = 256 << 10;

/// Connects to a node and exchanges identities with it, in the newest version of the protocol that it takes.
pub(super) async fn connect(
    shared: &Shared,
    address: &str,
    wanted: Wanted,
) -> Result<(Stream, Session), Broken> {
    let mut protocol = shared.identity.protocol;
    loop {
        match connect_in(protocol, shared, address, wanted).await {
            Err(Broken::RefusedBy(Some(Refusal::Version)))
                if protocol > shared.oldest_protocol.load(Relaxed) =>
            {
                protocol -= 1
            }
            connected => return connected,
        }
    }
}

async fn connect_in(
    protocol: u16,
    shared: &Shared,
    address: &str,
    wanted: Wanted,
) -> Result<(Stream, Session), Broken> {
    let attempt = async {
        let stream = open(shared, address).await?;
        let local = stream.local_addr().ok();
        let identity = Identity {
            protocol,
            ..shared.identity_at(local)
        };
        let mut stream = match &shared.identity.tls {
            Some(tls) => tls.dial(stream).await?,
            None => Stream::Plain(stream),
        };
        let session = handshake::dial(&mut stream, &identity, wanted).await?;
        shared.admit(&mut stream, &session).await?;
        shared.learn_address(local);
        Ok((stream, session))
    };
    match tokio::time::timeout(shared.limits.handshake, attempt).await {
        Ok(connected) => connected,
        Err(_late) => Err(Broken::Lost(io::ErrorKind::TimedOut.into())),
    }
}

async fn open(shared: &Shared, address: &str) -> Result<TcpStream, Broken> {
    let address = bus_address(address).map_err(io::Error::other)?;
    let mut found: Vec<_> = tokio::net::lookup_host(address).await?.collect();
    if shared.identity.is_open() {
        found.retain(|address| address.ip().to_canonical().is_loopback());
        if found.is_empty() {
            let detail =
                "without a secret or a certificate, a node connects only to loopback addresses";
            return Err(Broken::Refused(Refusal::Secret, detail.into()));
        }
    }
    let stream = TcpStream::connect(&found[..]).await?;
    // The bus batches its writes itself.
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Keeps a connection to `peer` and sends what is queued for it, until the peer is no longer needed.
pub(super) async fn keep(shared: Arc<Shared>, peer: Arc<Peer>) {
    let mut random = Random::new(shared.identity.node.0 ^ peer.node.0.rotate_left(32) ^ entropy());
    let mut backoff = shared.limits.backoff_least;
    let mut attempts = 0;
    let mut is_quiet = false;
    loop {
        let addresses = peer.addresses();
        let Some(address) = addresses.get(attempts % addresses.len().max(1)) else {
            break;
        };
        attempts += 1;
        let began = Instant::now();
        peer.set_state(LinkState::Connecting);
        match attempt(&shared, &peer, address).await {
            Ok(Ended::Idle) => break,
            Ok(Ended::Moved) => {
                // The best address first.
                attempts = 0;
                continue;
            }
            Err(broken) => {
                peer.is_cut.store(true, Relaxed);
                let was_connected = peer.state() == LinkState::Connected;
                report(&shared, &peer, address, &broken, is_quiet && !was_connected);
                is_quiet |= !matches!(broken, Broken::Undecided);
                if was_connected {
                    // The same address has worked.
                    attempts -= 1;
                    if began.elapsed() > shared.limits.backoff_most {
                        backoff = shared.limits.backoff_least;
                    }
                }
            }
        }
        if !peer.is_member() && peer.queue.bytes() == 0 {
            break;
        }
        peer.set_state(LinkState::Waiting);
        let most_ms = backoff.as_millis() as u64;
        let pause_ms = most_ms / 2 + random.below(most_ms / 2 + 1);
        tokio::select! {
            () = tokio::time::sleep(std::time::Duration::from_millis(pause_ms)) => {}
            () = peer.nudge.notified() => {}
            () = peer.moved.notified() => attempts = 0,
        }
        backoff = (backoff * 2).min(shared.limits.backoff_most);
        peer.drop_stale();
    }
    peer.set_state(LinkState::Idle);
}

/// Enough that two nodes do not try in step, and that two processes differ; nothing is kept secret by it.
pub(super) fn entropy() -> u64 {
    let mut bytes = [0; 8];
    match getrandom::fill(&mut bytes) {
        Ok(()) => u64::from_le_bytes(bytes),
        Err(_) => 0,
    }
}

fn report(shared: &Shared, peer: &Peer, address: &str, broken: &Broken, is_quiet: bool) {
    let node = format_args!("{:016x}", peer.node);
    if shared.own.address().as_deref() == Some(address) {
        return tracing::debug!(%node, address, "this node now has the peer's address");
    }
    shared
        .refusals
        .note(&format_args!("{node} at {address}"), broken);
    if is_quiet || matches!(broken, Broken::Refused(..) | Broken::Undecided) {
        tracing::debug!(%node, address, "peer unreachable: {broken}");
    } else {
        tracing::warn!(%node, address, "peer unreachable: {broken}");
    }
}

/// Why nothing more is sent to an address, where nothing has failed.
enum Ended {
    /// There is nothing to send.
    Idle,
    /// The node may be somewhere else.
    Moved,
}

/// Connects once and sends until the connection is lost, or the peer is no longer needed.
async fn attempt(shared: &Shared, peer: &Peer, address: &str) -> Result<Ended, Broken> {
    // A node that replaces the peer at its address would only reach itself, and log that as a rejection.
    if shared.own.address().as_deref() == Some(address) {
        return Err(Broken::Lost(io::ErrorKind::AddrInUse.into()));
    }
    let wanted = Wanted {
        node: Some(peer.node),
        introduction: false,
    };
    // An address that is no longer in use may take seconds to fail.
    let (stream, session) = tokio::select! {
        connected = connect(shared, address, wanted) => connected?,
        () = peer.moved.notified() => return Ok(Ended::Moved),
    };
    peer.protocol.fetch_max(session.protocol, Relaxed);
    peer.set_state(LinkState::Connected);
    peer.is_cut.store(false, Relaxed);
    tracing::info!(
        node = %format_args!("{:016x}", peer.node),
        address,
        "connected to peer"
    );
    peer.drop_stale();
    peer.published.rewind();
    let (read, write) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read, session.hears, shared.limits.silence);
    let mut sender = Sender {
        io: write,
        sealer: Sealer::new(session.sends),
        buffer: Vec::new(),
        told: 0,
        protocol: session.protocol,
        peer,
    };
    tokio::select! {
        sent = sender.run(shared) => sent.map(|()| Ended::Idle),
        broken = hear_life(shared, peer, &mut reader) => Err(broken),
    }
}

/// Hears the other side answer signs of life and acknowledge messages. It has nothing else to say here.
async fn hear_life(
    shared: &Shared,
    peer: &Peer,
    reader: &mut FrameReader<impl tokio::io::AsyncRead + Unpin>,
) -> Broken {
    loop {
        match reader.next(|_bytes| ()).await {
            Ok(frame) if frame.kind == Kind::Alive => {
                shared.hear_news(peer.node, &frame.payload);
            }
            Ok(frame) if frame.kind == Kind::Ack => {
                if let Err(broken) = peer.published.acknowledge(&frame.payload) {
                    return broken;
                }
            }
            Ok(_) => {
                let detail = "unexpected frame from the accepting side";
                return Broken::Refused(Refusal::Packet, detail.into());
            }
            Err(broken) => return broken,
        }
    }
}

/// Writes what is queued.
struct Sender<'a, W> {
    io: W,
    sealer: Sealer,
    buffer: Vec<u8>,
    /// The version of the news that were sent last.
    told: u64,
    protocol: u16,
    peer: &'a Peer,
}

impl<W: AsyncWrite + Unpin> Sender<'_, W> {
    async fn run(&mut self, shared: &Shared) -> Result<(), Broken> {
        let limits = &shared.limits;
        let mut last_packet = Instant::now();
        let mut last_alive = Instant::now();
        loop {
            let batch = self.peer.queue.take(WRITE_BYTES);
            let published = match self.protocol {
                ACKNOWLEDGED_SINCE.. => self.peer.published.take(),
                _ => self.peer.published.take_unacknowledged(),
            };
            shared.check_protocol(self.protocol)?;
            let is_idle = batch.is_empty() && published.is_empty();
            for packet in batch {
                for (kind, part) in parts(&packet) {
                    self.sealer.put(&mut self.buffer, kind, part);
                    if self.buffer.len() >= WRITE_BYTES {
                        self.add_life(shared, &mut last_alive);
                        self.write().await?;
                    }
                }
            }
            for (kind, payload) in published {
                self.sealer.put(&mut self.buffer, kind, &payload);
            }
            if !is_idle {
                last_packet = Instant::now();
            }
            self.add_life(shared, &mut last_alive);
            self.write().await?;
            if is_idle {
                if !self.peer.is_member() && last_packet.elapsed() > limits.idle {
                    return Ok(());
                }
                let rest = limits.alive.saturating_sub(last_alive.elapsed());
                tokio::select! {
                    () = self.peer.queue.filled() => {}
                    () = self.peer.published.sendable() => {}
                    () = tokio::time::sleep(rest) => {}
                }
            }
        }
    }

    /// Adds a sign of life, if it is time for one or there are news. The answer to it shows that the other side lives.
    fn add_life(&mut self, shared: &Shared, last: &mut Instant) {
        let version = shared.news_version.load(Relaxed);
        if last.elapsed() >= shared.limits.alive || version != self.told {
            *last = Instant::now();
            self.told = version;
            self.sealer
                .put(&mut self.buffer, Kind::Alive, &shared.news());
        }
    }

    async fn write(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.io.write_all(&self.buffer).await?;
        // TLS keeps back what the connection does not take at once.
        self.io.flush().await?;
        let sent = self.buffer.len() as u64;
        self.peer.sent_bytes.fetch_add(sent, Relaxed);
        self.buffer.clear();
        self.buffer.shrink_to(2 * WRITE_BYTES);
        Ok(())
    }
}
