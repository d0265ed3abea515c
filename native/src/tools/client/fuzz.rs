//! Exposes the certificate parser of TLS pinning to the fuzz target.

use super::pin::PublicKey;

/// Whether a public key is found in this DER certificate.
pub fn certificate(der: &[u8]) -> bool {
    PublicKey::parse(der).is_some()
}
