//! Test certificates, and TLS connections that present them.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned};

use super::mock_peer;

/// A self-signed certificate authority.
pub struct TestCa(CertifiedIssuer<'static, KeyPair>);

pub type TlsStream = StreamOwned<ClientConnection, TcpStream>;

impl TestCa {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate that expires at the start of `expiry_year`. Returns the certificate and its key as PEM.
    pub fn sign(&self, expiry_year: i32) -> [String; 2] {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        [certificate.pem(), key.serialize_pem()]
    }

    /// Issues a certificate, and writes it and its key to `directory`.
    pub fn write(&self, directory: &Path, name: &str, expiry_year: i32) {
        let [certificate, key] = self.sign(expiry_year);
        std::fs::write(directory.join(format!("{name}.crt")), certificate).unwrap();
        std::fs::write(directory.join(format!("{name}.key")), key).unwrap();
    }

    /// Writes a node's certificate, key and CA files, and returns the command-line arguments for them.
    pub fn node_args(&self, directory: &Path, name: &str) -> Vec<String> {
        self.write(directory, name, 2900);
        std::fs::write(directory.join(format!("{name}.ca")), self.pem()).unwrap();
        let pairs = [("cert", "crt"), ("key", "key"), ("ca", "ca")];
        let option = |(option, extension)| {
            let file = directory.join(format!("{name}.{extension}"));
            [format!("--bus-tls-{option}"), file.display().to_string()]
        };
        pairs.map(option).concat()
    }

    /// Connects with a client certificate from this CA.
    pub fn connect(&self, bus: SocketAddr) -> io::Result<TlsStream> {
        connect(bus, Some(self.sign(2900)))
    }
}

/// Connects over TLS with an optional client certificate and key. Does not verify the server's certificate.
pub fn connect(bus: SocketAddr, identity: Option<[String; 2]>) -> io::Result<TlsStream> {
    let provider = Arc::new(ring::default_provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyCert(provider)));
    let config = match identity {
        None => config.with_no_client_auth(),
        Some([certificate, key]) => {
            let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            let config = config.with_client_auth_cert(vec![certificate], key);
            config.unwrap()
        }
    };
    let name = ServerName::try_from("node.invalid").unwrap();
    let mut tls = ClientConnection::new(Arc::new(config), name).unwrap();
    let mut stream = mock_peer::connect(bus);
    while tls.is_handshaking() {
        tls.complete_io(&mut stream)?;
    }
    Ok(StreamOwned::new(tls, stream))
}

#[derive(Debug)]
struct AcceptAnyCert(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyCert {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::HandshakeNotComplete)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
