//! Reading requests out of a connection's buffer.
//!
//! A reader remembers where it stands, so its work is linear however the input is cut. The words
//! of a request are slices of the buffer that it came in; only inline requests, which people type, are
//! copied, because their quotes have to be undone. Most command names are replaced by static ones.

use std::fmt;

use bytes::{Buf, Bytes, BytesMut};

use crate::command::{interned, parse_integer};

use super::foreign::Foreign;
use super::inline::split_words;
use super::line::{line_end, short_head};

/// A request may always have so many words; more of them count against its bytes.
const WORDS_ALWAYS: usize = 1024 * 1024;

/// What a word takes besides its text while it is read, in bytes.
const WORD_ROOM: usize = 64;

/// The longest word, in bytes.
const WORD_BYTES_MAX: i64 = 512 * 1024 * 1024;

/// The longest line, in bytes: an inline request, or the head of a word.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// The longest request, in bytes: what one connection may make the server hold before it is a command.
const REQUEST_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// What a request may be, where that is less than the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// The longest word, in bytes.
    pub word_bytes: usize,
    /// The longest request, in bytes.
    pub request_bytes: usize,
    /// The client is not authenticated: a password is all that it can have to say.
    pub is_stranger: bool,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            word_bytes: WORD_BYTES_MAX as usize,
            request_bytes: REQUEST_BYTES_MAX,
            is_stranger: false,
        }
    }
}

/// The most words of a stranger's request, and the longest of them in bytes.
const STRANGERS_WORDS_MAX: i64 = 10;
const STRANGERS_WORD_BYTES_MAX: i64 = 16 * 1024;

/// What makes a connection unreadable; it is told and closed. The texts are Redis's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// It is no request.
    Malformed(String),
    /// The request exceeds [`RequestLimits::request_bytes`].
    TooLarge,
    /// It is something that browsers send.
    Foreign(Foreign),
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(what) => write!(f, "Protocol error: {what}"),
            Self::TooLarge => f.write_str("Protocol error: request too large"),
            Self::Foreign(what) => write!(f, "Protocol error: {what}"),
        }
    }
}

impl std::error::Error for ProtocolError {}

fn malformed(what: &str) -> ProtocolError {
    ProtocolError::Malformed(what.to_owned())
}

/// Where a word lies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) start: usize,
    pub(super) end: usize,
    /// Whether in the copies of inline words rather than in the input.
    pub(super) copied: bool,
}

/// Reads requests; one for each connection.
#[derive(Debug, Default)]
pub struct RequestReader {
    /// What a request may be, from the next word on.
    pub limits: RequestLimits,
    /// Everything before this has been read.
    at: usize,
    /// How far the line at `at` was searched for its end.
    seen: usize,
    /// Words of the current request that are still to come.
    words_left: usize,
    /// The length of the word that is being read.
    word_bytes: Option<usize>,
    /// The words of all requests not yet taken; those of an unfinished one last.
    spans: Vec<Span>,
    /// For each complete request the number of spans up to its end.
    ends: Vec<usize>,
    /// Where in the input the last complete request ends.
    complete: usize,
    /// Inline words, their quotes undone.
    copies: BytesMut,
    error: Option<ProtocolError>,
}

/// Complete requests, in the order they came.
#[derive(Debug, Default)]
pub struct Requests {
    input: Bytes,
    copies: Bytes,
    spans: Vec<Span>,
    ends: Vec<usize>,
    next: usize,
}

impl Requests {
    /// How many are left.
    pub fn len(&self) -> usize {
        self.ends.len() - self.next
    }

    /// Whether none is left.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Puts the words of the next request into `words`, which need not be empty. False if there is none.
    pub fn next_into(&mut self, words: &mut Vec<Bytes>) -> bool {
        let is_there = self.words_into(self.next, words);
        self.next += usize::from(is_there);
        is_there
    }

    /// Puts the words of a request into `words`, counted from the first. False, and nothing changed, if there is none.
    pub fn words_into(&self, request: usize, words: &mut Vec<Bytes>) -> bool {
        let Some(spans) = self.spans_of(request) else {
            return false;
        };
        words.clear();
        if let Some(first) = spans.first().filter(|first| !first.copied)
            && let Some(name) = interned(&self.input[first.start..first.end])
        {
            words.push(Bytes::from_static(name));
        }
        words.extend(spans[words.len()..].iter().map(|span| {
            let from = if span.copied {
                &self.copies
            } else {
                &self.input
            };
            from.slice(span.start..span.end)
        }));
        true
    }

    /// The first two words of a request that is not inline: for most commands the name and a key.
    #[inline]
    pub fn head_of(&self, request: usize) -> Option<[&[u8]; 2]> {
        let words = self
            .spans_of(request)?
            .first_chunk::<2>()
            .filter(|words| !words[0].copied)?;
        Some(words.map(|word| &self.input[word.start..word.end]))
    }

    #[inline]
    fn spans_of(&self, request: usize) -> Option<&[Span]> {
        let end = *self.ends.get(request)?;
        let start = request.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some(&self.spans[start..end])
    }

    /// How many were handed out.
    pub fn handed_out(&self) -> usize {
        self.next
    }

    /// Lets go of the input, so that its room can be used again.
    pub fn clear(&mut self) {
        self.input = Bytes::new();
        self.copies = Bytes::new();
        self.spans.clear();
        self.ends.clear();
        self.next = 0;
    }
}

impl RequestReader {
    /// Reads on in `input`, which begins with what was not taken yet, until `limit` requests are
    /// complete or the input ends. An error stays: what came before it can still be taken.
    pub fn read(&mut self, input: &[u8], limit: usize) {
        while self.error.is_none() && self.ends.len() < limit {
            if self.whole_request(input) {
                continue;
            }
            match self.step(input) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.error = Some(error),
            }
        }
        if self.error.is_none()
            && input.len() - self.complete > self.limits.request_bytes
            && self.ends.is_empty()
        {
            self.error = Some(ProtocolError::TooLarge);
        }
    }

    /// Moves what is complete from `input` to `requests`, replacing what was there.
    pub fn take(&mut self, input: &mut BytesMut, requests: &mut Requests) {
        let words = self.ends.last().copied().unwrap_or(0);
        requests.next = 0;
        requests.ends.clear();
        requests.spans.clear();
        std::mem::swap(&mut requests.ends, &mut self.ends);
        std::mem::swap(&mut requests.spans, &mut self.spans);
        // The words of the request that is still under way stay here.
        let complete = std::mem::take(&mut self.complete);
        self.spans
            .extend(requests.spans.drain(words..).map(|span| Span {
                start: span.start - complete,
                end: span.end - complete,
                ..span
            }));
        self.at -= complete;
        self.seen = self.seen.saturating_sub(complete);
        if words == 0 {
            // Blank lines only, or nothing.
            input.advance(complete);
            requests.input = Bytes::new();
        } else {
            requests.input = input.split_to(complete).freeze();
        }
        requests.copies = match self.copies.is_empty() {
            true => Bytes::new(),
            false => self.copies.split().freeze(),
        };
    }

    /// How many requests are complete.
    pub fn complete(&self) -> usize {
        self.ends.len()
    }

    /// What makes the rest unreadable, once what came before it has been taken.
    pub fn error(&self) -> Option<&ProtocolError> {
        self.error.as_ref()
    }

    /// How many more bytes the word under way needs, so that room for them is made at once.
    pub fn bytes_wanted(&self, have: usize) -> usize {
        match self.word_bytes {
            Some(len) => (self.at + len + 2).saturating_sub(have),
            None => 0,
        }
    }

    /// Reads a request in one go if it has all arrived and is of the usual form. False, and nothing changed, if not:
    /// [`Self::step`] reads it then, and tells what is wrong with it.
    fn whole_request(&mut self, input: &[u8]) -> bool {
        if self.words_left > 0 || self.limits.is_stranger {
            return false;
        }
        let Some((words @ 1.., mut at)) = short_head(input, self.at, b'*') else {
            return false;
        };
        let before = self.spans.len();
        for _ in 0..words {
            match short_head(input, at, b'$') {
                Some((len, start))
                    if len <= self.limits.word_bytes && start + len + 2 <= input.len() =>
                {
                    let end = start + len;
                    self.spans.push(Span {
                        start,
                        end,
                        copied: false,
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

    /// Reads one thing: a word, a head or an inline request. False if it has not all arrived.
    fn step(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        if let Some(len) = self.word_bytes {
            let end = self.at + len;
            if input.len() < end + 2 {
                return Ok(false);
            }
            self.spans.push(Span {
                start: self.at,
                end,
                copied: false,
            });
            self.word_bytes = None;
            self.at = end + 2;
            self.words_left -= 1;
            if self.words_left == 0 {
                self.finish();
            }
            return Ok(true);
        }
        let Some(&first) = input.get(self.at) else {
            return Ok(false);
        };
        if self.words_left > 0 {
            return self.word_head(input, first);
        }
        if first == b'*' {
            self.request_head(input)
        } else {
            self.inline(input)
        }
    }

    fn finish(&mut self) {
        self.ends.push(self.spans.len());
        self.complete = self.at;
    }

    /// The number behind the mark of a head line; `None` if the line has not all arrived.
    fn head<'a>(
        &mut self,
        input: &'a [u8],
        too_big: &str,
    ) -> Result<Option<&'a [u8]>, ProtocolError> {
        match line_end(input, self.at, &mut self.seen) {
            Some(end) => {
                let number = &input[self.at + 1..end];
                self.at = end + 2;
                Ok(Some(number))
            }
            None if input.len() - self.at > LINE_BYTES_MAX => Err(malformed(too_big)),
            None => Ok(None),
        }
    }

    fn request_head(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        let Some(number) = self.head(input, "too big mbulk count string")? else {
            return Ok(false);
        };
        match parse_integer(number) {
            Some(words) if self.limits.is_stranger && words > STRANGERS_WORDS_MAX => {
                Err(malformed("unauthenticated multibulk length"))
            }
            Some(words) if words <= self.words_most() => {
                // None, or fewer: nothing is asked, nothing is answered.
                self.words_left = usize::try_from(words).unwrap_or(0);
                if self.words_left == 0 {
                    self.complete_nothing();
                }
                Ok(true)
            }
            _ => Err(malformed("invalid multibulk length")),
        }
    }

    fn words_most(&self) -> i64 {
        let most = WORDS_ALWAYS.max(self.limits.request_bytes / WORD_ROOM);
        i64::try_from(most).unwrap_or(i64::MAX)
    }

    fn word_head(&mut self, input: &[u8], first: u8) -> Result<bool, ProtocolError> {
        if first != b'$' {
            let shown = char::from(first).escape_default();
            return Err(malformed(&format!("expected '$', got '{shown}'")));
        }
        let Some(number) = self.head(input, "too big bulk count string")? else {
            return Ok(false);
        };
        let most = i64::try_from(self.limits.word_bytes).unwrap_or(WORD_BYTES_MAX);
        match parse_integer(number) {
            Some(len) if self.limits.is_stranger && len > STRANGERS_WORD_BYTES_MAX => {
                Err(malformed("unauthenticated bulk length"))
            }
            Some(len) if (0..=most).contains(&len) => {
                self.word_bytes = usize::try_from(len).ok();
                Ok(true)
            }
            _ => Err(malformed("invalid bulk length")),
        }
    }

    fn inline(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        if let Some(foreign) = Foreign::by_first_byte(input[self.at]) {
            return Err(ProtocolError::Foreign(foreign));
        }
        let from = self.seen.max(self.at);
        let Some(offset) = input[from..].iter().position(|&byte| byte == b'\n') else {
            self.seen = input.len();
            if input.len() - self.at > LINE_BYTES_MAX {
                return Err(match Foreign::by_beginning(&input[self.at..]) {
                    Some(foreign) => ProtocolError::Foreign(foreign),
                    None => malformed("too big inline request"),
                });
            }
            return Ok(false);
        };
        let line = &input[self.at..from + offset];
        // Before quotes are looked at: an address may have a single one.
        if let Some(foreign) = Foreign::by_line(line) {
            return Err(ProtocolError::Foreign(foreign));
        }
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let before = self.spans.len();
        if !split_words(line, &mut self.copies, &mut self.spans) {
            self.spans.truncate(before);
            return Err(malformed("unbalanced quotes in request"));
        }
        self.at = from + offset + 1;
        if self.spans.len() == before {
            self.complete_nothing();
        } else {
            self.finish();
        }
        Ok(true)
    }

    /// What was read is no request; it goes with the next [`RequestReader::take`].
    fn complete_nothing(&mut self) {
        self.complete = self.at;
    }
}

#[cfg(test)]
mod tests;
