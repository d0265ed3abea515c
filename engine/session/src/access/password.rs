//! Password hashing and generation.

use std::fmt::{self, Write};

use sha2::{Digest as _, Sha256};

use crate::Host;

/// The SHA-256 digest of a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest([u8; 32]);

impl Digest {
    /// Hashes a plaintext password.
    pub fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Parses 64 lowercase hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.as_bytes();
        let is_digit = |digit: &u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f');
        if digits.len() != 64 || !digits.iter().all(is_digit) {
            return None;
        }
        let mut bytes = [0; 32];
        for (byte, digits) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
            *byte = u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
        }
        Some(Self(bytes))
    }

    /// Whether `digests` contains this digest. The comparison takes constant time.
    pub fn is_among(&self, digests: &[Self]) -> bool {
        let differs = |other: &Self| {
            let bits = self.0.iter().zip(&other.0).map(|(a, b)| a ^ b);
            std::hint::black_box(bits.fold(0, |all, bits| all | bits)) != 0
        };
        digests
            .iter()
            .fold(false, |found, other| found | !differs(other))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Generates a hexadecimal password of `bits` random bits; `None` if the host has no source of randomness.
pub fn random(host: &dyn Host, bits: usize) -> Option<String> {
    let digits = bits.div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    host.fill_random(&mut bytes).then_some(())?;
    let mut text = String::new();
    for byte in bytes {
        // Writing to a String cannot fail.
        let _ = write!(text, "{byte:02x}");
    }
    text.truncate(digits);
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_round_trips_through_hex_and_matches_its_password() {
        let digest = Digest::of(b"pw");
        let text = "30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4";
        assert_eq!(digest.to_string(), text);
        assert_eq!(Digest::parse(text), Some(digest));
        assert!(digest.is_among(&[Digest::of(b"no"), digest]));
        assert!(!digest.is_among(&[Digest::of(b"no")]) && !digest.is_among(&[]));
        for text in ["", "30C9", &text[1..], &text.to_uppercase()] {
            assert_eq!(Digest::parse(text), None, "{text}");
        }
    }

    #[test]
    fn random_passwords_have_as_many_digits_as_their_bits_need() {
        let host = crate::tests::TestHost::default();
        let random = |bits| random(&host, bits);
        for (bits, digits) in [(256, 64), (5, 2), (1, 1), (9, 3)] {
            assert_eq!(random(bits).unwrap().len(), digits, "{bits}");
        }
        assert_ne!(random(256), random(256));
    }
}
