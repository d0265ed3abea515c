//! Reads an append-only file in order, with bounded memory, and distinguishes a torn tail from damage.
//!
//! A file that was being written when its process or machine died ends within a command, within a transaction (between
//! MULTI and EXEC), or in zeros that a file system has put where bytes had not arrived. That is a torn tail: everything
//! before it is whole. Anything else that is neither command nor annotation is damage, and an error.

use std::ops::Range;

use bytes::Bytes;

use super::checksum;
use super::front::{Front, front, value_of_set};
use super::line::Line;
use crate::archive::sparse::STRING_PART_BYTES;
use trilith_store::storage::{self, Object};
use trilith_store::{Error, Result};

/// How much is read at once, unless a command is longer.
const WINDOW_BYTES: u64 = 256 << 10;
/// The longest command: as long as Redis takes one.
const COMMAND_BYTES_MAX: u64 = 1 << 30;
/// The value of a SET is left in the file if it is longer than this.
const MAX_READ_VALUE_BYTES: u64 = 1 << 20;
/// The most bytes after such a value: its line's end, PXAT and a time.
const MAX_OPTION_BYTES: u64 = 64;

const DOING: &str = "reading the append-only file";

/// A command and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Its first byte in the file.
    pub offset: u64,
    /// Its words: never none.
    pub args: Vec<Bytes>,
    /// Where in the file the value of a `SET key value [PXAT ms]` is, if it is too long to be read whole. Its word is
    /// then empty.
    pub long_value: Option<Range<u64>>,
}

impl Command {
    /// Whether its name is `name`, which is in lower case.
    pub fn is(&self, name: &str) -> bool {
        self.args[0].eq_ignore_ascii_case(name.as_bytes())
    }

    /// Its arguments, if its name is `name` and they are `N` numbers.
    pub fn numbers<const N: usize>(&self, name: &str) -> Option<[u64; N]> {
        let words = self.args.get(1..).filter(|_| self.is(name))?;
        let numbers: Option<Vec<u64>> = words
            .iter()
            .map(|word| super::number::parse(word))
            .collect();
        numbers?.try_into().ok()
    }
}

/// An item of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A command, MULTI and EXEC included.
    Command(Command),
    /// An annotation.
    Annotation {
        /// Its first byte in the file.
        offset: u64,
        /// The line without its end.
        text: Bytes,
        /// Its meaning.
        line: Line,
    },
}

/// How a file's tail is torn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tear {
    /// The file ends within a command or an annotation.
    Command,
    /// The file ends between MULTI and EXEC.
    Transaction,
    /// The file has only zeros from some offset on.
    Zeros,
    /// The last write has no checksum behind it, or a wrong one. A [`Reader`] alone does not check them.
    Checksum,
}

impl Tear {
    /// A description for messages, which follows "the file".
    pub fn describe(self) -> &'static str {
        match self {
            Self::Checksum => "ends without a valid checksum",
            other => other.name(),
        }
    }

    /// The value in JSON reports, which must not change.
    pub fn name(self) -> &'static str {
        match self {
            Self::Command => "ends within a command",
            Self::Transaction => "ends within a transaction",
            Self::Zeros => "ends in zeros",
            Self::Checksum => "ends without a right checksum",
        }
    }
}

/// How a file ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ending {
    /// Everything before this offset is whole commands, transactions and annotations.
    pub whole: u64,
    /// Why there is more, if there is.
    pub tear: Option<Tear>,
}

/// Reads one file, from the front.
#[derive(Debug)]
pub struct Reader<R> {
    reader: R,
    object: Object,
    /// Where reading ends.
    len: u64,
    window: Bytes,
    /// Where the window begins in the file, and how far it has been read.
    start: u64,
    at: usize,
    /// Where the words of the present command lie in the window.
    words: Vec<Range<usize>>,
    /// Where a transaction begins that has not ended.
    multi: Option<u64>,
    tear: Option<Tear>,
}

impl<R: storage::Reader> Reader<R> {
    /// Reads what `reader` has of `object`.
    pub fn new(reader: R, object: Object) -> Self {
        let len = reader.len();
        Self {
            reader,
            object,
            len,
            window: Bytes::new(),
            start: 0,
            at: 0,
            words: Vec::new(),
            multi: None,
            tear: None,
        }
    }

    /// Reads from `offset` on: behind an RDB file that the file begins with.
    #[must_use]
    pub fn from(mut self, offset: u64) -> Self {
        self.start = offset.min(self.len);
        self
    }

    /// Reads no further than `offset`, as if the file ended there.
    #[must_use]
    pub fn upto(mut self, offset: u64) -> Self {
        self.len = self.len.min(offset);
        self
    }

    /// The object that is read.
    pub fn object(&self) -> &Object {
        &self.object
    }

    /// Where the next item begins.
    pub fn offset(&self) -> u64 {
        self.start + self.at as u64
    }

    /// The checksum of the bytes between two offsets.
    pub(super) async fn checksum(&self, from: u64, to: u64) -> Result<u32> {
        checksum::of_bytes(&self.reader, from, to).await
    }

    /// How the file ends, as far as it has been read: final once [`Reader::next`] has returned `None`.
    pub fn ending(&self) -> Ending {
        Ending {
            whole: self.multi.unwrap_or(self.offset()),
            tear: self.tear,
        }
    }

    /// The next item; `None` where the file ends or its tail is torn.
    ///
    /// # Errors
    /// `Corrupt` where there is neither a command nor an annotation, and more follows. Those of storage.
    pub async fn next(&mut self) -> Result<Option<Item>> {
        self.next_item(true).await
    }

    /// As [`Self::next`], but commands are only checked, which is faster.
    pub(crate) async fn next_annotation(&mut self) -> Result<Option<Item>> {
        self.next_item(false).await
    }

    async fn next_item(&mut self, wants_commands: bool) -> Result<Option<Item>> {
        if self.tear.is_some() {
            return Ok(None);
        }
        loop {
            let left = self.len - self.offset();
            if left == 0 {
                self.tear = self.multi.map(|_| Tear::Transaction);
                return Ok(None);
            }
            match front(&self.window[self.at..], &mut self.words) {
                Front::Command { bytes } => {
                    let command = wants_commands.then(|| self.command());
                    self.pass_command(bytes)?;
                    if let Some(command) = command {
                        return Ok(Some(Item::Command(command)));
                    }
                }
                Front::Line { bytes, text } => return self.take_line(bytes, text).map(Some),
                Front::Needs(bytes) if bytes > left => {
                    self.tear = Some(match self.is_zero_from(self.offset()).await? {
                        true => Tear::Zeros,
                        false => Tear::Command,
                    });
                    return Ok(None);
                }
                Front::Needs(bytes) => match self.take_long_set(bytes).await? {
                    Some(command) if wants_commands => return Ok(Some(Item::Command(command))),
                    Some(_) => {}
                    None => self.refill(bytes, left).await?,
                },
                Front::Wrong(behind, why) => {
                    let wrong = self.offset() + behind as u64;
                    if self.is_zero_from(wrong).await? {
                        self.tear = Some(Tear::Zeros);
                        return Ok(None);
                    }
                    return Err(self.corrupt(wrong, why));
                }
            }
        }
    }

    fn corrupt(&self, offset: u64, why: impl Into<String>) -> Error {
        Error::corrupt(DOING, why)
            .on(self.object.clone())
            .at(offset)
    }

    /// The command that was parsed last.
    fn command(&self) -> Command {
        let words = self.words.iter();
        let words = words.map(|word| self.window.slice(self.at + word.start..self.at + word.end));
        Command {
            offset: self.offset(),
            args: words.collect(),
            long_value: None,
        }
    }

    /// Moves past the command that was parsed last, and checks that transactions are well formed.
    fn pass_command(&mut self, bytes: usize) -> Result<()> {
        let (offset, name) = (
            self.offset(),
            &self.window[self.at..][self.words[0].clone()],
        );
        if name.eq_ignore_ascii_case(b"multi") && self.multi.replace(offset).is_some() {
            return Err(self.corrupt(offset, "nested MULTI"));
        }
        if name.eq_ignore_ascii_case(b"exec") && self.multi.take().is_none() {
            return Err(self.corrupt(offset, "EXEC without MULTI"));
        }
        self.at += bytes;
        Ok(())
    }

    /// Moves past the next command, which needs so many bytes, if it has a [long value](Command::long_value).
    async fn take_long_set(&mut self, needed: u64) -> Result<Option<Command>> {
        let (offset, bytes) = (self.offset(), &self.window[self.at..]);
        let is_long = (MAX_READ_VALUE_BYTES..=COMMAND_BYTES_MAX).contains(&needed);
        let Some((head, value)) = value_of_set(bytes, &self.words).filter(|_| is_long) else {
            return Ok(None);
        };
        let value = offset + value.start..offset + value.end;
        let mut short = [&bytes[..head], b"$0\r\n"].concat();
        let value_at = short.len();
        let option_bytes = (self.len - value.end).min(MAX_OPTION_BYTES) as u32;
        short.extend_from_slice(&read(&self.reader, value.end, option_bytes).await?);
        let Front::Command { bytes } = front(&short, &mut self.words) else {
            return Ok(None);
        };
        let short = Bytes::from(short);
        let args = Vec::from_iter(self.words.iter().map(|word| short.slice(word.clone())));
        match &args[3..] {
            [] => {}
            [option, _] if option.eq_ignore_ascii_case(b"pxat") => {}
            _ => return Ok(None),
        }
        (self.window, self.at) = (Bytes::new(), 0);
        self.start = value.end + (bytes - value_at) as u64;
        Ok(Some(Command {
            offset,
            args,
            long_value: Some(value),
        }))
    }

    /// Takes the first part off the rest of a [long value](Command::long_value); `None` once that is empty.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn next_part(&self, rest: &mut Range<u64>) -> Result<Option<Bytes>> {
        let len = (rest.end - rest.start).min(STRING_PART_BYTES as u64);
        if len == 0 {
            return Ok(None);
        }
        rest.start += len;
        read(&self.reader, rest.start - len, len as u32)
            .await
            .map(Some)
    }

    fn take_line(&mut self, bytes: usize, text: usize) -> Result<Item> {
        let offset = self.offset();
        let text = self.window.slice(self.at..self.at + text);
        let line = Line::of(&text);
        if line == Line::Damaged {
            return Err(self.corrupt(offset, "invalid timestamp in an annotation"));
        }
        self.at += bytes;
        Ok(Item::Annotation { offset, text, line })
    }

    /// Fills the window so that it begins with the next item and holds `needed` bytes of the `left` that there are.
    async fn refill(&mut self, needed: u64, left: u64) -> Result<()> {
        if needed > COMMAND_BYTES_MAX {
            return Err(self.corrupt(self.offset(), "command exceeds 1 GiB"));
        }
        // At least doubled, so that a command of many words is not parsed again for each window.
        let before = (self.window.len() - self.at) as u64;
        let wanted = needed.max(2 * before).max(WINDOW_BYTES);
        let wanted = wanted.min(left).min(u64::from(u32::MAX)) as u32;
        self.start = self.offset();
        self.at = 0;
        self.window = Bytes::new();
        self.window = read(&self.reader, self.start, wanted).await?;
        Ok(())
    }

    async fn is_zero_from(&self, mut offset: u64) -> Result<bool> {
        while offset < self.len {
            let bytes = (self.len - offset).min(WINDOW_BYTES) as u32;
            if read(&self.reader, offset, bytes)
                .await?
                .iter()
                .any(|&byte| byte != 0)
            {
                return Ok(false);
            }
            offset += u64::from(bytes);
        }
        Ok(true)
    }
}

async fn read<R: storage::Reader>(reader: &R, offset: u64, bytes: u32) -> Result<Bytes> {
    match reader.read_now(offset, bytes) {
        Some(read) => read,
        None => reader.read_at(offset, bytes).await,
    }
}
