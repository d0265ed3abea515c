//! Certificate pinning: trusts a server that presents a known certificate and proves that it has its key.
//!
//! Redis's `gen-test-certs.sh` makes certificates without a subject alternative name, some of them in X.509 version 1.
//! rustls verifies neither kind, and does not even parse the latter, so the public key is located here.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

/// The tag of a certificate's version, which version 1 omits.
const VERSION_TAG: u8 = 0xa0;
/// The fields before the public key: serial number, signature algorithm, issuer, validity and subject.
const FIELDS_BEFORE_KEY: usize = 5;

/// The error for a certificate that is not pinned.
pub const MISMATCH_ERROR: CertificateError = CertificateError::ApplicationVerificationFailure;

/// A verifier that accepts exactly the pinned certificates, regardless of their names, issuers and validity periods.
#[derive(Debug)]
pub struct PinnedVerifier {
    pub certificates: Vec<CertificateDer<'static>>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut pinned = self.certificates.iter();
        match pinned.any(|pinned| pinned[..] == certificate[..]) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(MISMATCH_ERROR.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = PublicKey::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        // In TLS 1.2 a scheme does not name the curve, so it may stand for several algorithms.
        let is_valid = (self.algorithms.mapping.iter())
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .filter(|algorithm| algorithm.public_key_alg_id().as_ref() == key.algorithm)
            .any(|algorithm| {
                algorithm
                    .verify_signature(key.bits, message, signed.signature())
                    .is_ok()
            });
        match is_valid {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = PublicKey::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.encoded.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The `SubjectPublicKeyInfo` of a certificate.
pub(super) struct PublicKey<'a> {
    encoded: &'a [u8],
    algorithm: &'a [u8],
    bits: &'a [u8],
}

impl<'a> PublicKey<'a> {
    pub(super) fn parse(certificate: &'a [u8]) -> Option<Self> {
        let (mut fields, _) = split_element(split_element(certificate)?.0)?;
        let has_version = fields.first() == Some(&VERSION_TAG);
        for _ in 0..FIELDS_BEFORE_KEY + usize::from(has_version) {
            fields = split_element(fields)?.1;
        }
        let (key, rest) = split_element(fields)?;
        let (algorithm, bits) = split_element(key)?;
        Some(Self {
            encoded: &fields[..fields.len() - rest.len()],
            algorithm,
            // A bit string starts with its number of unused bits.
            bits: split_element(bits)?.0.strip_prefix(&[0])?,
        })
    }
}

/// Splits DER input into the content of its first element and the remaining bytes.
fn split_element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    match der {
        [_, len @ ..=0x7f, rest @ ..] | [_, 0x81, len, rest @ ..] => {
            rest.split_at_checked(usize::from(*len))
        }
        [_, 0x82, high, low, rest @ ..] => {
            rest.split_at_checked(u16::from_be_bytes([*high, *low]).into())
        }
        _ => None,
    }
}
