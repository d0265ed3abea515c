//! Connections that other nodes make, to be read from.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use trilith::ring::mux::Packet;

use super::address::{names_host, port_of};
use super::frame::{FrameReader, Kind, Sealer};
use super::handshake::{self, Session};
use super::packets::Gather;
use super::peer::Peer;
use super::published::Incoming;
use super::refusal::{Broken, Refusal};
use super::shared::Shared;
use super::strangers::{Stranger, Strangers};
use crate::log_limit::LogLimit;
use crate::stream::Stream;
use crate::task::boxed;

/// How long a bus that cannot accept (no descriptors are left) waits before it tries again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What is done with packets that have come at once. The next ones of the same node wait for it.
pub(super) type Deliver = Arc<dyn Fn(Vec<Packet>) -> Delivered + Send + Sync>;
pub(super) type Delivered = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Takes connections, for ever. They end with it.
pub(super) async fn listen(shared: Arc<Shared>, listener: TcpListener, deliver: Deliver) {
    let strangers = Strangers::new(shared.limits.unauthenticated);
    let mut connections = JoinSet::new();
    let mut failures = LogLimit::default();
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                if failures.is_due(Instant::now()) {
                    tracing::warn!(%error, "cannot accept cluster bus connection");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        let stranger = strangers.admit();
        let serving = serve(
            Arc::clone(&shared),
            stream,
            from,
            stranger,
            Arc::clone(&deliver),
        );
        connections.spawn(boxed(serving));
    }
}

async fn serve(
    shared: Arc<Shared>,
    stream: TcpStream,
    from: SocketAddr,
    mut stranger: Stranger,
    deliver: Deliver,
) {
    let met = tokio::select! {
        met = meet(&shared, stream, from) => met,
        () = stranger.crowded_out() => Err(Broken::refused(Refusal::Crowded)),
    };
    drop(stranger);
    let broken = match met {
        Ok((stream, session)) if session.introduction => {
            return introduce(&shared, stream, session).await;
        }
        Ok((stream, session)) => {
            let Some((peer, ended)) =
                shared.acquaint(session.node, |peer| peer.begin_hearing(&session.address))
            else {
                let broken = Broken::refused(Refusal::Crowded);
                return shared.refusals.note(&from, &broken);
            };
            peer.protocol.fetch_max(session.protocol, Relaxed);
            tracing::info!(node = %format_args!("{:016x}", peer.node), %from, "peer connected");
            tokio::select! {
                Err(broken) = hear(&shared, &peer, stream, session, &deliver) => broken,
                // It has made another connection, or the bus is closing.
                _replaced = ended => return,
            }
        }
        Err(broken) => broken,
    };
    shared.refusals.note(&from, &broken);
    tracing::debug!(%from, "incoming cluster bus connection closed: {broken}");
}

/// Tells a node that only asks for an introduction where the members are.
async fn introduce(shared: &Shared, mut stream: Stream, session: Session) {
    if let Some(peer) = shared.peer(session.node).filter(|peer| peer.is_member()) {
        peer.set_told(&session.address);
    }
    let mut sealer = Sealer::new(session.sends);
    let limit = shared.limits.handshake;
    let told = answer(&mut stream, &mut sealer, Kind::Alive, &shared.news(), limit).await;
    if let Err(broken) = told {
        tracing::debug!("cannot send member addresses to peer: {broken}");
    }
}

async fn meet(
    shared: &Shared,
    stream: TcpStream,
    from: SocketAddr,
) -> Result<(Stream, Session), Broken> {
    let local = stream.local_addr().ok();
    let identity = &shared.identity_at(local);
    let met = async {
        stream.set_nodelay(true)?;
        let mut stream = match &identity.tls {
            Some(tls) => tls.accept(stream).await?,
            None => Stream::Plain(stream),
        };
        let mut session = handshake::accept(&mut stream, identity).await?;
        if let Some(port) = port_of(&session.address).filter(|_| !names_host(&session.address)) {
            // It does not know its address, and has just shown it.
            session.address = SocketAddr::new(from.ip().to_canonical(), port).to_string();
        }
        shared.admit(&mut stream, &session).await?;
        shared.learn_address(local);
        Ok((stream, session))
    };
    match tokio::time::timeout(shared.limits.handshake, met).await {
        Ok(met) => met,
        Err(_late) => Err(Broken::refused(Refusal::Silent)),
    }
}

/// Delivers what a node says, until the connection ends.
async fn hear(
    shared: &Shared,
    peer: &Peer,
    stream: Stream,
    session: Session,
    deliver: &Deliver,
) -> Result<Infallible, Broken> {
    let silence = shared.limits.silence;
    let (read, mut write) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read, session.hears, silence);
    let mut sealer = Sealer::new(session.sends);
    let mut gather = Gather::default();
    let mut messages = Incoming::new(&peer.expected, &shared.listener);
    let mut arrived = Vec::new();
    let received = |bytes| {
        peer.received_bytes.fetch_add(bytes as u64, Relaxed);
    };
    loop {
        let frame = match reader.next_now()? {
            Some(frame) => frame,
            None => {
                if let Some(ack) = messages.take_ack() {
                    answer(&mut write, &mut sealer, Kind::Ack, &ack, silence).await?;
                }
                if !arrived.is_empty() {
                    deliver(std::mem::take(&mut arrived)).await;
                }
                reader.next(received).await?
            }
        };
        shared.check_protocol(session.protocol)?;
        match frame.kind {
            Kind::Alive => {
                shared.hear_news(peer.node, &frame.payload);
                answer(
                    &mut write,
                    &mut sealer,
                    Kind::Alive,
                    &shared.news(),
                    silence,
                )
                .await?;
            }
            Kind::Message | Kind::MessagePart | Kind::Resume | Kind::Ack => {
                messages.receive(frame)?
            }
            Kind::Admission => return Err(Broken::refused(Refusal::Packet)),
            Kind::Part | Kind::Last => match gather.take(frame)? {
                None => {}
                Some(packet) if packet.from == peer.node && packet.to == shared.identity.node => {
                    arrived.push(packet);
                }
                Some(packet) => {
                    let detail = format!(
                        "unexpected sender {} or recipient {}",
                        packet.from, packet.to
                    );
                    return Err(Broken::Refused(Refusal::Packet, detail));
                }
            },
        }
    }
}

/// Sends a frame back to the node that has connected.
async fn answer(
    write: &mut (impl AsyncWrite + Unpin),
    sealer: &mut Sealer,
    kind: Kind,
    payload: &[u8],
    silence: Duration,
) -> Result<(), Broken> {
    let mut answer = Vec::new();
    sealer.put(&mut answer, kind, payload);
    let answered = async {
        write.write_all(&answer).await?;
        write.flush().await
    };
    match tokio::time::timeout(silence, answered).await {
        Ok(answered) => Ok(answered?),
        Err(_late) => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
    }
}
