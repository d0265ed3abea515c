//! Recognising other protocols, which could pass for inline commands.
//!
//! A browser sends HTTP to any port that a page names, also to one of the visitor's own machine. Read as inline
//! commands, the lines of such a request, and of the body that the page has chosen, would run. So the first line that
//! is HTTP is an error, whatever its method: PUT and GET are commands here. Arrays are not looked at: no browser can
//! begin with one.

use std::fmt;

/// What a client speaks in the place of this protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Foreign {
    /// The first line of an HTTP request.
    HttpRequest,
    /// A header of one.
    HttpHeader,
    /// The beginning of a TLS handshake.
    Tls,
}

impl fmt::Display for Foreign {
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

impl Foreign {
    /// What a connection speaks whose next request begins with this byte. A line feed may never follow.
    pub(super) fn by_first_byte(byte: u8) -> Option<Self> {
        /// The type of a TLS record that is part of a handshake.
        const HANDSHAKE: u8 = 22;
        (byte == HANDSHAKE).then_some(Self::Tls)
    }

    /// What a whole line is, if it is no inline command.
    pub(super) fn by_line(line: &[u8]) -> Option<Self> {
        if is_header(line) {
            return Some(Self::HttpHeader);
        }
        // METHOD TARGET VERSION. Some clients leave blanks in the target.
        let is_request =
            words(line).next_back().is_some_and(is_version) && words(line).nth(2).is_some();
        is_request.then_some(Self::HttpRequest)
    }

    /// What a line is that is too long to wait for its end.
    pub(super) fn by_beginning(line: &[u8]) -> Option<Self> {
        if is_header(line) {
            return Some(Self::HttpHeader);
        }
        let target = words(line).nth(1)?;
        let is_target = target.starts_with(b"/") || target.windows(3).any(|part| part == b"://");
        is_target.then_some(Self::HttpRequest)
    }
}

/// The words of a line as they stand there: one that has quotes keeps them, and so is none of HTTP's.
fn words(line: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    line.split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
}

/// Whether the line begins with a name and a colon. No command has one in its name.
fn is_header(line: &[u8]) -> bool {
    let Some(word) = words(line).next() else {
        return false;
    };
    let name = word.iter().position(|byte| *byte == b':');
    let name = name.map_or(&b""[..], |end| &word[..end]);
    !name.is_empty() && !name.iter().any(|byte| matches!(byte, b'"' | b'\''))
}

/// Whether the word is `HTTP/` and a version, such as 1.1 or 2.
fn is_version(word: &[u8]) -> bool {
    let Some((b"HTTP/", version)) = word.split_at_checked(5) else {
        return false;
    };
    version.first().is_some_and(u8::is_ascii_digit)
        && version
            .iter()
            .all(|byte| byte.is_ascii_digit() || *byte == b'.')
}

#[cfg(test)]
mod tests {
    use crate::command::table::TABLE;

    use super::*;

    #[test]
    fn request_lines_are_told_by_their_version_whatever_the_method_and_the_target() {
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
            let found = Foreign::by_line(line.as_bytes());
            assert_eq!(found, Some(Foreign::HttpRequest), "{line}");
        }
    }

    #[test]
    fn headers_are_told_by_the_colon_of_the_first_word() {
        for line in [
            "Host: 127.0.0.1:6379",
            "host:x",
            "X-Y:",
            "Set: k v",
            "DEL:k",
        ] {
            let found = Foreign::by_line(line.as_bytes());
            assert_eq!(found, Some(Foreign::HttpHeader), "{line}");
        }
    }

    #[test]
    fn inline_commands_are_let_through() {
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
            assert_eq!(Foreign::by_line(line.as_bytes()), None, "{line}");
        }
        for command in TABLE {
            let line = format!("{} http://a:1/ /b c:d", command.name);
            assert_eq!(Foreign::by_line(line.as_bytes()), None, "{line}");
        }
    }

    #[test]
    fn a_line_without_an_end_is_told_by_its_beginning() {
        let long = "x".repeat(100);
        for (line, found) in [
            (format!("GET /{long}"), Some(Foreign::HttpRequest)),
            (format!("GET http://h/{long}"), Some(Foreign::HttpRequest)),
            (format!("Cookie: {long}"), Some(Foreign::HttpHeader)),
            (format!("SET key {long}"), None),
            (long, None),
        ] {
            assert_eq!(Foreign::by_beginning(line.as_bytes()), found, "{line}");
        }
    }
}
