//! Scans a file without interpreting its commands: how much it holds, of which time, and how far it is whole.

use super::line::Line;
use super::missing::ranges_of_line;
use super::positions::Positions;
use super::reader::{Command, Ending, Item, Reader, Tear};
use super::{checksum, encode};
use trilith_store::sorted::SortedSet;
use trilith_store::{Error, Result, storage};

const DOING: &str = "reading the append-only file";

/// An offset from which on a file is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The offset of the annotation.
    pub offset: u64,
    /// The second of the missing change.
    pub seconds: u64,
    /// The ranges of which it is incomplete; `None` if it may be any.
    pub of: Option<SortedSet<u32>>,
}

/// The result of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scan {
    /// Bytes that are whole commands, transactions and annotations.
    pub whole: u64,
    /// Why there are more bytes, if there are.
    pub tear: Option<Tear>,
    /// Commands, MULTI and EXEC included.
    pub commands: u64,
    /// The first and the last time in it, in seconds.
    pub times: Option<(u64, u64)>,
    /// The gaps in it.
    pub gaps: Vec<Gap>,
    /// The positions up to which it has everything.
    pub positions: Positions,
    /// The offset at which the file has to be cut for the requested time; `None` if it has no later times.
    pub cut: Option<u64>,
    /// The positions up to which the part before the cut has everything.
    pub reached: Positions,
    /// The end of the last FLUSHALL before the cut: nothing of what comes before it is left.
    pub emptied: Option<u64>,
    /// The offset of each SWAPDB, and its databases.
    pub swaps: Vec<(u64, [u64; 2])>,
}

impl Scan {
    /// The end of the part to be read.
    pub fn end(&self) -> u64 {
        self.cut.map_or(self.whole, |cut| cut.min(self.whole))
    }
}

/// Scans a file.
#[derive(Debug)]
pub struct Scanner<R> {
    reader: Reader<R>,
    /// The last second that was requested.
    until: Option<u64>,
    /// The next checksum covers the bytes from here on.
    summed: u64,
    /// The last checksum was wrong: it covers the bytes from here on.
    wrong: Option<u64>,
    /// The offset of a `#BEGIN` that no annotation has followed yet, and [`Scan::emptied`] as it was there.
    run: Option<(u64, Option<u64>)>,
    found: Scan,
}

impl<R: storage::Reader> Scanner<R> {
    /// Scans what `reader` reads.
    pub fn new(reader: Reader<R>) -> Self {
        Self {
            summed: reader.offset(),
            wrong: None,
            run: None,
            reader,
            until: None,
            found: Scan::default(),
        }
    }

    /// Also finds where the file has to be cut so that it holds nothing later than this second: before the first
    /// annotation of a later one, as redis-check-aof cuts it; if that is within a transaction, before the transaction.
    #[must_use]
    pub fn until(mut self, seconds: Option<u64>) -> Self {
        self.until = seconds;
        self
    }

    /// Reads one item: the command, or `None` for an annotation. `Ok(None)` where the file ends.
    ///
    /// # Errors
    /// As [`Reader::next`]; `Corrupt` too if a checksum was wrong and a right one follows. Where none follows the tail
    /// is torn, as a loss of power may leave it.
    pub async fn step(&mut self) -> Result<Option<Option<Command>>> {
        let whole = self.reader.ending().whole;
        Ok(match self.reader.next().await? {
            None => None,
            Some(Item::Command(command)) => {
                self.found.commands += 1;
                if self.found.cut.is_none() && command.is("flushall") {
                    self.found.emptied = Some(self.reader.offset());
                }
                if let Some(databases) = command.numbers("swapdb") {
                    self.found.swaps.push((command.offset, databases));
                }
                Some(Some(command))
            }
            Some(Item::Annotation { offset, text, line }) => {
                self.run = (text == encode::BEGIN).then_some((offset, self.found.emptied));
                match line {
                    Line::Timestamp(seconds) => self.at_time(seconds, whole),
                    Line::Gap(seconds) => {
                        let of = None;
                        self.found.gaps.push(Gap {
                            offset,
                            seconds,
                            of,
                        });
                        self.cut_if_later(seconds, whole);
                    }
                    Line::Positions => {
                        self.found.positions.read(&text);
                        if self.found.cut.is_none() {
                            self.found.reached.read(&text);
                        }
                    }
                    Line::Other => match (ranges_of_line(&text), self.found.gaps.last_mut()) {
                        (Some(of), Some(gap)) => gap.of = Some(of),
                        _ => self.check(&text, offset).await?,
                    },
                    Line::Damaged => {}
                }
                Some(None)
            }
        })
    }

    /// If an annotation is a checksum, verifies it.
    async fn check(&mut self, text: &[u8], offset: u64) -> Result<()> {
        let Some(sum) = checksum::of_line(text) else {
            return Ok(());
        };
        let is_right = sum == self.reader.checksum(self.summed, offset).await?;
        match (is_right, self.wrong) {
            (true, Some(wrong)) => {
                let error = Error::corrupt(DOING, "checksum mismatch");
                return Err(error.on(self.reader.object().clone()).at(wrong));
            }
            (false, None) => self.wrong = Some(self.summed),
            _ => {}
        }
        self.summed = self.reader.offset();
        Ok(())
    }

    fn at_time(&mut self, seconds: u64, whole: u64) {
        let (first, last) = self.found.times.unwrap_or((seconds, seconds));
        self.found.times = Some((first.min(seconds), last.max(seconds)));
        self.cut_if_later(seconds, whole);
    }

    fn cut_if_later(&mut self, seconds: u64, whole: u64) {
        if self.until.is_some_and(|until| seconds > until) {
            self.found.cut.get_or_insert(whole);
        }
    }

    /// The present offset.
    pub fn offset(&self) -> u64 {
        self.reader.offset()
    }

    /// Ends the scan.
    pub fn finish(mut self) -> Scan {
        let Ending { whole, tear } = self.reader.ending();
        self.found.whole = whole;
        self.found.tear = tear;
        if let Some((offset, emptied)) = self.run {
            // The run may end in the middle of a transaction.
            self.found.whole = whole.min(offset);
            self.found.tear = tear.or(Some(Tear::Checksum));
            self.found.emptied = emptied;
        }
        if let Some(wrong) = self.wrong {
            self.found.whole = wrong;
            self.found.tear = Some(Tear::Checksum);
        }
        self.found
    }

    /// Scans to the end, calling `progress` with the offset from time to time.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub async fn run(mut self, mut progress: impl FnMut(u64)) -> Result<Scan> {
        let mut told = 0;
        while self.step().await?.is_some() {
            if self.offset() - told >= PROGRESS_BYTES {
                told = self.offset();
                progress(told);
            }
        }
        Ok(self.finish())
    }
}

/// How often progress is reported.
const PROGRESS_BYTES: u64 = 1 << 20;
