//! TLS for clients: the node shows its certificate, and may want to see theirs.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::failure::Failure;
use crate::credentials::{Content, Kept, Purpose, warn_if_open_to_others};
use crate::stream::Stream;

/// A handshake takes no longer.
const HANDSHAKE: Duration = Duration::from_secs(10);

const FILES: Purpose = Purpose {
    user: "client TLS",
    remedy: "provide PEM files: the server certificate (--tls-cert-file), its unencrypted key (--tls-key-file) \
             and the CA that signs client certificates (--tls-ca-cert-file)",
};

/// TLS settings for client connections.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Client TLS")]
pub struct TlsSettings {
    /// Port for TLS connections. Set it to the value of --port to require TLS for all TCP clients.
    #[arg(long, value_name = "PORT", env = "TRILITH_TLS_PORT")]
    pub tls_port: Option<u16>,
    /// Server certificate, followed by any intermediate certificates (PEM).
    #[arg(long, value_name = "FILE", env = "TRILITH_TLS_CERT_FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// Private key for --tls-cert-file (PEM, unencrypted).
    #[arg(long, value_name = "FILE", env = "TRILITH_TLS_KEY_FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// CA certificate for verifying client certificates (PEM). Required for TLS unless --tls-auth-clients is `no`.
    #[arg(long, value_name = "FILE", env = "TRILITH_TLS_CA_CERT_FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// Whether TLS clients must present a certificate.
    #[arg(
        long,
        value_name = "MODE",
        value_enum,
        default_value_t = ClientCertificates::Yes,
        env = "TRILITH_TLS_AUTH_CLIENTS"
    )]
    pub tls_auth_clients: ClientCertificates,
}

/// Whether TLS clients must present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientCertificates {
    /// Require a valid client certificate.
    Yes,
    /// Do not request a client certificate.
    No,
    /// Verify a client certificate if one is presented.
    Optional,
}

/// What the node shows clients, and which certificates it believes. Files that have changed count for connections that
/// are made from then on.
pub struct ClientTls(Kept<TlsAcceptor>);

impl ClientTls {
    /// Reads the files, if clients may speak TLS at all.
    ///
    /// # Errors
    /// A file cannot be read, is missing, or does not hold what it should.
    pub fn read(settings: &TlsSettings) -> Result<Option<Self>, Failure> {
        if settings.tls_port.is_none() {
            return Ok(None);
        }
        let (Some(certificate), Some(key)) = (&settings.tls_cert_file, &settings.tls_key_file)
        else {
            return Err(Failure::new(
                "--tls-port requires --tls-cert-file and --tls-key-file",
                FILES.remedy,
            ));
        };
        let mut files = vec![certificate.clone(), key.clone()];
        let make = match (settings.tls_auth_clients, &settings.tls_ca_cert_file) {
            (ClientCertificates::No, _) => acceptor_for_all,
            (_, None) => {
                return Err(Failure::new(
                    "cannot verify client certificates: no CA certificate is configured",
                    "set --tls-ca-cert-file, or disable client certificates with --tls-auth-clients no",
                ));
            }
            (wanted, Some(authority)) => {
                files.push(authority.clone());
                match wanted {
                    ClientCertificates::Optional => acceptor_for_some,
                    _ => acceptor_for_known,
                }
            }
        };
        let kept = Kept::read("client TLS", files, make)?;
        warn_if_open_to_others(key);
        Ok(Some(Self(kept)))
    }

    /// Makes a connection private.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
        let accepted = self.0.current().accept(stream);
        match tokio::time::timeout(HANDSHAKE, accepted).await {
            Ok(stream) => Ok(Stream::Private(Box::new(stream?.into()))),
            Err(_late) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

fn acceptor_for_all(contents: &[Content]) -> Result<TlsAcceptor, Failure> {
    acceptor(contents, ClientCertificates::No)
}

fn acceptor_for_some(contents: &[Content]) -> Result<TlsAcceptor, Failure> {
    acceptor(contents, ClientCertificates::Optional)
}

fn acceptor_for_known(contents: &[Content]) -> Result<TlsAcceptor, Failure> {
    acceptor(contents, ClientCertificates::Yes)
}

fn acceptor(contents: &[Content], wanted: ClientCertificates) -> Result<TlsAcceptor, Failure> {
    let [certificate, key, ..] = contents else {
        unreachable!("two files at least are read")
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let of_pair = |error| FILES.unusable("certificate or key", certificate, &error);
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(of_pair)?;
    let builder = match contents.get(2) {
        None => builder.with_no_client_auth(),
        Some(authority) => {
            let roots = Arc::new(FILES.authorities(authority)?);
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider);
            let verifier = match wanted {
                ClientCertificates::Optional => verifier.allow_unauthenticated(),
                _ => verifier,
            };
            let verifier = verifier
                .build()
                .map_err(|error| FILES.unusable("CA certificate", authority, &error))?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let config = builder
        .with_single_cert(FILES.certificates(certificate)?, FILES.key(key)?)
        .map_err(of_pair)?;
    Ok(Arc::new(config).into())
}
