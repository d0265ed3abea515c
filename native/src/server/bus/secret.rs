//! The shared secret of a cluster's nodes. It must never appear in `Debug` output or in a log.
//!
//! Several secrets are allowed, for rotation without downtime: a node authenticates with the first, and accepts any of
//! them.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use hmac::{Hmac, KeyInit};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::server::failure::Failure;
use crate::server::net::credentials::{FileContent, Reloadable, warn_if_too_permissive};

/// A shorter secret could be brute-forced from a recorded handshake.
const MIN_SECRET_BYTES: usize = 16;

/// More secrets indicate a misconfiguration, and each costs a hash per incoming connection.
const MAX_KEYS: usize = 4;

/// The shared secret that authenticates the nodes of a cluster. If it was read from a file, changes to the file apply
/// to new connections.
#[derive(Clone)]
pub struct Secret(Arc<Reloadable<Vec<Key>>>);

/// One secret, which is zeroed when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Key(Arc<Zeroizing<Vec<u8>>>);

impl Secret {
    /// Parses secrets, one per line, ignoring surrounding whitespace. The node authenticates with the first and
    /// accepts any of them, which allows rotation without downtime.
    ///
    /// # Errors
    /// Fails if there is no secret or more than four, or if a line is shorter than 16 bytes, a comment or a PEM
    /// header.
    pub fn new(text: &[u8]) -> Result<Self, Failure> {
        let reloadable = Reloadable::fixed(parse_keys(text)?, parse_file);
        Ok(Self(Arc::new(reloadable)))
    }

    /// Reads secrets from a file in the format of [`new`](Self::new).
    ///
    /// # Errors
    /// Fails if the file cannot be read or its contents are invalid.
    pub fn read(file: &Path) -> Result<Self, Failure> {
        let reloadable = Reloadable::read("cluster bus", vec![file.to_owned()], parse_file)?;
        warn_if_too_permissive(file);
        Ok(Self(Arc::new(reloadable)))
    }

    /// Returns all keys. This node authenticates with the first.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.0.current().as_ref().clone()
    }

    #[cfg(test)]
    pub(super) fn expire_check_interval(&self) {
        self.0.expire_check_interval();
    }
}

impl Key {
    pub(super) fn mac(&self) -> Hmac<Sha256> {
        new_hmac(&self.0)
    }
}

fn parse_file(contents: &[FileContent]) -> Result<Vec<Key>, Failure> {
    let [content] = contents else {
        unreachable!("the secret is read from exactly one file")
    };
    parse_keys(&content.bytes)
}

fn parse_keys(text: &[u8]) -> Result<Vec<Key>, Failure> {
    let lines = text.trim_ascii().split(|byte| *byte == b'\n');
    let keys = lines.map(|line| {
        let line = line.trim_ascii();
        if is_boilerplate(line) {
            return Err(Failure::new(
                "the cluster secret file contains a comment or a PEM header, which would be accepted as an easily \
                 guessed secret",
                "put only secrets in the file, one per line; generate one with `openssl rand -hex 32`",
            ));
        }
        if line.len() >= MIN_SECRET_BYTES {
            return Ok(Key(Arc::new(Zeroizing::new(line.to_vec()))));
        }
let len = line.len();
Err(Failure::new(
format!("the cluster secret is too short: {len} bytes, minimum {MIN_SECRET_BYTES}"),
            "generate one with `openssl rand -hex 32`",
        ))
    });
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    let count = keys.len();
    if count <= MAX_KEYS {
        return Ok(keys);
    }
    Err(Failure::new(
        format!("too many cluster secrets: {count}, maximum {MAX_KEYS}"),
        "put the active secret on the first line, followed only by those still accepted during a rotation",
    ))
}

/// Whether a line is a comment or a PEM header. A generated password may begin with `#`, but has no space.
fn is_boilerplate(line: &[u8]) -> bool {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    line.starts_with(b"-----")
        || line.starts_with(b"#####")
        || (line.starts_with(b"#") && line.contains(&b' '))
}

/// Creates an HMAC-SHA256 instance from a key of any length.
pub(super) fn new_hmac(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of any length")
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_strings(secret: &Secret) -> Vec<String> {
        let keys = secret.keys().into_iter();
        keys.map(|key| String::from_utf8(key.0.to_vec()).unwrap())
            .collect()
    }

    #[test]
    fn debug_output_hides_the_secret() {
        let secret = Secret::new(b"a long enough secret").unwrap();
        assert_eq!(format!("{secret:?}"), "Secret(..)");
    }

    #[test]
    fn surrounding_whitespace_is_trimmed() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        std::fs::write(&file, "  a long enough secret\r\n").unwrap();
        let secret = Secret::read(&file).unwrap();
        assert_eq!(key_strings(&secret), ["a long enough secret"]);
    }

    #[test]
    fn comments_and_pem_headers_are_rejected() {
        for line in [
            "# The cluster's secret",
            "\u{feff}#The cluster's secret",
            "-----BEGIN PRIVATE KEY-----",
        ] {
            let failure =
                Secret::new(format!("{line}\na long enough secret").as_bytes()).unwrap_err();
            assert!(failure.message.contains("comment"), "{line}");
        }
        assert!(Secret::new(b"#k3!generated-password").is_ok());
    }

    #[test]
    fn several_secrets_are_parsed_one_per_line() {
        let secret = Secret::new(b"the one that is used\r\n  the one that goes\n").unwrap();
        let expected = ["the one that is used", "the one that goes"];
        assert_eq!(key_strings(&secret), expected);
        let too_many = b"a long enough secret\n".repeat(MAX_KEYS + 1);
        assert!(Secret::new(&too_many).is_err());
        assert!(Secret::new(b"a long enough secret\nshort").is_err());
    }

    #[test]
    fn a_short_secret_is_rejected_with_advice() {
        let failure = Secret::new(b"   fifteen bytes!\n").unwrap_err();
        assert!(failure.message.contains("14 bytes"), "{failure}");
        assert!(failure.remedy.contains("openssl rand"));
        assert!(Secret::read(Path::new("there/is/none")).is_err());
    }
}
