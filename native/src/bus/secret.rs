//! The secret that the nodes of a cluster share. It must never be shown: not by `Debug`, not in a log.
//!
//! So that it can be replaced while the cluster runs, there may be several: a node proves its membership by the first,
//! and accepts a proof by any of them.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use hmac::{Hmac, KeyInit};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::credentials::{Content, Kept, warn_if_open_to_others};
use crate::failure::Failure;

/// Shorter ones could be guessed from a recorded handshake.
const BYTES_LEAST: usize = 16;

/// More are a mistake, and each costs a hash for each connection that arrives.
const KEYS_MOST: usize = 4;

/// The shared secret that authenticates the nodes of a cluster. If it was read from a file, changes to the file apply
/// to new connections.
#[derive(Clone)]
pub struct Secret(Arc<Kept<Vec<Key>>>);

/// One secret. Wiped when the last clone goes.
#[derive(Clone)]
pub(super) struct Key(Arc<Zeroizing<Vec<u8>>>);

impl Secret {
    /// Parses secrets, one per line, ignoring surrounding whitespace. The node authenticates with the first and
    /// accepts any of them, which allows rotation without downtime.
    ///
    /// # Errors
    ///
    /// Fails if there is no secret or more than four, or if a line is shorter than 16 bytes, a comment or a PEM
    /// header.
    pub fn new(text: &[u8]) -> Result<Self, Failure> {
        let kept = Kept::fixed(keys(text)?, of_file);
        Ok(Self(Arc::new(kept)))
    }

    /// Reads secrets from a file in the format of [`new`](Self::new).
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read or its contents are invalid.
    pub fn read(file: &Path) -> Result<Self, Failure> {
        let kept = Kept::read("cluster bus", vec![file.to_owned()], of_file)?;
        warn_if_open_to_others(file);
        Ok(Self(Arc::new(kept)))
    }

    /// All of them, the one that this node uses first.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.0.current().as_ref().clone()
    }

    #[cfg(test)]
    pub(super) fn forget_look(&self) {
        self.0.forget_look();
    }
}

impl Key {
    /// A keyed hash, ready to be fed.
    pub(super) fn mac(&self) -> Hmac<Sha256> {
        keyed(&self.0)
    }
}

fn of_file(contents: &[Content]) -> Result<Vec<Key>, Failure> {
    let [content] = contents else {
        unreachable!("one file is read")
    };
    keys(&content.bytes)
}

fn keys(text: &[u8]) -> Result<Vec<Key>, Failure> {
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
        if line.len() >= BYTES_LEAST {
            return Ok(Key(Arc::new(Zeroizing::new(line.to_vec()))));
        }
        Err(Failure::new(
            format!(
                "the cluster secret is too short: {} bytes, minimum {BYTES_LEAST}",
                line.len()
            ),
            "generate one with `openssl rand -hex 32`",
        ))
    });
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if keys.len() <= KEYS_MOST {
        return Ok(keys);
    }
    Err(Failure::new(
        format!(
            "too many cluster secrets: {}, maximum {KEYS_MOST}",
            keys.len()
        ),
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

/// HMAC-SHA256 under a key of any length.
pub(super) fn keyed(key: &[u8]) -> Hmac<Sha256> {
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

    fn shown(secret: &Secret) -> Vec<String> {
        let keys = secret.keys().into_iter();
        keys.map(|key| String::from_utf8(key.0.to_vec()).unwrap())
            .collect()
    }

    #[test]
    fn a_secret_does_not_show() {
        let secret = Secret::new(b"a long enough secret").unwrap();
        assert_eq!(format!("{secret:?}"), "Secret(..)");
    }

    #[test]
    fn white_space_around_a_secret_is_not_part_of_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        std::fs::write(&file, "  a long enough secret\r\n").unwrap();
        let read = Secret::read(&file).unwrap();
        assert_eq!(shown(&read), ["a long enough secret"]);
    }

    #[test]
    fn a_comment_or_a_pem_header_is_no_secret() {
        for line in [
            "# The cluster's secret",
            "\u{feff}#The cluster's secret",
            "-----BEGIN PRIVATE KEY-----",
        ] {
            let failure =
                Secret::new(format!("{line}\na long enough secret").as_bytes()).unwrap_err();
            assert!(failure.what.contains("comment"), "{line}");
        }
        assert!(Secret::new(b"#k3!generated-password").is_ok());
    }

    #[test]
    fn there_may_be_several_one_a_line() {
        let secret = Secret::new(b"the one that is used\r\n  the one that goes\n").unwrap();
        assert_eq!(
            shown(&secret),
            ["the one that is used", "the one that goes"]
        );
        let many = b"a long enough secret\n".repeat(KEYS_MOST + 1);
        assert!(Secret::new(&many).is_err());
        assert!(Secret::new(b"a long enough secret\nshort").is_err());
    }

    #[test]
    fn a_short_secret_is_refused_and_the_error_says_how_to_make_one() {
        let failure = Secret::new(b"   fifteen bytes!\n").unwrap_err();
        assert!(failure.what.contains("14 bytes"), "{failure}");
        assert!(failure.remedy.contains("openssl rand"));
        assert!(Secret::read(Path::new("there/is/none")).is_err());
    }
}
