//! An authenticated connection of the tools to a node's port for clients.
//!
//! The credentials come from environment variables: every user of the machine can read a command line.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use trilith::command::Reply;

use super::pin::Pinned;
use crate::credentials::{Content, Purpose};
use crate::failure::Failure;
use crate::resp::read_reply;

/// The variables with the password: the second is redis-cli's.
const PASSWORD: [&str; 2] = ["TRILITH_PASSWORD", "REDISCLI_AUTH"];

/// The variable with the user's name; without it, `default`.
const USER: &str = "TRILITH_USER";

/// How a server without any password answers a client that gives one: all is well.
const NONE_NEEDED: &str = "without any password configured";

/// The variables with the authority that signs nodes' certificates, without which there is no TLS, and with the
/// certificate and the key that a node is to see.
const AUTHORITY: &str = "TRILITH_TLS_CA";
const CERTIFICATE: &str = "TRILITH_TLS_CERT";
const KEY: &str = "TRILITH_TLS_KEY";

const FILES: Purpose = Purpose {
    user: "this connection",
    remedy: "set TRILITH_TLS_CA to the PEM file of the CA that signed the nodes' certificates and, if they require a \
         client certificate, set TRILITH_TLS_CERT and TRILITH_TLS_KEY",
};

/// The variable with the certificates of which the source has to present one. It overrides the authority.
const SOURCE_PIN: &str = "TRILITH_SOURCE_TLS_PIN";

const SOURCE_FILES: Purpose = Purpose {
    user: "the source",
    remedy: "check the PEM files named by TRILITH_SOURCE_TLS_CA, _PIN, _CERT and _KEY",
};

/// The server that a connection goes to. Each has variables of its own, so that none sees another's password.
#[derive(Clone, Copy)]
pub enum Peer {
    /// A node.
    Node,
    /// The source of `trilith follow`, whose variables begin with `TRILITH_SOURCE_`.
    Source,
}

impl Peer {
    /// The value of its variable that corresponds to a node's `name`.
    fn variable(self, name: &str) -> Option<OsString> {
        match self {
            Self::Node => std::env::var_os(name),
            Self::Source => {
                std::env::var_os(format!("TRILITH_SOURCE_{}", name.strip_prefix("TRILITH_")?))
            }
        }
    }

    fn pin(self) -> Option<OsString> {
        match self {
            Self::Node => None,
            Self::Source => std::env::var_os(SOURCE_PIN),
        }
    }

    /// The file by which its certificate is verified. Without one, connections do not use TLS.
    pub fn trusted_file(self) -> Option<OsString> {
        self.pin().or_else(|| self.variable(AUTHORITY))
    }

    /// An empty variable counts as unset, unless a user is named: one with `nopass` still needs AUTH.
    fn password(self) -> Option<String> {
        PASSWORD
            .iter()
            .filter_map(|name| self.variable(name)?.into_string().ok())
            .find(|password| !password.is_empty() || self.user().is_some())
    }

    fn user(self) -> Option<String> {
        self.variable(USER)?.into_string().ok()
    }
}

/// See the module.
pub enum Link {
    /// As it is.
    Plain(TcpStream),
    /// Within TLS.
    Private(Box<StreamOwned<ClientConnection, TcpStream>>),
}

/// The password that the environment names.
pub fn password() -> Option<String> {
    Peer::Node.password()
}

/// The user that the environment names.
pub fn user() -> Option<String> {
    Peer::Node.user()
}

impl Link {
    /// Connects to `address`, a host and a port. From then on reading and writing fail after `answer`.
    pub fn connect(address: &str, connect: Duration, answer: Duration) -> io::Result<Self> {
        Self::connect_to(Peer::Node, address, connect, answer)
    }

    /// The same with the credentials for `peer`.
    pub fn connect_to(
        peer: Peer,
        address: &str,
        connect: Duration,
        answer: Duration,
    ) -> io::Result<Self> {
        let mut last = None;
        for resolved in address.to_socket_addrs()? {
            match TcpStream::connect_timeout(&resolved, connect) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    stream.set_read_timeout(Some(answer))?;
                    stream.set_write_timeout(Some(answer))?;
                    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                    let mut link = Self::private(peer, stream, host)?;
                    link.show(peer)?;
                    return Ok(link);
                }
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| io::Error::other("the host name resolves to no address")))
    }

    /// From now on reading fails after `limit`.
    pub fn set_read_timeout(&self, limit: Duration) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.set_read_timeout(Some(limit)),
            Self::Private(stream) => stream.sock.set_read_timeout(Some(limit)),
        }
    }

    /// Within TLS, if the environment says so.
    fn private(peer: Peer, stream: TcpStream, host: &str) -> io::Result<Self> {
        let Some(trusted) = peer.trusted_file() else {
            return Ok(Self::Plain(stream));
        };
        let config = tls(peer, Path::new(&trusted)).map_err(io::Error::other)?;
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
        Ok(Self::Private(Box::new(StreamOwned::new(tls, stream))))
    }

    /// Authenticates, if the environment has a password.
    fn show(&mut self, peer: Peer) -> io::Result<()> {
        let Some(password) = peer.password() else {
            return Ok(());
        };
        let words = [Some("AUTH".to_owned()), peer.user(), Some(password)];
        let words = words.into_iter().flatten().map(Reply::text);
        let mut request = Vec::new();
        Reply::Array(words.collect()).encode(&mut request);
        self.write_all(&request)?;
        let mut input = Vec::new();
        loop {
            let read = read_reply(&input);
            match read.map_err(|what| io::Error::new(io::ErrorKind::InvalidData, what))? {
                None => {}
                Some((Reply::Error(text), _)) if !text.contains(NONE_NEEDED) => {
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
                }
                Some(_) => return Ok(()),
            }
            let mut piece = [0; 256];
            match self.read(&mut piece)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                len => input.extend_from_slice(&piece[..len]),
            }
        }
    }
}

/// How to verify the server, and which certificate to present to it.
fn tls(peer: Peer, trusted: &Path) -> Result<ClientConfig, Failure> {
    let files = match peer {
        Peer::Node => FILES,
        Peer::Source => SOURCE_FILES,
    };
    let trusted = Content::read(trusted)?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| files.unusable("certificate or key", &trusted, &error))?;
    let config = match peer.pin() {
        Some(_) => config
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Pinned {
                certificates: files.certificates(&trusted)?,
                algorithms: provider.signature_verification_algorithms,
            })),
        None => config.with_root_certificates(files.authorities(&trusted)?),
    };
    let (Some(certificate), Some(key)) = (peer.variable(CERTIFICATE), peer.variable(KEY)) else {
        return Ok(config.with_no_client_auth());
    };
    let certificate = Content::read(Path::new(&certificate))?;
    let key = Content::read(Path::new(&key))?;
    let unusable = |error| files.unusable("certificate or key", &certificate, &error);
    let key = provider.key_provider.load_private_key(files.key(&key)?);
    let identity = CertifiedKey::new(files.certificates(&certificate)?, key.map_err(unusable)?);
    // A certificate that rustls cannot parse, such as one in X.509 version 1, is left for the server to judge.
    if let Err(error @ rustls::Error::InconsistentKeys(_)) = identity.keys_match() {
        return Err(unusable(error));
    }
    Ok(config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Private(stream) => stream.read(buffer),
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Private(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Private(stream) => stream.flush(),
        }
    }
}
