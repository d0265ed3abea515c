//! Connections from the tools to a server. `Client` is a blocking RESP client without pipelining, and `ClusterClient` sends
//! `RING` commands with it.

mod cluster;
pub(crate) mod connection;
#[doc(hidden)]
pub mod fuzz;
pub(crate) mod id;
pub(crate) mod libraries;
pub(crate) mod link;
mod pin;
pub(crate) mod server_sink;
pub(crate) mod status;

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::Reply;

use crate::resp::read_reply;
pub(crate) use cluster::ClusterClient;
use connection::protocol_error;
pub(crate) use link::{Link, ServerKind, password, user};

/// Exceeds the combined size of the largest key and value.
const MAX_REPLY_BYTES: usize = 1040 << 20;

/// The timeouts of a connection to a node.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The timeout for establishing the connection.
    pub connect: Duration,
    /// The timeout for a reply. A change to the cluster map waits up to five seconds for the meta range's leader.
    pub reply: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            reply: Duration::from_secs(10),
        }
    }
}

/// A blocking connection to a node's client port.
pub struct Client {
    stream: Link,
    input: Vec<u8>,
}

impl Client {
    /// Connects to `address`, given as `HOST:PORT`.
    pub fn connect(address: &str, timeouts: Timeouts) -> io::Result<Self> {
        Ok(Self {
            stream: Link::connect(address, timeouts.connect, timeouts.reply)?,
            input: Vec::new(),
        })
    }

    /// Sends a command and waits for its reply.
    pub fn request(&mut self, args: &[&str]) -> io::Result<Reply> {
        let arg = |arg: &&str| Reply::Bulk(Bytes::copy_from_slice(arg.as_bytes()));
        let mut request = Vec::new();
        Reply::Array(args.iter().map(arg).collect()).encode(&mut request);
        self.stream.write_all(&request)?;
        loop {
            if let Some((reply, len)) = read_reply(&self.input).map_err(protocol_error)? {
                self.input.drain(..len);
                return Ok(reply);
            }
            if self.input.len() > MAX_REPLY_BYTES {
                return Err(io::Error::other("the reply is too large"));
            }
            let mut buffer = [0; 64 * 1024];
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(len) => self.input.extend_from_slice(&buffer[..len]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Describes a connection error for the user.
pub fn describe_io_error(error: &io::Error) -> String {
    if let Some(cause) = tls_error(error) {
        return format!("TLS failed: {}", describe_tls(cause));
    }
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "timed out".to_owned(),
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::BrokenPipe => "connection closed by peer".to_owned(),
        // An error with an OS code comes from a file or a firewall, not from authentication.
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
            format!("authentication failed, check TRILITH_PASSWORD: {error}")
        }
        io::ErrorKind::InvalidData => format!("invalid RESP reply: {error}"),
        _ => error.to_string(),
    }
}

/// Returns the underlying TLS error, if any.
pub fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn describe_tls(error: &rustls::Error) -> String {
    use rustls::CertificateError::{NotValidForNameContext, Other, UnknownIssuer};
    let reason = match error {
        rustls::Error::InvalidCertificate(reason) => reason,
        rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired) => {
            return "the server requires a client certificate".into();
        }
        _ => return error.to_string(),
    };
    let reason = match reason {
        _ if *reason == pin::MISMATCH_ERROR => "is not the pinned one",
        UnknownIssuer => "is not signed by a trusted CA",
        NotValidForNameContext { presented, .. } if presented.is_empty() => {
            "has no subject alternative name"
        }
        // rustls does not export the type of this cause.
        Other(cause) if cause.to_string().contains("UnsupportedCertVersion") => {
            "is X.509 version 1, which has no subject alternative name"
        }
        _ => return error.to_string(),
    };
    format!("the server's certificate {reason}")
}

/// Returns advice for a connection error that suggests an incorrect address or incorrect credentials.
pub fn advice(error: &io::Error) -> Option<&'static str> {
    Some(match error.kind() {
        _ if tls_error(error).is_some() => {
            "check that this port uses TLS, and check TRILITH_TLS_CA, TRILITH_TLS_CERT and TRILITH_TLS_KEY"
        }
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
            "set TRILITH_PASSWORD to the user's password and, for a user other than default, set TRILITH_USER"
        }
        io::ErrorKind::InvalidInput => "specify the address as HOST:PORT, such as 127.0.0.1:6379",
        io::ErrorKind::InvalidData => {
            "use the node's client port, not its HTTP port; if the client port requires TLS, set TRILITH_TLS_CA"
        }
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::BrokenPipe => {
            "check that the node is running and that this is its client port, not its cluster bus port; if the \
             client port requires TLS, set TRILITH_TLS_CA"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_matches_the_error_kind() {
        for (kind, expected) in [
            (io::ErrorKind::PermissionDenied, "TRILITH_PASSWORD"),
            (io::ErrorKind::InvalidInput, "HOST:PORT"),
            (io::ErrorKind::InvalidData, "HTTP port"),
            (io::ErrorKind::UnexpectedEof, "cluster bus port"),
        ] {
            assert!(advice(&kind.into()).unwrap().contains(expected), "{kind}");
        }
        assert_eq!(advice(&io::ErrorKind::ConnectionRefused.into()), None);
    }
}
