//! Counts RESP2 replies as their bytes arrive, without building them.
//!
//! An error or a nil must never count as work done, not even inside an array: both are cheaper than a real reply.

use std::io;

/// Tracks the replies to one request.
#[derive(Default)]
pub struct ReplyCounter {
    /// Replies and array elements whose first line has not arrived.
    pending_count: u64,
    /// The remaining bytes of the current bulk string, including its CRLF.
    skip_bytes: usize,
    /// The start of a line that the last read split.
    partial: Vec<u8>,
    /// The first error or nil.
    pub error: Option<String>,
}

impl ReplyCounter {
    pub fn add_expected(&mut self, replies: u64) {
        self.pending_count += replies;
    }

    pub fn is_complete(&self) -> bool {
        self.pending_count == 0 && self.skip_bytes == 0
    }

    /// Consumes bytes up to the end of the expected replies, and returns the rest.
    pub fn feed<'a>(&mut self, mut bytes: &'a [u8]) -> io::Result<&'a [u8]> {
        if self.is_complete() {
            return Err(io::Error::other(unexpected(bytes)));
        }
        loop {
            let skipped = self.skip_bytes.min(bytes.len());
            self.skip_bytes -= skipped;
            bytes = &bytes[skipped..];
            if self.pending_count == 0 {
                return Ok(bytes);
            }
            let Some(end) = bytes.iter().position(|&byte| byte == b'\n') else {
                self.partial.extend_from_slice(bytes);
                return Ok(&[]);
            };
            let (line, rest) = bytes.split_at(end + 1);
            if self.partial.is_empty() {
                self.count_line(line)?;
            } else {
                let mut whole = std::mem::take(&mut self.partial);
                whole.extend_from_slice(line);
                self.count_line(&whole)?;
            }
            bytes = rest;
        }
    }

    fn count_line(&mut self, line: &[u8]) -> io::Result<()> {
        let malformed = || io::Error::other(unexpected(line));
        self.pending_count -= 1;
        match line {
            [b'+' | b':', ..] => {}
            [b'-', text @ .., b'\r', b'\n'] => {
                self.error
                    .get_or_insert_with(|| String::from_utf8_lossy(text).into());
            }
            [b'$' | b'*', b'-', ..] => {
                self.error.get_or_insert_with(|| unexpected(line));
            }
            [b'$', digits @ .., b'\r', b'\n'] => {
                self.skip_bytes = parse_length(digits).ok_or_else(malformed)? as usize + 2;
            }
            [b'*', digits @ .., b'\r', b'\n'] => {
                self.pending_count += u64::from(parse_length(digits).ok_or_else(malformed)?);
            }
            _ => return Err(malformed()),
        }
        Ok(())
    }
}

fn unexpected(reply: &[u8]) -> String {
    let text = String::from_utf8_lossy(reply.trim_ascii_end());
    format!("unexpected reply {text:?}")
}

fn parse_length(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0_u32, |length, &digit| {
        let digit = char::from(digit).to_digit(10)?;
        length.checked_mul(10)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_complete_at_their_last_byte_however_they_are_split() {
        let bytes = b"+OK\r\n*3\r\n:-1\r\n*0\r\n$0\r\n\r\n$11\r\n-not\r\n$1\r\nx\r\n";
        for size in 1..=bytes.len() {
            let mut replies = ReplyCounter::default();
            replies.add_expected(3);
            for chunk in bytes.chunks(size) {
                assert!(!replies.is_complete());
                assert!(replies.feed(chunk).unwrap().is_empty());
            }
            assert!(replies.is_complete() && replies.error.is_none());
        }
    }

    #[test]
    fn errors_nils_and_surplus_replies_are_rejected() {
        for text in [
            "-ERR no\r\n",
            "*2\r\n:1\r\n-ERR no\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "+OK\r\n+OK\r\n",
        ] {
            let mut replies = ReplyCounter::default();
            replies.add_expected(1);
            let is_rejected = match replies.feed(text.as_bytes()).unwrap() {
                [] => replies.error.is_some(),
                surplus => replies.feed(surplus).is_err(),
            };
            assert!(is_rejected, "{text:?}");
        }
    }
}
