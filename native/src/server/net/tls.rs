//! TLS for client connections, with optional verification of client certificates.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::server::failure::Failure;
use crate::server::net::credentials::{FileContent, PemLoader, Reloadable, warn_if_too_permissive};
use crate::server::net::stream::Stream;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

const PEM_LOADER: PemLoader = PemLoader {
    component: "client TLS",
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
    /// TLS versions that clients may use, separated by spaces. The cluster bus always uses TLS 1.3.
    #[arg(long, value_name = "VERSIONS", default_value = Protocols::Both.name(), value_parser = Protocols::parse, env = "TRILITH_TLS_PROTOCOLS")]
    pub tls_protocols: Protocols,
}

/// The TLS versions that clients may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    Tls12,
    Tls13,
    Both,
}

impl Protocols {
    fn parse(text: &str) -> Result<Self, String> {
        let (mut has_tls12, mut has_tls13) = (false, false);
        for word in text.split_ascii_whitespace() {
            match word.to_ascii_lowercase().as_str() {
                "tlsv1.2" => has_tls12 = true,
                "tlsv1.3" => has_tls13 = true,
                // A redis.conf may allow these too. They are never offered.
                "tlsv1" | "tlsv1.1" => {}
                _ => {
                    return Err(format!(
                        "unknown version `{word}`; use TLSv1.2, TLSv1.3 or both"
                    ));
                }
            }
        }
        match (has_tls12, has_tls13) {
            (true, false) => Ok(Self::Tls12),
            (false, true) => Ok(Self::Tls13),
            (false, false) if !text.is_empty() => {
                Err("no supported version; use TLSv1.2, TLSv1.3 or both".to_owned())
            }
            _ => Ok(Self::Both),
        }
    }

    /// The value as written in flags and configuration files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tls12 => "TLSv1.2",
            Self::Tls13 => "TLSv1.3",
            Self::Both => "TLSv1.2 TLSv1.3",
        }
    }

    fn versions(self) -> Vec<&'static SupportedProtocolVersion> {
        match self {
            Self::Tls12 => vec![&TLS12],
            Self::Tls13 => vec![&TLS13],
            Self::Both => vec![&TLS13, &TLS12],
        }
    }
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

/// The server certificate and trusted CAs for client connections. Changed files are reloaded, and apply to new connections.
pub struct ClientTls(Reloadable<TlsAcceptor>);

impl ClientTls {
    /// Loads the certificate files. Returns `None` if client TLS is disabled.
    pub fn read(settings: &TlsSettings) -> Result<Option<Self>, Failure> {
        if settings.tls_port.is_none() {
            return Ok(None);
        }
        let (Some(certificate), Some(key)) = (&settings.tls_cert_file, &settings.tls_key_file)
        else {
            return Err(Failure::new(
                "--tls-port requires --tls-cert-file and --tls-key-file",
                PEM_LOADER.remedy,
            ));
        };
        let mut files = vec![certificate.clone(), key.clone()];
        match (settings.tls_auth_clients, &settings.tls_ca_cert_file) {
            (ClientCertificates::No, _) => {}
            (_, None) => {
                return Err(Failure::new(
                    "cannot verify client certificates: no CA certificate is configured",
                    "set --tls-ca-cert-file, or disable client certificates with --tls-auth-clients no",
                ));
            }
            (_, Some(ca)) => files.push(ca.clone()),
        }
        let (client_auth, protocols) = (settings.tls_auth_clients, settings.tls_protocols);
        let build = move |files: &[FileContent]| build_acceptor(files, client_auth, protocols);
        let reloadable = Reloadable::read("client TLS", files, build)?;
        warn_if_too_permissive(key);
        Ok(Some(Self(reloadable)))
    }

    /// Performs the TLS handshake.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
        let handshake = self.0.current().accept(stream);
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(stream) => Ok(Stream::Tls(Box::new(stream?.into()))),
            Err(_elapsed) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

fn build_acceptor(
    contents: &[FileContent],
    client_auth: ClientCertificates,
    protocols: Protocols,
) -> Result<TlsAcceptor, Failure> {
    let [certificate, key, ..] = contents else {
        unreachable!("the certificate and key files are always read")
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key_pair_error = |error| PEM_LOADER.load_error("certificate or key", certificate, &error);
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&protocols.versions())
        .map_err(key_pair_error)?;
    let builder = match contents.get(2) {
        None => builder.with_no_client_auth(),
        Some(ca) => {
            let roots = Arc::new(PEM_LOADER.root_store(ca)?);
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider);
            let verifier = match client_auth {
                ClientCertificates::Optional => verifier.allow_unauthenticated(),
                _ => verifier,
            };
            let verifier = verifier
                .build()
                .map_err(|error| PEM_LOADER.load_error("CA certificate", ca, &error))?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let config = builder
        .with_single_cert(PEM_LOADER.certificates(certificate)?, PEM_LOADER.key(key)?)
        .map_err(key_pair_error)?;
    Ok(Arc::new(config).into())
}
