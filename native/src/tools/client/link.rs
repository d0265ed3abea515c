//! Authenticated connections from the command-line tools to a node's client port.
//!
//! Credentials are read from environment variables, because any local user can read a command line.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use trilith_redis::command::Reply;

use super::connection::protocol_error;
use super::pin::PinnedVerifier;
use crate::resp::read_reply;
use crate::server::failure::Failure;
use crate::server::net::credentials::{FileContent, PemLoader};

/// The second variable is the one that redis-cli uses.
const PASSWORD_VARS: [&str; 2] = ["TRILITH_PASSWORD", "REDISCLI_AUTH"];

/// If this variable is unset, the user is `default`.
const USER_VAR: &str = "TRILITH_USER";

/// Part of the error with which a server that has no password replies to `AUTH`. The error is ignored.
const NO_PASSWORD_ERROR: &str = "without any password configured";

/// Names the CA certificate that verifies the nodes. Setting this variable enables TLS.
const CA_VAR: &str = "TRILITH_TLS_CA";
const CERT_VAR: &str = "TRILITH_TLS_CERT";
const KEY_VAR: &str = "TRILITH_TLS_KEY";

const NODE_TLS_FILES: PemLoader = PemLoader {
    component: "this connection",
    remedy: "set TRILITH_TLS_CA to the PEM file of the CA that signed the nodes' certificates and, if they require a \
         client certificate, set TRILITH_TLS_CERT and TRILITH_TLS_KEY",
};

/// Names the file of pinned certificates, one of which the source must present. Takes precedence over the CA.
const SOURCE_PIN_VAR: &str = "TRILITH_SOURCE_TLS_PIN";

const SOURCE_TLS_FILES: PemLoader = PemLoader {
    component: "the source",
    remedy: "check the PEM files named by TRILITH_SOURCE_TLS_CA, _PIN, _CERT and _KEY",
};

/// The kind of server to connect to. Each has its own environment variables, so that neither receives the other's password.
#[derive(Clone, Copy)]
pub enum ServerKind {
    /// A Trilith node.
    Node,
    /// The source of `trilith follow`, whose variables begin with `TRILITH_SOURCE_`.
    Source,
}

impl ServerKind {
    /// Reads this server kind's counterpart of the node variable `name` from the environment.
    fn env_var(self, name: &str) -> Option<OsString> {
        match self {
            Self::Node => std::env::var_os(name),
            Self::Source => {
                std::env::var_os(format!("TRILITH_SOURCE_{}", name.strip_prefix("TRILITH_")?))
            }
        }
    }

    fn pin_file(self) -> Option<OsString> {
        match self {
            Self::Node => None,
            Self::Source => std::env::var_os(SOURCE_PIN_VAR),
        }
    }

    /// Returns the file of pinned or CA certificates that verifies the server, or `None` if TLS is not used.
    pub fn trusted_file(self) -> Option<OsString> {
        self.pin_file().or_else(|| self.env_var(CA_VAR))
    }

    /// Returns the password. An empty variable counts as unset, unless a user is named: a `nopass` user still needs AUTH.
    fn password(self) -> Option<String> {
        PASSWORD_VARS
            .iter()
            .filter_map(|name| self.env_var(name)?.into_string().ok())
            .find(|password| !password.is_empty() || self.user().is_some())
    }

    fn user(self) -> Option<String> {
        self.env_var(USER_VAR)?.into_string().ok()
    }
}

/// A connection to a server, with or without TLS.
pub enum Link {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

/// Returns the password for nodes, from the environment.
pub fn password() -> Option<String> {
    ServerKind::Node.password()
}

/// Returns the user name for nodes, from the environment.
pub fn user() -> Option<String> {
    ServerKind::Node.user()
}

impl Link {
    /// Connects and authenticates to the node at `address` (`HOST:PORT`). `io_timeout` applies to each read and write.
    pub fn connect(address: &str, connect: Duration, io_timeout: Duration) -> io::Result<Self> {
        Self::connect_to(ServerKind::Node, address, connect, io_timeout)
    }

    /// Like [`connect`](Self::connect), but with the credentials for `peer`.
    pub fn connect_to(
        peer: ServerKind,
        address: &str,
        connect_timeout: Duration,
        io_timeout: Duration,
    ) -> io::Result<Self> {
        let mut last_error = None;
        for resolved in address.to_socket_addrs()? {
            match TcpStream::connect_timeout(&resolved, connect_timeout) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    stream.set_read_timeout(Some(io_timeout))?;
                    stream.set_write_timeout(Some(io_timeout))?;
                    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                    let mut link = Self::maybe_tls(peer, stream, host)?;
                    link.authenticate(peer)?;
                    return Ok(link);
                }
                Err(error) => last_error = Some(error),
            }
        }
        Err(last_error.unwrap_or_else(|| io::Error::other("the host name resolves to no address")))
    }

    pub fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.set_read_timeout(Some(timeout)),
            Self::Tls(stream) => stream.sock.set_read_timeout(Some(timeout)),
        }
    }

    /// Wraps `stream` in TLS if the environment enables it.
    fn maybe_tls(peer: ServerKind, stream: TcpStream, host: &str) -> io::Result<Self> {
        let Some(trusted) = peer.trusted_file() else {
            return Ok(Self::Plain(stream));
        };
        let config = tls_config(peer, Path::new(&trusted)).map_err(io::Error::other)?;
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
        Ok(Self::Tls(Box::new(StreamOwned::new(tls, stream))))
    }

    /// Sends `AUTH` if the environment has a password.
    fn authenticate(&mut self, peer: ServerKind) -> io::Result<()> {
        let Some(password) = peer.password() else {
            return Ok(());
        };
        let args = [Some("AUTH".to_owned()), peer.user(), Some(password)];
        let args = args.into_iter().flatten().map(Reply::text);
        let mut request = Vec::new();
        Reply::Array(args.collect()).encode(&mut request);
        self.write_all(&request)?;
        let mut input = Vec::new();
        loop {
            match read_reply(&input).map_err(protocol_error)? {
                None => {}
                Some((Reply::Error(text), _)) if !text.contains(NO_PASSWORD_ERROR) => {
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
                }
                Some(_) => return Ok(()),
            }
            let mut buffer = [0; 256];
            match self.read(&mut buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                len => input.extend_from_slice(&buffer[..len]),
            }
        }
    }
}

/// Builds the TLS configuration: verification of the server, and the optional client certificate.
fn tls_config(peer: ServerKind, trusted: &Path) -> Result<ClientConfig, Failure> {
    let files = match peer {
        ServerKind::Node => NODE_TLS_FILES,
        ServerKind::Source => SOURCE_TLS_FILES,
    };
    let trusted = FileContent::read(trusted)?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| files.load_error("certificate or key", &trusted, &error))?;
    let config = match peer.pin_file() {
        Some(_) => config
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(PinnedVerifier {
                certificates: files.certificates(&trusted)?,
                algorithms: provider.signature_verification_algorithms,
            })),
        None => config.with_root_certificates(files.root_store(&trusted)?),
    };
    let Some((certificate, key)) = peer.env_var(CERT_VAR).zip(peer.env_var(KEY_VAR)) else {
        return Ok(config.with_no_client_auth());
    };
    let certificate = FileContent::read(Path::new(&certificate))?;
    let key = FileContent::read(Path::new(&key))?;
    let unusable = |error| files.load_error("certificate or key", &certificate, &error);
    let key = provider.key_provider.load_private_key(files.key(&key)?);
    let identity = CertifiedKey::new(files.certificates(&certificate)?, key.map_err(unusable)?);
    // A certificate that rustls cannot parse, such as one in X.509 version 1, is left for the server to verify.
    if let Err(error @ rustls::Error::InconsistentKeys(_)) = identity.keys_match() {
        return Err(unusable(error));
    }
    Ok(config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}
