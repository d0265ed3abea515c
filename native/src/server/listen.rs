//! Accepts client connections on TCP, TLS and Unix sockets. WebSocket connections arrive from the HTTP port.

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
use super::net::stream::{Stream, WebSocket};
use super::net::tls::ClientTls;
use super::process::descriptors;
use super::process::task::spawn;
use super::shared::Shared;

/// The delay before retrying a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A listening socket for clients.
pub enum ClientListener {
    Tcp(TcpListener),
    Tls(TcpListener, Arc<ClientTls>),
    #[cfg(unix)]
    Unix(UnixListener, PathBuf),
}

/// A newly accepted client connection, before any handshake.
pub enum AcceptedSocket {
    Tcp(TcpStream),
    /// TCP, with the TLS handshake pending.
    Tls(TcpStream, Arc<ClientTls>),
    #[cfg(unix)]
    Unix(UnixStream),
    /// A browser's HTTP connection that is about to be upgraded to a WebSocket.
    WebSocket(OnUpgrade),
}

impl ClientListener {
    async fn accept(&self) -> io::Result<(AcceptedSocket, Origin)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                let local = stream.local_addr()?;
                Ok((AcceptedSocket::Tcp(stream), Origin::Network { peer, local }))
            }
            Self::Tls(listener, tls) => {
                let (stream, peer) = listener.accept().await?;
                let local = stream.local_addr()?;
                let socket = AcceptedSocket::Tls(stream, Arc::clone(tls));
                Ok((socket, Origin::Network { peer, local }))
            }
            #[cfg(unix)]
            Self::Unix(listener, path) => {
                let (stream, _) = listener.accept().await?;
                Ok((AcceptedSocket::Unix(stream), Origin::Local(path.clone())))
            }
        }
    }
}

impl AcceptedSocket {
    /// Sends the client an error message, if possible, and closes the connection.
    async fn reject(self, message: &str) {
        let message = message.as_bytes();
        let _written = match self {
            Self::Tcp(mut stream) => stream.write_all(message).await,
            #[cfg(unix)]
            Self::Unix(mut stream) => stream.write_all(message).await,
            // The client cannot read a message before the TLS handshake.
            Self::Tls(..) => Ok(()),
            Self::WebSocket(upgrade) => match WebSocket::open(upgrade).await {
                // A WebSocket buffers writes until it is flushed.
                Ok(mut stream) => stream.write_all(message).await.and(stream.flush().await),
                Err(error) => Err(error),
            },
        };
    }

    /// Returns the file descriptor, or -1 if there is none.
    fn descriptor(&self) -> i32 {
        #[cfg(unix)]
        match self {
            Self::Tcp(stream) | Self::Tls(stream, _) => stream.as_raw_fd(),
            Self::Unix(stream) => stream.as_raw_fd(),
            Self::WebSocket(_) => -1,
        }
        #[cfg(not(unix))]
        -1
    }

    /// Whether the connection uses a file descriptor that is reserved for the store.
    fn takes_reserved_descriptor(&self) -> bool {
        match self {
            Self::Tcp(stream) | Self::Tls(stream, _) => descriptors::is_reserved(stream),
            #[cfg(unix)]
            Self::Unix(stream) => descriptors::is_reserved(stream),
            Self::WebSocket(_) => false,
        }
    }

    async fn into_stream(self) -> io::Result<Stream> {
        match self {
            Self::Tcp(stream) => Ok(Stream::Tcp(stream)),
            Self::Tls(stream, tls) => tls.accept(stream).await,
            #[cfg(unix)]
            Self::Unix(stream) => Ok(Stream::Unix(stream)),
            Self::WebSocket(upgrade) => {
                Ok(Stream::WebSocket(Box::new(WebSocket::open(upgrade).await?)))
            }
        }
    }

    fn set_options(&self, keepalive_s: i64) {
        let stream = match self {
            Self::Tcp(stream) | Self::Tls(stream, _) => stream,
            #[cfg(unix)]
            Self::Unix(_) => return,
            Self::WebSocket(_) => return,
        };
        // Replies are written whole, so Nagle's algorithm would only delay them.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        if keepalive_s > 0 {
            let idle_time = Duration::from_secs(keepalive_s.unsigned_abs());
            let keepalive = TcpKeepalive::new()
                .with_time(idle_time)
                .with_interval(idle_time / 3 + Duration::from_secs(1));
            if let Err(error) = SockRef::from(stream).set_tcp_keepalive(&keepalive) {
                tracing::debug!(%error, "cannot set SO_KEEPALIVE");
            }
        }
    }
}

/// Creates the `Connection` for an accepted client.
pub type Connect = fn(Stream, Arc<ClientEntry>, Member, Arc<Shared>) -> Connection<Member>;

/// Accepts clients forever.
pub async fn accept(
    listener: ClientListener,
    connect: Connect,
    member: Member,
    shared: Arc<Shared>,
) {
    loop {
        let (socket, origin) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept client connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let (member, client_shared) = (member.clone(), Arc::clone(&shared));
        // Rejections are sent inline, so a burst of rejected clients holds only one descriptor at a time.
        let serve = move |stream, entry| connect(stream, entry, member, client_shared).run();
        serve_or_reject(socket, origin, Arc::clone(&shared), serve).await;
    }
}

/// Spawns a task that runs `serve` for an accepted client, or rejects the client with an error message.
pub async fn serve_or_reject<F>(
    socket: AcceptedSocket,
    origin: Origin,
    shared: Arc<Shared>,
    serve: impl FnOnce(Stream, Arc<ClientEntry>) -> F + Send + 'static,
) where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    if let Err(message) = shared.admit(&origin) {
        return socket.reject(message).await;
    }
    if socket.takes_reserved_descriptor() {
        shared.counters.connections_rejected.fetch_add(1, Relaxed);
        let message =
            "-ERR max number of clients reached: too many open files (ulimit -n, LimitNOFILE)\r\n";
        return socket.reject(message).await;
    }
    socket.set_options(shared.settings.get(Setting::TcpKeepalive));
    let registration = shared.register(origin, socket.descriptor());
    spawn(async move {
        let session = async {
            let stream = tokio::select! {
                stream = socket.into_stream() => stream?,
                () = shared.stopped() => return Ok(()),
            };
            serve(stream, Arc::clone(&registration.entry)).await
        };
        if let Err(error) = session.await {
            tracing::debug!(id = registration.entry.id, %error, "client connection lost");
        }
    });
}

/// Binds a Unix domain socket, replacing a stale socket file that no process listens on.
#[cfg(unix)]
pub fn bind_unix(path: PathBuf, mode: u32) -> io::Result<ClientListener> {
    use std::os::unix::fs::{FileTypeExt, PermissionsExt};
    if let Ok(existing) = std::fs::symlink_metadata(&path)
        && existing.file_type().is_socket()
    {
        if std::os::unix::net::UnixStream::connect(&path).is_ok() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        std::fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode))?;
    Ok(ClientListener::Unix(listener, path))
}
