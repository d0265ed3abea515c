//! The command line of `trilith follow`.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;

use crate::tools::client::ServerKind;

/// Replicate from a running Redis, Valkey or Trilith server, and take over from it on request.
#[derive(Clone, Debug, clap::Args)]
pub struct FollowArgs {
    /// Source server: `redis://HOST:PORT`, or `rediss://HOST:PORT` for TLS.
    ///
    /// Set its credentials in TRILITH_SOURCE_USER and TRILITH_SOURCE_PASSWORD. TLS requires TRILITH_SOURCE_TLS_CA,
    /// the path of a PEM file with the trusted CA certificates, or TRILITH_SOURCE_TLS_PIN, that of the source's own
    /// certificate.
    #[arg(value_name = "URL", value_parser = SourceParser)]
    pub source: String,

    /// Address of the target server, or of any node in the target cluster.
    #[arg(long, value_name = "HOST:PORT")]
    pub at: String,

    /// Directory for the replication offset to resume from, and for buffering received data.
    #[arg(long, value_name = "DIR", default_value = "trilith-follow")]
    pub state: PathBuf,

    /// After catching up, block writes on the source, copy the remaining writes, and exit.
    ///
    /// If another trilith follow is running with the same --state, this command asks it to take over and waits.
    /// Stopping this command cancels the request.
    #[arg(long)]
    pub take_over: bool,

    /// Take over without blocking writes on the source. Use only after stopping all writers.
    #[arg(long, requires = "take_over")]
    pub writers_stopped: bool,

    /// Use SCAN, DUMP and keyspace notifications even if the source allows PSYNC.
    #[arg(long)]
    pub scan: bool,

    /// Delete the target's keys and function libraries if a full copy is required.
    #[arg(long)]
    pub allow_flush: bool,

    /// Skip unsupported data, such as module types, and list it in the report instead of failing.
    ///
    /// The exit code after the takeover is 3 if data was skipped.
    #[arg(long)]
    pub skip_unsupported: bool,

    /// Print progress and events as JSON, one object per line.
    #[arg(long)]
    pub json: bool,
}

/// Parses the source URL. Unlike a plain parser function, it does not echo the URL in errors, as it may contain a password.
#[derive(Clone)]
struct SourceParser;

impl TypedValueParser for SourceParser {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        _: Option<&clap::Arg>,
        url: &OsStr,
    ) -> Result<String, clap::Error> {
        parse_source(&url.to_string_lossy()).map_err(|reason| {
            let message = format!("invalid source URL: {reason}");
            command.clone().error(ErrorKind::ValueValidation, message)
        })
    }
}

/// Extracts `HOST:PORT` from a source URL.
fn parse_source(url: &str) -> Result<String, &'static str> {
    let address = match url.split_once("://") {
        None => url,
        Some(("redis" | "valkey", rest)) => rest,
        Some(("rediss" | "valkeys", rest)) => {
            ServerKind::Source.trusted_file().ok_or(
                "TLS requires TRILITH_SOURCE_TLS_CA, the path of a PEM file with the trusted CA certificates, or \
                 TRILITH_SOURCE_TLS_PIN, that of the source's own certificate",
            )?;
            rest
        }
        Some(_) => return Err("the URL must start with redis:// or rediss://"),
    };
    let address = address.trim_end_matches('/');
    if address.contains('@') {
        return Err(
            "credentials in the URL are visible to other users; set TRILITH_SOURCE_USER and \
             TRILITH_SOURCE_PASSWORD instead",
        );
    }
    if address.is_empty() || address.contains(['/', '?']) {
        return Err("the URL must contain only a host and port; all databases are copied");
    }
    let has_port = address.contains(':') && !address.ends_with(']');
    Ok(format!("{address}{}", if has_port { "" } else { ":6379" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_the_url_is_not_echoed() {
        let command = clap::Command::new("follow");
        let parsed = SourceParser.parse_ref(&command, None, OsStr::new("redis://:secret@old"));
        let error = parsed.unwrap_err();
        assert_eq!(error.exit_code(), 2);
        let text = error.to_string();
        assert!(text.contains("TRILITH_SOURCE_PASSWORD"), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }

    #[test]
    fn source_urls_parse_to_a_host_and_port() {
        for (url, address) in [
            ("redis://old:7/", "old:7"),
            ("old", "old:6379"),
            ("valkey://[::1]", "[::1]:6379"),
        ] {
            assert_eq!(parse_source(url).as_deref(), Ok(address));
        }
        for url in [
            "redis://",
            "http://old",
            "redis://:secret@old",
            "redis://old/2",
        ] {
            assert!(parse_source(url).is_err(), "{url}");
        }
    }
}
