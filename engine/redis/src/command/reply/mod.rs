//! Replies, and their wire encoding in RESP2 and RESP3.

mod decode;
pub(crate) mod deferred;
pub(crate) mod long;
pub(crate) mod quota;
pub(crate) mod stream;

use std::borrow::Cow;

use bytes::Bytes;
use serde::Serialize;

use super::number::format_integer;
use crate::frame;
use long::{LongReply, Shape};
use trilith_store::{Error, ErrorKind};

/// The reply to one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
// With a one-byte tag, a reply is copied in unaligned pieces, and reading those back stalls the CPU.
#[repr(usize)]
pub enum Reply {
    /// A simple string, such as `OK`.
    Simple(Cow<'static, str>),
    /// An error: an upper-case code, a space, and a message.
    Error(Cow<'static, str>),
    /// An integer.
    Int(i64),
    /// A bulk string.
    Bulk(Bytes),
    /// A null bulk string.
    Null,
    /// A null array.
    NullArray,
    /// An array.
    Array(Vec<Reply>),
    /// A map; a flat array in RESP2.
    Map(Vec<(Reply, Reply)>),
    /// An unordered set; an array in RESP2.
    Set(Vec<Reply>),
    /// Human-readable text; a bulk string in RESP2.
    Verbatim(String),
    /// A formatted floating-point number; a bulk string in RESP2.
    Double(Bytes),
    /// An array of pairs; a flat array in RESP2.
    Pairs(Vec<(Reply, Reply)>),
    /// A map; an array of pairs in RESP2.
    Keyed(Vec<(Reply, Reply)>),
    /// A boolean; 1 or 0 in RESP2.
    Bool(bool),
    /// The digits of an arbitrary-precision integer; a bulk string in RESP2.
    BigNumber(Bytes),
    /// A verbatim string prefixed with its three-byte format and a colon; only the text in RESP2.
    Formatted(Bytes),
    /// A placeholder for a paged reply: its shape, its length, and the index of its pager in a `State` or on another node.
    Paged((Shape, u64, u64)),
    /// A reply that is still to be read page by page. Returned only to callers that accept paging.
    #[serde(skip)]
    Long(LongReply),
    /// A shape, the number of elements or pairs, and their pre-encoded bulk strings. Returned only to callers that accept
    /// paging.
    #[serde(skip)]
    Encoded(Shape, u32, Vec<u8>),
}

impl Reply {
    /// The status `OK`.
    pub const OK: Self = Self::Simple(Cow::Borrowed("OK"));

    /// Creates an error from static text that includes the error code.
    pub const fn error(text: &'static str) -> Self {
        Self::Error(Cow::Borrowed(text))
    }

    /// The error for arguments that do not match the command's syntax.
    pub const SYNTAX: Self = Self::error("ERR syntax error");

    /// The error for a key whose value has the wrong type for the command.
    pub const WRONG_TYPE: Self =
        Self::error("WRONGTYPE Operation against a key holding the wrong kind of value");

    /// The error for an argument that is not a valid integer.
    pub const NOT_AN_INTEGER: Self = Self::error("ERR value is not an integer or out of range");

    /// The error for a wrong number of arguments to `command`. Subcommands are written as `client|setname`.
    pub fn wrong_arity(command: &str) -> Self {
        Self::Error(format!("ERR wrong number of arguments for '{command}' command").into())
    }

    /// The error for an invalid TTL or expiry time.
    pub fn invalid_expire(command: &str) -> Self {
        Self::Error(format!("ERR invalid expire time in '{command}' command").into())
    }

    /// Creates a bulk string from owned text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::Bulk(Bytes::from(text.into().into_bytes()))
    }

    /// Creates a bulk string from static text.
    pub const fn fixed(text: &'static str) -> Self {
        Self::Bulk(Bytes::from_static(text.as_bytes()))
    }

    /// Whether this is an error reply.
    pub fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }

    /// Returns an upper bound on the reply's size, in memory or encoded. The same on every platform.
    #[inline]
    pub fn logical_bytes(&self) -> u64 {
        const ITEM_OVERHEAD_BYTES: u64 = 48;
        match self {
            Self::Bulk(bytes) => ITEM_OVERHEAD_BYTES + bytes.len() as u64,
            _ => ITEM_OVERHEAD_BYTES + self.content_bytes(),
        }
    }

    fn content_bytes(&self) -> u64 {
        let pair = |(first, second): &(Self, Self)| first.logical_bytes() + second.logical_bytes();
        match self {
            Self::Bulk(bytes)
            | Self::Double(bytes)
            | Self::BigNumber(bytes)
            | Self::Formatted(bytes) => bytes.len() as u64,
            Self::Verbatim(text) => text.len() as u64,
            Self::Encoded(_, _, bulks) => bulks.len() as u64,
            Self::Array(items) | Self::Set(items) => items.iter().map(Self::logical_bytes).sum(),
            Self::Map(pairs) | Self::Pairs(pairs) | Self::Keyed(pairs) => {
                pairs.iter().map(pair).sum()
            }
            // Not counted, so that rewording a message cannot change which transactions fit in the quota.
            Self::Simple(_) | Self::Error(_) => 0,
            Self::Int(_) | Self::Bool(_) | Self::Null | Self::NullArray | Self::Paged(_) => 0,
            // The first pages may already have been read.
            Self::Long(_) => 1 << 20,
        }
    }

    /// Appends the RESP2 encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        Encoder::new(out, Protocol::Resp2).reply(self);
    }
}

/// Converts an engine error to a reply that states the request's outcome, and then what to do.
impl From<&Error> for Reply {
    fn from(error: &Error) -> Self {
        let text = match error.kind() {
            ErrorKind::Full => format!(
                "READONLY out of disk space; nothing was written; free some space and writes resume automatically \
                 ({error})"
            ),
            ErrorKind::ReadOnly => format!(
                "READONLY the store is read-only; nothing was written; check the server log and retry later ({error})"
            ),
            ErrorKind::Unknown => format!(
                "UNKNOWN the outcome of this write is unknown; read the key before retrying ({error})"
            ),
            ErrorKind::Closed => {
                "IOERR the store is closed; reconnect after the server restarts".to_owned()
            }
            ErrorKind::OutOfDescriptors => format!("IOERR cannot open a file ({error})"),
            ErrorKind::Invalid => format!("ERR {error}"),
            ErrorKind::Corrupt | ErrorKind::Missing => format!(
                "IOERR stored data is corrupt or missing; run `trilith verify` to find the extent, then restore it \
                 ({error})"
            ),
            ErrorKind::Newer => format!(
                "IOERR stored data was written by a newer version of Trilith; upgrade this node ({error})"
            ),
            _ => format!("IOERR storage error; check the disk and the server log ({error})"),
        };
        Self::Error(text.into())
    }
}

impl From<Error> for Reply {
    fn from(error: Error) -> Self {
        Self::from(&error)
    }
}

/// The RESP version of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// The protocol that every client supports.
    #[default]
    Resp2,
    /// The protocol selected by HELLO 3, which has maps and a single null type.
    Resp3,
}

/// Writes replies one after another into a buffer.
#[derive(Debug)]
pub struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> Encoder<'a> {
    /// Creates an encoder that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Self {
        Self { out, protocol }
    }

    /// Writes an out-of-band message: a push in RESP3, and an array in RESP2.
    pub fn push(&mut self, items: &[Reply]) {
        let type_byte = match self.protocol {
            Protocol::Resp2 => b'*',
            Protocol::Resp3 => b'>',
        };
        self.aggregate(type_byte, items);
    }

    fn aggregate(&mut self, type_byte: u8, items: &[Reply]) {
        self.header(type_byte, items.len());
        for item in items {
            self.reply(item);
        }
    }

    /// Writes a complete reply.
    pub fn reply(&mut self, reply: &Reply) {
        match reply {
            Reply::Simple(text) => self.line(b'+', text),
            Reply::Error(text) => self.line(b'-', text),
            Reply::Int(number) => self.int(*number),
            Reply::Bulk(bytes) => self.bulk(bytes),
            Reply::Null => self.null(),
            Reply::NullArray => match self.protocol {
                Protocol::Resp2 => self.out.extend_from_slice(b"*-1\r\n"),
                Protocol::Resp3 => self.null(),
            },
            Reply::Array(items) => self.aggregate(b'*', items),
            Reply::Set(items) => {
                self.begin(Shape::Set, items.len());
                items.iter().for_each(|item| self.reply(item));
            }
            Reply::Verbatim(text) => self.formatted(&[b"txt:", text.as_bytes()].concat()),
            Reply::Double(text) => match self.protocol {
                Protocol::Resp2 => self.bulk(text),
                Protocol::Resp3 => self.line(b',', &String::from_utf8_lossy(text)),
            },
            Reply::Bool(value) => match self.protocol {
                Protocol::Resp2 => self.int(i64::from(*value)),
                Protocol::Resp3 => self.line(b'#', if *value { "t" } else { "f" }),
            },
            Reply::BigNumber(digits) => match self.protocol {
                Protocol::Resp2 => self.bulk(digits),
                Protocol::Resp3 => self.line(b'(', &String::from_utf8_lossy(digits)),
            },
            Reply::Formatted(text) => self.formatted(text),
            Reply::Pairs(pairs) => {
                self.begin(Shape::Pairs, pairs.len());
                for (first, second) in pairs {
                    self.pair(first, second);
                }
            }
            Reply::Keyed(pairs) => {
                self.keyed_header(pairs.len());
                for (key, value) in pairs {
                    self.key(key);
                    self.reply(value);
                }
            }
            Reply::Map(pairs) => {
                self.begin(Shape::Map, pairs.len());
                for (key, value) in pairs {
                    self.reply(key);
                    self.reply(value);
                }
            }
            Reply::Encoded(shape, len, bulks) => {
                self.begin(*shape, *len as usize);
                self.out.extend_from_slice(bulks);
            }
            Reply::Paged(_) | Reply::Long(_) => {
                self.line(b'-', "ERR internal error: unexpected paged reply")
            }
        }
    }

    fn formatted(&mut self, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.get(4..).unwrap_or_default()),
            Protocol::Resp3 => {
                self.header(b'=', text.len());
                self.out.extend_from_slice(text);
                self.out.extend_from_slice(b"\r\n");
            }
        }
    }

    /// Writes the header for `len` elements or pairs.
    pub(super) fn begin(&mut self, shape: Shape, len: usize) {
        match (self.protocol, shape) {
            (Protocol::Resp2, Shape::Map | Shape::Pairs) => self.header(b'*', 2 * len),
            (Protocol::Resp3, Shape::Map) => self.header(b'%', len),
            (Protocol::Resp3, Shape::Set) => self.header(b'~', len),
            (_, Shape::Bulk) => self.bulk_header(len),
            _ => self.header(b'*', len),
        }
    }

    /// Writes the header of a [`Reply::Keyed`].
    pub(super) fn keyed_header(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.array_header(len),
            Protocol::Resp3 => self.begin(Shape::Map, len),
        }
    }

    /// Writes a key of a [`Reply::Keyed`]. Its value must follow.
    pub(super) fn key(&mut self, key: &Reply) {
        if self.protocol == Protocol::Resp2 {
            self.array_header(2);
        }
        self.reply(key);
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Writes one element of a [`Reply::Pairs`].
    pub(super) fn pair(&mut self, first: &Reply, second: &Reply) {
        if self.protocol == Protocol::Resp3 {
            self.array_header(2);
        }
        self.reply(first);
        self.reply(second);
    }

    /// Writes a bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        frame::bulk(self.out, bytes);
    }

    /// Writes a bulk string's header. `len` bytes and CRLF must follow.
    #[inline]
    pub fn bulk_header(&mut self, len: usize) {
        self.header(b'$', len);
    }

    /// Writes an integer.
    #[inline]
    pub fn int(&mut self, number: i64) {
        self.out.push(b':');
        format_integer(self.out, number);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Writes a null.
    #[inline]
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes an array header. `len` replies must follow.
    #[inline]
    pub fn array_header(&mut self, len: usize) {
        self.header(b'*', len);
    }

    fn header(&mut self, type_byte: u8, len: usize) {
        frame::header(self.out, type_byte, len);
    }

    fn line(&mut self, type_byte: u8, text: &str) {
        self.out.push(type_byte);
        // Replace CR and LF, with which quoted client input could forge a reply.
        self.out.extend(text.bytes().map(|byte| match byte {
            b'\r' | b'\n' => b' ',
            other => other,
        }));
        self.out.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resp2(reply: &Reply) -> String {
        let mut out = Vec::new();
        reply.encode(&mut out);
        String::from_utf8(out).unwrap()
    }

    fn resp3(reply: &Reply) -> String {
        let mut out = Vec::new();
        Encoder::new(&mut out, Protocol::Resp3).reply(reply);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn basic_replies_are_encoded_in_resp2() {
        assert_eq!(resp2(&Reply::OK), "+OK\r\n");
        assert_eq!(resp2(&Reply::SYNTAX), "-ERR syntax error\r\n");
        assert_eq!(resp2(&Reply::Int(i64::MIN)), ":-9223372036854775808\r\n");
        assert_eq!(resp2(&Reply::fixed("a\r\nb")), "$4\r\na\r\nb\r\n");
        assert_eq!(resp2(&Reply::fixed("")), "$0\r\n\r\n");
        assert_eq!(resp2(&Reply::Null), "$-1\r\n");
        assert_eq!(resp2(&Reply::NullArray), "*-1\r\n");
        let nested = Reply::Array(vec![Reply::Int(1), Reply::Array(vec![])]);
        assert_eq!(resp2(&nested), "*2\r\n:1\r\n*0\r\n");
    }

    #[test]
    fn a_map_is_flat_in_resp2_and_a_map_in_resp3() {
        let map = Reply::Map(vec![(Reply::fixed("a"), Reply::Null)]);
        assert_eq!(resp2(&map), "*2\r\n$1\r\na\r\n$-1\r\n");
        assert_eq!(resp3(&map), "%1\r\n$1\r\na\r\n_\r\n");
        assert_eq!(resp3(&Reply::NullArray), "_\r\n");
    }

    #[test]
    fn sets_and_verbatim_text_fall_back_to_arrays_and_bulk_strings_in_resp2() {
        let set = Reply::Set(vec![Reply::Int(1)]);
        assert_eq!(resp2(&set), "*1\r\n:1\r\n");
        assert_eq!(resp3(&set), "~1\r\n:1\r\n");
        let text = Reply::Verbatim("größer\n".to_owned());
        assert_eq!(resp2(&text), "$9\r\ngrößer\n\r\n");
        assert_eq!(resp3(&text), "=13\r\ntxt:größer\n\r\n");
    }

    #[test]
    fn crlf_in_an_error_is_replaced_with_spaces() {
        let reply = Reply::Error("ERR no 'x\r\n+OK'".to_owned().into());
        assert_eq!(resp2(&reply), "-ERR no 'x  +OK'\r\n");
    }

    #[test]
    fn an_unknown_outcome_has_its_own_code() {
        let error = Error::new(ErrorKind::Unknown, "syncing", "gone");
        let Reply::Error(text) = Reply::from(&error) else {
            panic!("not an error");
        };
        assert!(text.starts_with("UNKNOWN the outcome of this write is unknown"));
    }
}
