//! The options of `serve` for access control.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use trilith_session::access::rules_of_default;
use zeroize::Zeroizing;

use crate::server::archive::Switch;

/// Access control.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Access")]
pub struct AccessSettings {
    /// Password of the user `default`. Applies if the cluster has none yet, and at every start of a node that is alone.
    /// An empty value sets none and removes none.
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "TRILITH_REQUIREPASS",
        hide_env_values = true
    )]
    pub requirepass: Option<Password>,
    /// File of users, one per line as ACL LIST shows them. Applies if the cluster has no users or no password yet, and
    /// on ACL LOAD; written by ACL SAVE. An invalid file prevents the start.
    #[arg(long, value_name = "FILE", env = "TRILITH_ACLFILE")]
    pub aclfile: Option<PathBuf>,
    /// Without a password, clients on this machine alone are let in.
    #[arg(long, value_name = "YES|NO", value_enum, default_value_t = Switch::Yes, env = "TRILITH_PROTECTED_MODE")]
    pub protected_mode: Switch,
}

/// A password that is never shown. An empty one is none.
#[derive(Clone)]
pub struct Password(Zeroizing<String>);

impl Password {
    /// What a client has sent. Bytes that are not UTF-8 become U+FFFD.
    pub fn of_bytes(bytes: &[u8]) -> Self {
        Self(Zeroizing::new(String::from_utf8_lossy(bytes).into()))
    }

    /// The password in plain text.
    pub fn reveal(&self) -> &str {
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
    /// Whether a node that is new lets every client in.
    pub fn is_open_to_all(&self) -> bool {
        self.protected_mode == Switch::No && self.password().is_none() && self.aclfile.is_none()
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

    /// The rules of the user `default` as long as no command has changed them.
    pub(in crate::server) fn of_default(&self) -> String {
        rules_of_default(self.password().unwrap_or_default())
    }
}
