//! Where clients are taken: ports, plain and private, and a socket of this machine. Pages come from the HTTP port.

use std::io;
#[cfg(unix)]
use std::os::fd::AsRawFd;
#[cfg(unix)]
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::upgrade::OnUpgrade;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
#[cfg(unix)]
use tokio::net::{UnixListener, UnixStream};
use trilith_frontend::Connection;
use trilith_frontend::live_settings::Setting;
use trilith_session::clients::{ClientEntry, Origin};

use super::Member;
use super::descriptors;
use super::shared::Shared;
use super::tls::ClientTls;
use crate::stream::{Stream, WebSocket};
use crate::task::boxed;

/// How long a server that cannot accept (no descriptors are left) waits before it tries again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// One place where clients are taken.
pub enum Entrance {
    /// Over TCP.
    Plain(TcpListener),
    /// Over TCP, within TLS.
    Private(TcpListener, Arc<ClientTls>),
    /// By a socket of this machine.
    #[cfg(unix)]
    Local(UnixListener, PathBuf),
}

/// A client that has come, before anything is known of it.
pub enum Arrival {
    /// Over TCP.
    Plain(TcpStream),
    /// Over TCP, to speak TLS.
    Private(TcpStream, Arc<ClientTls>),
    /// By a socket of this machine.
    #[cfg(unix)]
    Local(UnixStream),
    /// From a page, whose connection is about to change from HTTP to WebSocket.
    Page(OnUpgrade),
}

impl Entrance {
    async fn next(&self) -> io::Result<(Arrival, Origin)> {
        match self {
            Self::Plain(listener) => {
                let (stream, from) = listener.accept().await?;
                let to = stream.local_addr()?;
                Ok((
                    Arrival::Plain(stream),
                    Origin::Network {
                        peer: from,
                        local: to,
                    },
                ))
            }
            Self::Private(listener, tls) => {
                let (stream, from) = listener.accept().await?;
                let to = stream.local_addr()?;
                let arrival = Arrival::Private(stream, Arc::clone(tls));
                Ok((
                    arrival,
                    Origin::Network {
                        peer: from,
                        local: to,
                    },
                ))
            }
            #[cfg(unix)]
            Self::Local(listener, path) => {
                let (stream, _) = listener.accept().await?;
                Ok((Arrival::Local(stream), Origin::Local(path.clone())))
            }
        }
    }
}

impl Arrival {
    /// Tells a client why it is not served. It is closed either way.
    async fn reject(self, why: &str) {
        let why = why.as_bytes();
        let _told = match self {
            Self::Plain(mut stream) => stream.write_all(why).await,
            #[cfg(unix)]
            Self::Local(mut stream) => stream.write_all(why).await,
            // It would not understand a word before the handshake.
            Self::Private(..) => Ok(()),
            Self::Page(upgrade) => match WebSocket::open(upgrade).await {
                // Without a flush it would stay here.
                Ok(mut stream) => stream.write_all(why).await.and(stream.flush().await),
                Err(error) => Err(error),
            },
        };
    }

    /// The number that the system has for it, -1 for none.
    fn descriptor(&self) -> i32 {
        #[cfg(unix)]
        match self {
            Self::Plain(stream) | Self::Private(stream, _) => stream.as_raw_fd(),
            Self::Local(stream) => stream.as_raw_fd(),
            Self::Page(_) => -1,
        }
        #[cfg(not(unix))]
        -1
    }

    /// Whether it holds a descriptor that the store needs.
    fn takes_reserved_descriptor(&self) -> bool {
        match self {
            Self::Plain(stream) | Self::Private(stream, _) => descriptors::is_reserved(stream),
            #[cfg(unix)]
            Self::Local(stream) => descriptors::is_reserved(stream),
            Self::Page(_) => false,
        }
    }

    async fn open(self) -> io::Result<Stream> {
        match self {
            Self::Plain(stream) => Ok(Stream::Plain(stream)),
            Self::Private(stream, tls) => tls.accept(stream).await,
            #[cfg(unix)]
            Self::Local(stream) => Ok(Stream::Local(stream)),
            Self::Page(upgrade) => Ok(Stream::Page(Box::new(WebSocket::open(upgrade).await?))),
        }
    }

    fn set_options(&self, keepalive_s: i64) {
        let stream = match self {
            Self::Plain(stream) | Self::Private(stream, _) => stream,
            #[cfg(unix)]
            Self::Local(_) => return,
            Self::Page(_) => return,
        };
        // Replies are written whole: to wait for more would only delay them.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        if let Some(time) = u64::try_from(keepalive_s).ok().filter(|time| *time > 0) {
            let time = Duration::from_secs(time);
            let keepalive = TcpKeepalive::new()
                .with_time(time)
                .with_interval(time / 3 + Duration::from_secs(1));
            if let Err(error) = SockRef::from(stream).set_tcp_keepalive(&keepalive) {
                tracing::debug!(%error, "cannot set SO_KEEPALIVE");
            }
        }
    }
}

/// Makes the connection of a client that has come.
pub type Connect = fn(Stream, Arc<ClientEntry>, Member, Arc<Shared>) -> Connection<Member>;

/// Takes clients, for ever.
pub async fn accept(entrance: Entrance, connect: Connect, member: Member, shared: Arc<Shared>) {
    loop {
        let (arrival, origin) = match entrance.next().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept client connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (member, for_client) = (member.clone(), Arc::clone(&shared));
        // A client that is rejected is told here and now: however many come at once, they hold one descriptor.
        receive(
            arrival,
            origin,
            Arc::clone(&shared),
            move |stream, entry| connect(stream, entry, member, for_client).run(),
        )
        .await;
    }
}

/// Has a client that has come served by `serve`, in a task of its own, or tells it why it is not.
pub async fn receive<F>(
    arrival: Arrival,
    origin: Origin,
    shared: Arc<Shared>,
    serve: impl FnOnce(Stream, Arc<ClientEntry>) -> F + Send + 'static,
) where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    if let Err(why) = shared.admit(&origin) {
        return arrival.reject(why).await;
    }
    if arrival.takes_reserved_descriptor() {
        shared.counters.connections_rejected.fetch_add(1, Relaxed);
        let why =
            "-ERR max number of clients reached: too many open files (ulimit -n, LimitNOFILE)\r\n";
        return arrival.reject(why).await;
    }
    arrival.set_options(shared.settings.get(Setting::TcpKeepalive));
    let present = shared.register(origin, arrival.descriptor());
    tokio::spawn(boxed(async move {
        let served = async {
            let stream = tokio::select! {
                stream = arrival.open() => stream?,
                () = shared.stopped() => return Ok(()),
            };
            serve(stream, Arc::clone(&present.entry)).await
        };
        if let Err(error) = served.await {
            tracing::debug!(id = present.entry.id, %error, "client connection lost");
        }
    }));
}

/// Takes a socket of this machine, in the place of one that no process listens on any more.
#[cfg(unix)]
pub fn local(path: PathBuf, mode: u32) -> io::Result<Entrance> {
    use std::os::unix::fs::{FileTypeExt, PermissionsExt};
    if let Ok(there) = std::fs::symlink_metadata(&path)
        && there.file_type().is_socket()
    {
        if std::os::unix::net::UnixStream::connect(&path).is_ok() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        std::fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode))?;
    Ok(Entrance::Local(listener, path))
}
