//! The command line of `trilith follow`.

use std::path::PathBuf;

/// Copy everything from a Redis or Valkey that runs, keep up with it, and take over on request.
#[derive(Clone, Debug, clap::Args)]
pub struct FollowArgs {
    /// The source: `redis://HOST:PORT`, or `rediss://HOST:PORT` for TLS.
    ///
    /// The variables TRILITH_SOURCE_USER, TRILITH_SOURCE_PASSWORD and TRILITH_SOURCE_TLS_CA have what it asks for.
    #[arg(value_name = "URL", value_parser = parse_source)]
    pub source: String,

    /// The server to copy to: any node of a cluster.
    #[arg(long, value_name = "HOST:PORT")]
    pub at: String,

    /// Directory for the position that a later run resumes from, and for what is received before it can be applied.
    #[arg(long, value_name = "DIR", default_value = "trilith-follow")]
    pub state: PathBuf,

    /// Once it has caught up: make the source refuse writes, copy the rest, and end.
    ///
    /// If another trilith follow runs on the same --state, that one does it, and this one waits for it. Ending this
    /// one withdraws the request.
    #[arg(long)]
    pub take_over: bool,

    /// Nothing writes to the source any more: take over without changing its settings.
    #[arg(long, requires = "take_over")]
    pub writers_stopped: bool,

    /// Use SCAN, DUMP and keyspace events, even if the source allows PSYNC.
    #[arg(long)]
    pub scan: bool,

    /// Remove all keys and libraries of functions of the server at --at, if there is nothing to resume.
    #[arg(long)]
    pub allow_flush: bool,

    /// Pass over what Trilith does not hold, such as modules' values, and count it. The exit code is then 3.
    #[arg(long)]
    pub skip_unsupported: bool,

    /// Report in JSON, one object a line.
    #[arg(long)]
    pub json: bool,
}

/// The HOST:PORT of a URL.
fn parse_source(url: &str) -> Result<String, &'static str> {
    let address = match url.split_once("://") {
        None => url,
        Some(("redis" | "valkey", rest)) => rest,
        Some(("rediss" | "valkeys", rest)) => {
            let authority = std::env::var_os("TRILITH_SOURCE_TLS_CA");
            authority.ok_or(
                "TLS needs TRILITH_SOURCE_TLS_CA, a PEM file with the authorities to believe",
            )?;
            rest
        }
        Some(_) => return Err("it begins with redis:// or rediss://"),
    };
    let address = address.trim_end_matches('/');
    if address.contains('@') {
        return Err(
            "others can read a command line: use TRILITH_SOURCE_USER and TRILITH_SOURCE_PASSWORD",
        );
    }
    if address.is_empty() || address.contains(['/', '?']) {
        return Err("it names a host and a port, and nothing else: all databases are copied");
    }
    let has_port = address.contains(':') && !address.ends_with(']');
    Ok(format!("{address}{}", if has_port { "" } else { ":6379" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_a_host_and_a_port() {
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
