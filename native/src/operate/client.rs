//! A blocking client: one connection, one question at a time.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use trilith::command::Reply;

use super::link::Link;
use crate::resp::read_reply;

/// The longest answer that is taken: more than the largest key and value together.
const REPLY_BYTES_MAX: usize = 1040 << 20;

/// How long a node is waited for.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// To accept a connection.
    pub connect: Duration,
    /// To answer. A change of the map waits up to five seconds for meta's leader.
    pub answer: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            answer: Duration::from_secs(10),
        }
    }
}

/// A connection.
pub struct Client {
    stream: Link,
    input: Vec<u8>,
}

impl Client {
    /// Connects to `address`, a host and a port.
    pub fn connect(address: &str, patience: Patience) -> io::Result<Self> {
        Ok(Self {
            stream: Link::connect(address, patience.connect, patience.answer)?,
            input: Vec::new(),
        })
    }

    /// Sends a command and waits for its reply.
    pub fn ask(&mut self, words: &[&str]) -> io::Result<Reply> {
        let word = |word: &&str| Reply::Bulk(Bytes::copy_from_slice(word.as_bytes()));
        let mut request = Vec::new();
        Reply::Array(words.iter().map(word).collect()).encode(&mut request);
        self.stream.write_all(&request)?;
        loop {
            let read = read_reply(&self.input);
            let read = read.map_err(|what| io::Error::new(io::ErrorKind::InvalidData, what))?;
            if let Some((reply, len)) = read {
                self.input.drain(..len);
                return Ok(reply);
            }
            if self.input.len() > REPLY_BYTES_MAX {
                return Err(io::Error::other("the reply is too large"));
            }
            let mut piece = [0; 64 * 1024];
            match self.stream.read(&mut piece) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(len) => self.input.extend_from_slice(&piece[..len]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// What an error of the connection means, in words.
pub fn in_words(error: &io::Error) -> String {
    if let Some(cause) = tls_error(error) {
        return format!("TLS failed: {}", describe_tls(cause));
    }
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "timed out".to_owned(),
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::BrokenPipe => "connection closed by peer".to_owned(),
        // One from the operating system is about a file or a firewall.
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
            format!("authentication failed, check TRILITH_PASSWORD: {error}")
        }
        io::ErrorKind::InvalidData => format!("invalid RESP reply: {error}"),
        _ => error.to_string(),
    }
}

/// The cause of an error, if it lies in TLS.
pub fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn describe_tls(error: &rustls::Error) -> String {
    use rustls::CertificateError::{NotValidForNameContext, Other, UnknownIssuer};
    let why = match error {
        rustls::Error::InvalidCertificate(why) => why,
        rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired) => {
            return "the server requires a client certificate".into();
        }
        _ => return error.to_string(),
    };
    let why = match why {
        _ if *why == super::pin::MISMATCH => "is not the pinned one",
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
    format!("the server's certificate {why}")
}

/// What to do about an error of a connection to a node, if it points to a mistake in the address or the credentials.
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
    fn the_advice_fits_the_error() {
        for (kind, part) in [
            (io::ErrorKind::PermissionDenied, "TRILITH_PASSWORD"),
            (io::ErrorKind::InvalidInput, "HOST:PORT"),
            (io::ErrorKind::InvalidData, "HTTP port"),
            (io::ErrorKind::UnexpectedEof, "cluster bus port"),
        ] {
            assert!(advice(&kind.into()).unwrap().contains(part), "{kind}");
        }
        assert_eq!(advice(&io::ErrorKind::ConnectionRefused.into()), None);
    }
}
