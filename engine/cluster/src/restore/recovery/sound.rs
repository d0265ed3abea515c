//! How much of a file of commands is reliable: up to its last correct checksum, if it has any, and otherwise as far as
//! it parses as commands.

use super::overlap::Overlap;
use trilith_redis::archive::aof::{
    AnnotationKind, EndState, Item, Positions, Reader, Scan, TornTailKind, checksum,
};
use trilith_store::storage::{self, Object};
use trilith_store::{Error, ErrorKind, Result};

const DOING: &str = "checking the append-only file";

/// Bytes between two reports of progress.
const PROGRESS_BYTES: u64 = 1 << 20;

/// Why a file is unusable from some offset on.
#[derive(Clone, Debug)]
pub(super) enum Stop {
    /// Its tail is torn.
    Torn(TornTailKind),
    /// The rest is not what was written.
    Damaged(Error),
    /// The state changed in this second by something that is not in the commands.
    Gap(u64),
}

/// The reliable part of a file of commands.
#[derive(Clone, Debug, Default)]
pub(super) struct Sound {
    /// The offset where it ends.
    pub upto: u64,
    /// The first and the last second in it.
    pub times: Option<(u64, u64)>,
    /// The entries before the file's first command, if it says so.
    pub begins: Option<Positions>,
    /// The entries up to which it is complete, if it says so.
    pub at: Option<Positions>,
    /// What the snapshot has of it.
    pub overlap: Overlap,
    /// Why the file does not end there, if it does not.
    pub stop: Option<Stop>,
}

impl Sound {
    /// This part, in the form that is loaded.
    pub(super) fn scan(&self) -> Scan {
        let (tear, cut) = match self.stop {
            None => (None, None),
            Some(Stop::Torn(tear)) => (Some(tear), None),
            Some(Stop::Damaged(_) | Stop::Gap(_)) => (None, Some(self.upto)),
        };
        Scan {
            valid_len: self.upto,
            torn_tail: tear,
            cutoff: cut,
            ..Scan::default()
        }
    }
}

/// What has been read of a file.
#[derive(Clone, Default)]
struct Seen {
    upto: u64,
    times: Option<(u64, u64)>,
    begins: Option<Positions>,
    at: Positions,
    has_commands: bool,
    overlap: Overlap,
    /// Whether the last item was a line of positions, which the next may continue.
    is_within_mark: bool,
}

impl Seen {
    /// Compares the file up to an item with a snapshot of the positions `dumped`.
    fn compare(&mut self, item: &Item, dumped: &Positions) {
        let (offset, is_mark) = match item {
            Item::Command(command) => (command.offset, false),
            Item::Annotation {
                offset, kind: line, ..
            } => (*offset, *line == AnnotationKind::Positions),
        };
        if std::mem::replace(&mut self.is_within_mark, is_mark) && !is_mark {
            self.overlap.mark(offset, &self.at, dumped);
        }
        if let Item::Command(command) = item {
            self.overlap.command(command);
        }
    }

    fn line(&mut self, text: &[u8], line: AnnotationKind) {
        match line {
            AnnotationKind::Timestamp(second) => {
                let (first, last) = self.times.unwrap_or((second, second));
                self.times = Some((first.min(second), last.max(second)));
            }
            AnnotationKind::Positions => {
                self.at.apply_annotation(text);
                if self.begins.is_none() && !self.has_commands && self.at.is_complete() {
                    self.begins = Some(self.at.clone());
                }
            }
            AnnotationKind::Gap(_) | AnnotationKind::Other | AnnotationKind::Corrupt => {}
        }
    }

    fn sound(self, stop: Option<Stop>) -> Sound {
        Sound {
            upto: self.upto,
            times: self.times,
            begins: self.begins,
            at: Some(self.at).filter(Positions::is_complete),
            overlap: self.overlap,
            stop,
        }
    }
}

/// A file that is being read.
struct Looking {
    start: u64,
    seen: Seen,
    /// The part that correct checksums cover.
    kept: Option<Seen>,
    /// The part before the first gap, and the gap's second.
    gap: Option<(Seen, u64)>,
}

impl Looking {
    fn line(&mut self, offset: u64, text: &[u8], line: AnnotationKind) {
        if let (AnnotationKind::Gap(second), None) = (line, &self.gap) {
            self.seen.upto = offset;
            self.gap = Some((self.seen.clone(), second));
        }
        self.seen.line(text, line);
    }

    /// A checksum was correct; the data that it covers ends at `upto`.
    fn keep(&mut self, upto: u64) {
        self.seen.upto = upto;
        self.kept = Some(self.seen.clone());
    }

    /// The result: the file ends at the first gap that a correct checksum covers, or else with `stop`. Without
    /// checksums it is complete up to `whole`.
    fn ends(mut self, whole: u64, stop: Option<Stop>) -> Sound {
        let is_sealed = |before: &Seen, kept: &Seen| before.upto < kept.upto;
        match (self.gap, self.kept) {
            (Some((before, second)), Some(kept)) if is_sealed(&before, &kept) => {
                before.sound(Some(Stop::Gap(second)))
            }
            (_, Some(kept)) => kept.sound(stop),
            (Some((before, second)), None) => before.sound(Some(Stop::Gap(second))),
            (None, None) => {
                self.seen.upto = whole;
                self.seen.sound(stop)
            }
        }
    }

    /// The file ends. Only a file with checksums has to end after one.
    fn ended(self, ending: EndState, is_sealed: bool) -> Sound {
        let tear = match (&self.kept, is_sealed) {
            (Some(_), false) => Some(ending.torn_tail.unwrap_or(TornTailKind::Checksum)),
            _ => ending.torn_tail,
        };
        self.ends(ending.valid_len, tear.map(Stop::Torn))
    }

    /// A checksum is wrong: the data that it covers is unreliable.
    fn differs(mut self, error: Error) -> Sound {
        let start = Seen {
            upto: self.start,
            ..Seen::default()
        };
        self.kept.get_or_insert(start);
        self.ends(0, Some(Stop::Damaged(error)))
    }
}

/// Reads a file of commands from `start` on. `dumped` are the positions of the snapshot, if there is one.
///
/// # Errors
/// Those of storage; a fault of the file itself is a part of the result.
pub(super) async fn look<R: storage::Reader>(
    reader: R,
    object: Object,
    start: u64,
    dumped: Option<&Positions>,
    mut progress: impl FnMut(u64),
) -> Result<Sound> {
    let mut commands = Reader::new(reader.clone(), object.clone()).start_at(start);
    let mut looking = Looking {
        start,
        seen: Seen::default(),
        kept: None,
        gap: None,
    };
    let (mut told, mut summed) = (0, start);
    loop {
        if commands.offset() - told >= PROGRESS_BYTES {
            told = commands.offset();
            progress(told);
        }
        let item = commands.next().await;
        if let (Ok(Some(item)), Some(dumped)) = (&item, dumped) {
            looking.seen.compare(item, dumped);
        }
        let (offset, text) = match item {
            Ok(Some(Item::Command(_))) => {
                looking.seen.has_commands = true;
                continue;
            }
            Ok(Some(Item::Annotation {
                offset,
                text,
                kind: line,
            })) => {
                looking.line(offset, &text, line);
                (offset, text)
            }
            Ok(None) => break,
            Err(error) if error.kind() == ErrorKind::Corrupt => {
                return Ok(looking.ends(commands.end_state().valid_len, Some(Stop::Damaged(error))));
            }
            Err(error) => return Err(error),
        };
        let Some(sum) = checksum::parse(&text) else {
            continue;
        };
        if sum != checksum::compute(&reader, summed, offset).await? {
            let error = Error::corrupt(DOING, "checksum mismatch");
            return Ok(looking.differs(error.on(object).at(summed)));
        }
        summed = commands.offset();
        looking.keep(summed);
    }
    Ok(looking.ended(commands.end_state(), summed == commands.offset()))
}
