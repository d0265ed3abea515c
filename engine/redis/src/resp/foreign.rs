//! Detects other protocols that could be mistaken for inline commands.
//!
//! A web page can make a browser send HTTP to any port, including on the user's own machine. Parsed as inline commands, the
//! lines of the request and of its page-controlled body would be executed. The first HTTP line is therefore an error
//! regardless of its method (PUT and GET are valid commands). RESP arrays are not inspected, as a browser's request cannot
//! start with one.

use std::fmt;

/// A protocol other than RESP that was detected on a client connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForeignProtocol {
    /// The first line of an HTTP request.
    HttpRequest,
    /// An HTTP header line.
    HttpHeader,
    /// The beginning of a TLS handshake.
    Tls,
}

impl fmt::Display for ForeignProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HttpRequest => {
                "received an HTTP request on the Redis port; if this is an inline command, quote its last argument"
            }
            Self::HttpHeader => {
                "received an HTTP header on the Redis port; command names cannot contain a colon"
            }
            Self::Tls => "received a TLS handshake on a plaintext Redis port",
        })
    }
}

impl ForeignProtocol {
    /// Detects a protocol from the first byte of a request, as a line feed may never follow.
    pub(super) fn from_first_byte(byte: u8) -> Option<Self> {
        /// The content type of a TLS handshake record.
        const HANDSHAKE: u8 = 22;
        (byte == HANDSHAKE).then_some(Self::Tls)
    }

    /// Detects HTTP in a complete line; `None` for an inline command.
    pub(super) fn from_line(line: &[u8]) -> Option<Self> {
        if is_header(line) {
            return Some(Self::HttpHeader);
        }
        // METHOD TARGET VERSION. Some clients leave spaces in the target.
        let is_request =
            tokens(line).next_back().is_some_and(is_version) && tokens(line).nth(2).is_some();
        is_request.then_some(Self::HttpRequest)
    }

    /// Detects HTTP from the prefix of a line that exceeds the length limit.
    pub(super) fn from_line_prefix(line: &[u8]) -> Option<Self> {
        if is_header(line) {
            return Some(Self::HttpHeader);
        }
        let target = tokens(line).nth(1)?;
        let is_target = target.starts_with(b"/") || target.windows(3).any(|part| part == b"://");
        is_target.then_some(Self::HttpRequest)
    }
}

/// Splits a line at whitespace. Quotes are kept, so a quoted token never matches HTTP syntax.
fn tokens(line: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    line.split(u8::is_ascii_whitespace)
        .filter(|token| !token.is_empty())
}

/// Whether the line starts with a name and a colon. No command name contains a colon.
fn is_header(line: &[u8]) -> bool {
    let Some(token) = tokens(line).next() else {
        return false;
    };
    let name = token.iter().position(|byte| *byte == b':');
    let name = name.map_or(&b""[..], |end| &token[..end]);
    !name.is_empty() && !name.iter().any(|byte| matches!(byte, b'"' | b'\''))
}

/// Whether the token is `HTTP/` followed by a version, such as 1.1 or 2.
fn is_version(token: &[u8]) -> bool {
    let Some((b"HTTP/", version)) = token.split_at_checked(5) else {
        return false;
    };
    let is_digit_or_dot = |byte: &u8| byte.is_ascii_digit() || *byte == b'.';
    version.first().is_some_and(u8::is_ascii_digit) && version.iter().all(is_digit_or_dot)
}

#[cfg(test)]
mod tests {
    use super::ForeignProtocol::{self, HttpHeader, HttpRequest};
    use crate::command::table::TABLE;

    #[test]
    fn request_lines_are_detected_by_version_for_any_method_and_target() {
        for line in [
            "POST / HTTP/1.1",
            "PUT /key HTTP/1.1",
            "GET http://127.0.0.1:6379/ HTTP/1.0",
            "CONNECT 127.0.0.1:6379 HTTP/1.1",
            "OPTIONS * HTTP/1.1",
            "PRI * HTTP/2.0",
            "DEL keep HTTP/1.1",
            "FLUSHALL  /\tHTTP/3",
            "DEL /it's HTTP/1.1",
            "DEL /a \"b HTTP/1.1",
            " SET / HTTP/1.1 ",
        ] {
            let found = ForeignProtocol::from_line(line.as_bytes());
            assert_eq!(found, Some(HttpRequest), "{line}");
        }
    }

    #[test]
    fn headers_are_detected_by_a_colon_in_the_first_token() {
        for line in [
            "Host: 127.0.0.1:6379",
            "host:x",
            "X-Y:",
            "Set: k v",
            "DEL:k",
        ] {
            let found = ForeignProtocol::from_line(line.as_bytes());
            assert_eq!(found, Some(HttpHeader), "{line}");
        }
    }

    #[test]
    fn inline_commands_are_not_mistaken_for_http() {
        for line in [
            "",
            "PING",
            "SET Host: 127.0.0.1:6379",
            "GET user:1",
            "SET page \"GET / HTTP/1.1\"",
            "SET version 'HTTP/1.1'",
            "SET version \"HTTP/1.1\"",
            "SET HTTP/1.1 spoken",
            "GET HTTP/1.1",
            "SET / HTTP/",
            "SET / HTTP/x",
            "SET / XHTTP/1.1",
            "\"a:b\" c",
            ":1",
        ] {
            assert_eq!(ForeignProtocol::from_line(line.as_bytes()), None, "{line}");
        }
        for command in TABLE {
            let line = format!("{} http://a:1/ /b c:d", command.name);
            assert_eq!(ForeignProtocol::from_line(line.as_bytes()), None, "{line}");
        }
    }

    #[test]
    fn an_unterminated_line_is_detected_by_its_prefix() {
        let long = "x".repeat(100);
        for (line, expected) in [
            (format!("GET /{long}"), Some(HttpRequest)),
            (format!("GET http://h/{long}"), Some(HttpRequest)),
            (format!("Cookie: {long}"), Some(HttpHeader)),
            (format!("SET key {long}"), None),
            (long, None),
        ] {
            let found = ForeignProtocol::from_line_prefix(line.as_bytes());
            assert_eq!(found, expected, "{line}");
        }
    }
}
