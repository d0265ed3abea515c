//! The options of `serve` for access control.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use trilith_session::access::default_user_rules;
use zeroize::Zeroizing;

use super::archive::YesNo;

/// Authentication and ACL settings.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Authentication")]
pub struct AccessSettings {
    /// Password of the `default` user. A single node applies it at every start; a cluster applies it only if it has no
    /// password yet. An empty value neither sets nor removes a password.
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "TRILITH_REQUIREPASS",
        hide_env_values = true
    )]
    pub requirepass: Option<Password>,
    /// ACL file with one user per line, in the format of ACL LIST. Applied at startup if the cluster has no users or
    /// no password yet, and by ACL LOAD; written by ACL SAVE. The node does not start if the file is invalid.
    #[arg(long, value_name = "FILE", env = "TRILITH_ACLFILE")]
    pub aclfile: Option<PathBuf>,
    /// Accept only local clients while the `default` user has no password.
    #[arg(long, value_name = "YES|NO", value_enum, default_value_t = YesNo::Yes, env = "TRILITH_PROTECTED_MODE")]
    pub protected_mode: YesNo,
}

/// A password that is redacted in debug output. An empty one means no password.
#[derive(Clone)]
pub struct Password(Zeroizing<String>);

impl Password {
    /// Converts a password sent by a client. Invalid UTF-8 becomes U+FFFD.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(Zeroizing::new(String::from_utf8_lossy(bytes).into()))
    }

    /// The password in plain text.
    pub fn plaintext(&self) -> &str {
        &self.0
    }
}

impl FromStr for Password {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(Zeroizing::new(text.to_owned())))
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

impl AccessSettings {
    /// Whether a new node with these settings accepts any client without authentication.
    pub fn is_open_to_all(&self) -> bool {
        self.protected_mode == YesNo::No && self.password().is_none() && self.aclfile.is_none()
    }

    /// The password, unless it is absent or empty.
    pub(in crate::server) fn password(&self) -> Option<&[u8]> {
        let password = self.requirepass.as_ref()?.0.as_bytes();
        (!password.is_empty()).then_some(password)
    }

    /// Whether a password is given but empty, as when a script expands an unset variable.
    pub(in crate::server) fn has_empty_password(&self) -> bool {
        self.requirepass.is_some() && self.password().is_none()
    }

    /// Returns the initial ACL rules of the user `default`.
    pub(in crate::server) fn default_user_rules(&self) -> String {
        default_user_rules(self.password().unwrap_or_default())
    }
}
