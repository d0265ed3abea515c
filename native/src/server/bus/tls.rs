//! Mutual TLS for the cluster bus: both sides present a certificate that the cluster's CA has signed.
//!
//! A certificate proves cluster membership only; the bus handshake inside TLS identifies the node. Names in certificates
//! are therefore not verified, and the CA must sign for this cluster and nothing else.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, InvalidMessage,
    RootCertStore, ServerConfig, SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::handshake::linger;
use super::rejection::{LinkError, Rejection};
use crate::server::failure::Failure;
use crate::server::net::credentials::{FileContent, PemLoader, Reloadable, warn_if_too_permissive};
use crate::server::net::stream::Stream;

/// The first byte of a TLS connection: the type of a handshake record. A plaintext connection starts with the bus's magic.
pub(super) const HANDSHAKE_RECORD: u8 = 0x16;

/// The context and advice for errors about invalid PEM files.
const PEM_LOADER: PemLoader = PemLoader {
    component: "the cluster bus",
    remedy: "provide PEM files: this node's certificate in --bus-tls-cert, its unencrypted private key in \
         --bus-tls-key, and the CA certificate in --bus-tls-ca",
};

/// rustls requires a server name. This one is neither sent nor verified.
const DUMMY_SERVER_NAME: &str = "node.invalid";

/// Mutual TLS credentials for the cluster bus: this node's certificate and key, and the trusted CAs. Changes to the
/// files apply to new connections.
#[derive(Clone)]
pub struct Tls(Arc<Reloadable<Endpoints>>);

/// This node's TLS configurations for outgoing and incoming connections.
struct Endpoints {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    /// Reads three PEM files: the certificate followed by any intermediates, its private key, and the trusted CA
    /// certificates.
    ///
    /// # Errors
    /// Fails if a file cannot be read or parsed, or if the key does not match the certificate.
    pub fn read(certificate: &Path, key: &Path, authority: &Path) -> Result<Self, Failure> {
        let files = [certificate, key, authority].map(PathBuf::from);
        let reloadable = Reloadable::read("cluster bus", files.into(), Endpoints::from_pem)?;
        warn_if_too_permissive(key);
        Ok(Self(Arc::new(reloadable)))
    }

    /// Performs the TLS handshake as the client.
    pub(super) async fn dial(&self, stream: TcpStream) -> Result<Stream, LinkError> {
        let name = ServerName::try_from(DUMMY_SERVER_NAME).map_err(io::Error::other)?;
        let stream = self.0.current().connector.connect(name, stream).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    /// Performs the TLS handshake as the server. A plaintext connection is returned unchanged.
    pub(super) async fn accept(&self, stream: TcpStream) -> Result<Stream, LinkError> {
        let mut first_byte = [0];
        stream.peek(&mut first_byte).await?;
        if first_byte != [HANDSHAKE_RECORD] {
            return Ok(Stream::Tcp(stream));
        }
        let accept = self.0.current().acceptor.accept(stream).into_fallible();
        match accept.await {
            Ok(stream) => Ok(Stream::Tls(Box::new(stream.into()))),
            Err((error, mut stream)) => {
                // Let the peer read the TLS alert before closing.
                linger(&mut stream).await;
                Err(error.into())
            }
        }
    }

    #[cfg(test)]
    pub(super) fn expire_check_interval(&self) {
        self.0.expire_check_interval();
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls(..)")
    }
}

impl Endpoints {
    fn from_pem(contents: &[FileContent]) -> Result<Self, Failure> {
        let [certificate, key, authority] = contents else {
            unreachable!("TLS is configured from exactly three files")
        };
        let chain = PEM_LOADER.certificates(certificate)?;
        let private_key = PEM_LOADER.key(key)?;
        let roots = Arc::new(PEM_LOADER.root_store(authority)?);
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let key_pair_error =
            |error| PEM_LOADER.load_error("certificate or key", certificate, &error);

        let verifier = Arc::new(CaOnlyVerifier {
            roots: Arc::clone(&roots),
            provider: Arc::clone(&provider),
        });
        // Allow only TLS 1.3: all peers are Trilith nodes, so none needs an older version.
        let versions = [&rustls::version::TLS13];
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .map_err(key_pair_error)?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_auth_cert(chain.clone(), private_key.clone_key())
            .map_err(key_pair_error)?;
        client.enable_sni = false;
        // Disable session resumption: connections are long-lived, and the certificate must be verified for each.
        client.resumption = Resumption::disabled();

        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
            .build()
            .map_err(|error| PEM_LOADER.load_error("CA certificate", authority, &error))?;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(key_pair_error)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, private_key)
            .map_err(key_pair_error)?;
        server.send_tls13_tickets = 0;
        Ok(Self {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        })
    }
}

/// Verifies that the CA signed a server certificate, and ignores its names. Client certificates use rustls's own verifier.
#[derive(Debug)]
struct CaOnlyVerifier {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for CaOnlyVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(end_entity)?,
            &self.roots,
            intermediates,
            now,
            self.provider.signature_verification_algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, cert, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

/// Converts a TLS error into a rejection by this node or by the peer. Returns `None` for other I/O errors.
pub(super) fn classify_error(error: &io::Error) -> Option<LinkError> {
    use rustls::Error as Tls;
    let error = error.get_ref()?.downcast_ref::<Tls>()?;
    let rejected = |rejection, detail: &str| LinkError::Rejected(rejection, detail.to_owned());
    Some(match error {
        Tls::AlertReceived(alert) if is_certificate_alert(*alert) => {
            LinkError::RejectedByPeer(Some(Rejection::Certificate))
        }
        Tls::NoCertificatesPresented => rejected(Rejection::Certificate, "the peer presented none"),
        // A different CA with the same name results in a bad signature.
        Tls::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => rejected(Rejection::Certificate, "signed by an unknown CA"),
        Tls::InvalidCertificate(reason) => rejected(Rejection::Certificate, &reason.to_string()),
        Tls::InvalidMessage(InvalidMessage::InvalidContentType) => {
            rejected(Rejection::Tls, "the peer does not use TLS")
        }
        Tls::DecryptError => LinkError::rejected(Rejection::Corrupt),
        other => rejected(Rejection::Malformed, &other.to_string()),
    })
}

fn is_certificate_alert(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::NoCertificate
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateRequired
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
            | AlertDescription::DecryptError
    )
}
