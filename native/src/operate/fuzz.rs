//! What the fuzz target needs of certificate pinning.

use super::pin::PublicKey;

/// Whether a public key is found in this DER certificate.
pub fn certificate(der: &[u8]) -> bool {
    PublicKey::of(der).is_some()
}
