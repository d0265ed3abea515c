//! Parses requests from a connection's input buffer.
//!
//! The parser is resumable, so it runs in linear time however the input is split. Arguments are slices of the input buffer;
//! only inline requests are copied, because they must be unquoted. Most command names are replaced with interned strings.

use std::fmt;

use bytes::{Buf, Bytes, BytesMut};

use crate::command::{interned, parse_integer};

use super::foreign::ForeignProtocol;
use super::inline::split_args;
use super::line::{line_end, parse_short_header};

/// This many arguments are always allowed; a higher count is checked against the request size limit.
const MIN_ARG_COUNT_LIMIT: usize = 1024 * 1024;

/// The parser's memory overhead per argument.
const ARG_OVERHEAD_BYTES: usize = 64;

const MAX_ARG_BYTES: i64 = 512 * 1024 * 1024;

/// The maximum length of an inline request or a header line.
const MAX_LINE_BYTES: usize = 64 * 1024;

/// Limits the input that one connection can make the server buffer for an incomplete request.
const MAX_REQUEST_BYTES: usize = 1024 * 1024 * 1024;

/// Per-connection request limits, which may be lower than the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// The maximum length of an argument.
    pub max_arg_bytes: usize,
    /// The maximum length of a request.
    pub max_request_bytes: usize,
    /// Whether the client has yet to authenticate, which limits it to small requests.
    pub is_unauthenticated: bool,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            max_arg_bytes: MAX_ARG_BYTES as usize,
            max_request_bytes: MAX_REQUEST_BYTES,
            is_unauthenticated: false,
        }
    }
}

const MAX_UNAUTHENTICATED_ARGS: i64 = 10;
const MAX_UNAUTHENTICATED_ARG_BYTES: i64 = 16 * 1024;

/// A fatal parse error: the server sends it and closes the connection. The messages match Redis's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// The input is not a valid request.
    Malformed(String),
    /// The request exceeds [`RequestLimits::max_request_bytes`].
    TooLarge,
    /// The input is HTTP or TLS.
    Foreign(ForeignProtocol),
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(reason) => write!(f, "Protocol error: {reason}"),
            Self::TooLarge => f.write_str("Protocol error: request too large"),
            Self::Foreign(protocol) => write!(f, "Protocol error: {protocol}"),
        }
    }
}

impl std::error::Error for ProtocolError {}

fn malformed(reason: &str) -> ProtocolError {
    ProtocolError::Malformed(reason.to_owned())
}

/// The byte range of an argument.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) start: usize,
    pub(super) end: usize,
    /// Whether the range refers to the buffer of unescaped inline arguments rather than to the input.
    pub(super) is_inline: bool,
}

/// The incremental request parser of one connection.
#[derive(Debug, Default)]
pub struct RequestReader {
    /// Changes take effect from the next argument.
    pub limits: RequestLimits,
    /// The offset of the first unparsed byte.
    at: usize,
    /// The offset up to which the current line has been searched for its terminator.
    scanned: usize,
    /// The number of arguments of the current request that remain to be parsed.
    args_left: usize,
    /// The length of the current argument, once its header has been parsed.
    arg_len: Option<usize>,
    /// The arguments of all requests not yet taken, ending with those of any incomplete request.
    spans: Vec<Span>,
    /// For each complete request, its end index in `spans`.
    ends: Vec<usize>,
    /// The input offset after the last complete request.
    complete_bytes: usize,
    /// The arguments of inline requests, without quotes and escapes.
    unescaped: BytesMut,
    error: Option<ProtocolError>,
}

/// A batch of complete requests, in arrival order.
#[derive(Debug, Default)]
pub struct Requests {
    input: Bytes,
    unescaped: Bytes,
    spans: Vec<Span>,
    ends: Vec<usize>,
    next: usize,
}

impl Requests {
    /// The number of remaining requests.
    pub fn len(&self) -> usize {
        self.ends.len() - self.next
    }

    /// Whether all requests have been consumed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Replaces the contents of `args` with the arguments of the next request. Returns false if there is none.
    pub fn next_into(&mut self, args: &mut Vec<Bytes>) -> bool {
        let found = self.args_into(self.next, args);
        self.next += usize::from(found);
        found
    }

    /// Replaces the contents of `args` with the arguments of the request at `index`. Returns false, leaving `args`
    /// unchanged, if there is none.
    pub fn args_into(&self, index: usize, args: &mut Vec<Bytes>) -> bool {
        let Some(spans) = self.spans_of(index) else {
            return false;
        };
        args.clear();
        if let Some(first) = spans.first().filter(|first| !first.is_inline)
            && let Some(name) = interned(&self.input[first.start..first.end])
        {
            args.push(Bytes::from_static(name));
        }
        args.extend(spans[args.len()..].iter().map(|span| match span.is_inline {
            true => self.unescaped.slice(span.start..span.end),
            false => self.input.slice(span.start..span.end),
        }));
        true
    }

    /// The first two arguments of a non-inline request: usually the command name and a key.
    #[inline]
    pub fn first_two_args(&self, index: usize) -> Option<[&[u8]; 2]> {
        let args = self.spans_of(index)?.first_chunk::<2>()?;
        (!args[0].is_inline).then(|| args.map(|arg| &self.input[arg.start..arg.end]))
    }

    #[inline]
    fn spans_of(&self, index: usize) -> Option<&[Span]> {
        let end = *self.ends.get(index)?;
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some(&self.spans[start..end])
    }

    /// The number of requests consumed so far.
    pub fn consumed(&self) -> usize {
        self.next
    }

    /// Releases the input buffer, so that its memory can be reused.
    pub fn clear(&mut self) {
        self.input = Bytes::new();
        self.unescaped = Bytes::new();
        self.spans.clear();
        self.ends.clear();
        self.next = 0;
    }
}

impl RequestReader {
    /// Continues parsing `input`, which starts at the first byte not yet taken, until `limit` requests are complete or the
    /// input ends. Errors are sticky, but earlier requests can still be taken.
    pub fn read(&mut self, input: &[u8], limit: usize) {
        while self.error.is_none() && self.ends.len() < limit {
            if self.try_fast_path(input) {
                continue;
            }
            match self.step(input) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.error = Some(error),
            }
        }
        if self.error.is_none()
            && input.len() - self.complete_bytes > self.limits.max_request_bytes
            && self.ends.is_empty()
        {
            self.error = Some(ProtocolError::TooLarge);
        }
    }

    /// Moves the complete requests from `input` to `requests`, replacing its contents.
    pub fn take(&mut self, input: &mut BytesMut, requests: &mut Requests) {
        let arg_count = self.ends.last().copied().unwrap_or(0);
        requests.next = 0;
        requests.ends.clear();
        requests.spans.clear();
        std::mem::swap(&mut requests.ends, &mut self.ends);
        std::mem::swap(&mut requests.spans, &mut self.spans);
        // The arguments of an incomplete request stay in the parser.
        let complete_bytes = std::mem::take(&mut self.complete_bytes);
        self.spans
            .extend(requests.spans.drain(arg_count..).map(|span| Span {
                start: span.start - complete_bytes,
                end: span.end - complete_bytes,
                ..span
            }));
        self.at -= complete_bytes;
        self.scanned = self.scanned.saturating_sub(complete_bytes);
        if arg_count == 0 {
            // Blank lines only, or nothing.
            input.advance(complete_bytes);
            requests.input = Bytes::new();
        } else {
            requests.input = input.split_to(complete_bytes).freeze();
        }
        requests.unescaped = match self.unescaped.is_empty() {
            true => Bytes::new(),
            false => self.unescaped.split().freeze(),
        };
    }

    /// The number of complete requests.
    pub fn complete_count(&self) -> usize {
        self.ends.len()
    }

    /// The error that stopped parsing, to be reported after the preceding requests have been taken.
    pub fn error(&self) -> Option<&ProtocolError> {
        self.error.as_ref()
    }

    /// The number of bytes still missing from the current argument, so that the buffer can be grown once.
    pub fn bytes_needed(&self, buffered: usize) -> usize {
        match self.arg_len {
            Some(len) => (self.at + len + 2).saturating_sub(buffered),
            None => 0,
        }
    }

    /// The fast path: parses a request that is complete and has the common form. Otherwise returns false without side
    /// effects, and [`Self::step`] parses the request and reports any error.
    fn try_fast_path(&mut self, input: &[u8]) -> bool {
        if self.args_left > 0 || self.limits.is_unauthenticated {
            return false;
        }
        let Some((arg_count @ 1.., mut at)) = parse_short_header(input, self.at, b'*') else {
            return false;
        };
        let before = self.spans.len();
        for _ in 0..arg_count {
            match parse_short_header(input, at, b'$') {
                Some((len, start))
                    if len <= self.limits.max_arg_bytes && start + len + 2 <= input.len() =>
                {
                    let end = start + len;
                    self.spans.push(Span {
                        start,
                        end,
                        is_inline: false,
                    });
                    at = end + 2;
                }
                _ => {
                    self.spans.truncate(before);
                    return false;
                }
            }
        }
        self.at = at;
        self.finish();
        true
    }

    /// Parses one argument, header or inline request. Returns false if more input is needed.
    fn step(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        if let Some(len) = self.arg_len {
            let end = self.at + len;
            if input.len() < end + 2 {
                return Ok(false);
            }
            self.spans.push(Span {
                start: self.at,
                end,
                is_inline: false,
            });
            self.arg_len = None;
            self.at = end + 2;
            self.args_left -= 1;
            if self.args_left == 0 {
                self.finish();
            }
            return Ok(true);
        }
        let Some(&first) = input.get(self.at) else {
            return Ok(false);
        };
        if self.args_left > 0 {
            return self.read_bulk_header(input, first);
        }
        if first == b'*' {
            self.read_array_header(input)
        } else {
            self.read_inline(input)
        }
    }

    fn finish(&mut self) {
        self.ends.push(self.spans.len());
        self.complete_bytes = self.at;
    }

    /// Consumes a header line and returns the text after its type marker; `None` if the line is incomplete.
    fn read_header<'a>(
        &mut self,
        input: &'a [u8],
        too_long_message: &str,
    ) -> Result<Option<&'a [u8]>, ProtocolError> {
        match line_end(input, self.at, &mut self.scanned) {
            Some(end) => {
                let number = &input[self.at + 1..end];
                self.at = end + 2;
                Ok(Some(number))
            }
            None if input.len() - self.at > MAX_LINE_BYTES => Err(malformed(too_long_message)),
            None => Ok(None),
        }
    }

    fn read_array_header(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        let Some(number) = self.read_header(input, "too big mbulk count string")? else {
            return Ok(false);
        };
        match parse_integer(number) {
            Some(count) if self.limits.is_unauthenticated && count > MAX_UNAUTHENTICATED_ARGS => {
                Err(malformed("unauthenticated multibulk length"))
            }
            Some(count) if count <= self.max_arg_count() => {
                // A count of zero or less is an empty request, which gets no reply.
                self.args_left = usize::try_from(count).unwrap_or(0);
                if self.args_left == 0 {
                    self.skip_empty_request();
                }
                Ok(true)
            }
            _ => Err(malformed("invalid multibulk length")),
        }
    }

    fn max_arg_count(&self) -> i64 {
        let limit = MIN_ARG_COUNT_LIMIT.max(self.limits.max_request_bytes / ARG_OVERHEAD_BYTES);
        i64::try_from(limit).unwrap_or(i64::MAX)
    }

    fn read_bulk_header(&mut self, input: &[u8], first: u8) -> Result<bool, ProtocolError> {
        if first != b'$' {
            let escaped = char::from(first).escape_default();
            return Err(malformed(&format!("expected '$', got '{escaped}'")));
        }
        let Some(number) = self.read_header(input, "too big bulk count string")? else {
            return Ok(false);
        };
        let limit = i64::try_from(self.limits.max_arg_bytes).unwrap_or(MAX_ARG_BYTES);
        match parse_integer(number) {
            Some(len) if self.limits.is_unauthenticated && len > MAX_UNAUTHENTICATED_ARG_BYTES => {
                Err(malformed("unauthenticated bulk length"))
            }
            Some(len) if (0..=limit).contains(&len) => {
                self.arg_len = usize::try_from(len).ok();
                Ok(true)
            }
            _ => Err(malformed("invalid bulk length")),
        }
    }

    fn read_inline(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        if let Some(foreign) = ForeignProtocol::from_first_byte(input[self.at]) {
            return Err(ProtocolError::Foreign(foreign));
        }
        let from = self.scanned.max(self.at);
        let Some(offset) = input[from..].iter().position(|&byte| byte == b'\n') else {
            self.scanned = input.len();
            if input.len() - self.at > MAX_LINE_BYTES {
                return Err(match ForeignProtocol::from_line_prefix(&input[self.at..]) {
                    Some(foreign) => ProtocolError::Foreign(foreign),
                    None => malformed("too big inline request"),
                });
            }
            return Ok(false);
        };
        let line = &input[self.at..from + offset];
        // Checked before unquoting, as a URL may contain an unbalanced quote.
        if let Some(foreign) = ForeignProtocol::from_line(line) {
            return Err(ProtocolError::Foreign(foreign));
        }
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let before = self.spans.len();
        if !split_args(line, &mut self.unescaped, &mut self.spans) {
            self.spans.truncate(before);
            return Err(malformed("unbalanced quotes in request"));
        }
        self.at = from + offset + 1;
        if self.spans.len() == before {
            self.skip_empty_request();
        } else {
            self.finish();
        }
        Ok(true)
    }

    /// Skips an empty request. The next [`RequestReader::take`] discards its bytes.
    fn skip_empty_request(&mut self) {
        self.complete_bytes = self.at;
    }
}

#[cfg(test)]
mod tests;
