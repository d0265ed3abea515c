//! Finds the valid prefix of an AOF: up to its last correct checksum or, without checksums, as far as it parses.

use super::overlap::Overlap;
use trilith_redis::archive::aof::{
    AnnotationKind, EndState, Item, Positions, Reader, ScanSummary, TornTailKind, checksum,
};
use trilith_store::storage::{self, Object};
use trilith_store::{Error, ErrorKind, Result};

const OPERATION: &str = "checking the append-only file";

const PROGRESS_INTERVAL_BYTES: u64 = 1 << 20;

/// The reason that the valid prefix ends before the file does.
#[derive(Clone, Debug)]
pub(super) enum StopReason {
    Torn(TornTailKind),
    Corrupt(Error),
    /// At this Unix time, the state changed without a corresponding command.
    Gap(u64),
}

/// The part of an AOF that is safe to load.
#[derive(Clone, Debug, Default)]
pub(super) struct ValidPrefix {
    pub end: u64,
    /// The first and last timestamps in the prefix.
    pub timestamp_range: Option<(u64, u64)>,
    /// The log positions before the file's first command, if recorded.
    pub start_positions: Option<Positions>,
    /// The log positions at the end of the prefix, if recorded.
    pub positions: Option<Positions>,
    /// The prefix's overlap with the RDB snapshot.
    pub overlap: Overlap,
    /// `None` if the prefix is the whole file.
    pub stop: Option<StopReason>,
}

impl ValidPrefix {
    /// Converts the prefix to the [`ScanSummary`] that the loader takes.
    pub(super) fn to_scan(&self) -> ScanSummary {
        let (torn_tail, cutoff) = match self.stop {
            None => (None, None),
            Some(StopReason::Torn(tear)) => (Some(tear), None),
            Some(StopReason::Corrupt(_) | StopReason::Gap(_)) => (None, Some(self.end)),
        };
        ScanSummary {
            valid_len: self.end,
            torn_tail,
            cutoff,
            ..ScanSummary::default()
        }
    }
}

/// The state accumulated from the part of an AOF read so far.
#[derive(Clone, Default)]
struct ReadState {
    end: u64,
    timestamp_range: Option<(u64, u64)>,
    start_positions: Option<Positions>,
    positions: Positions,
    has_commands: bool,
    overlap: Overlap,
    /// Whether the last item was an annotation with log positions. One set of positions can span several such lines.
    is_in_marker: bool,
}

impl ReadState {
    /// Updates the overlap with the snapshot at `dump` for the next item.
    fn track_overlap(&mut self, item: &Item, dump: &Positions) {
        let (offset, is_marker) = match item {
            Item::Command(command) => (command.offset, false),
            Item::Annotation { offset, kind, .. } => (*offset, *kind == AnnotationKind::Positions),
        };
        if std::mem::replace(&mut self.is_in_marker, is_marker) && !is_marker {
            self.overlap.on_marker(offset, &self.positions, dump);
        }
        if let Item::Command(command) = item {
            self.overlap.on_command(command);
        }
    }

    fn on_annotation(&mut self, text: &[u8], kind: AnnotationKind) {
        match kind {
            AnnotationKind::Timestamp(second) => {
                let (first, last) = self.timestamp_range.unwrap_or((second, second));
                self.timestamp_range = Some((first.min(second), last.max(second)));
            }
            AnnotationKind::Positions => {
                self.positions.apply_annotation(text);
                if self.start_positions.is_none()
                    && !self.has_commands
                    && self.positions.is_complete()
                {
                    self.start_positions = Some(self.positions.clone());
                }
            }
            AnnotationKind::Gap(_) | AnnotationKind::Other | AnnotationKind::Corrupt => {}
        }
    }

    fn into_prefix(self, stop: Option<StopReason>) -> ValidPrefix {
        ValidPrefix {
            end: self.end,
            timestamp_range: self.timestamp_range,
            start_positions: self.start_positions,
            positions: Some(self.positions).filter(Positions::is_complete),
            overlap: self.overlap,
            stop,
        }
    }
}

/// Tracks checksums and gaps while an AOF is read.
struct PrefixChecker {
    start: u64,
    current: ReadState,
    /// The state at the last correct checksum.
    verified: Option<ReadState>,
    /// The state before the first gap, and the gap's Unix time.
    gap: Option<(ReadState, u64)>,
}

impl PrefixChecker {
    fn on_annotation(&mut self, offset: u64, text: &[u8], kind: AnnotationKind) {
        if let (AnnotationKind::Gap(second), None) = (kind, &self.gap) {
            self.current.end = offset;
            self.gap = Some((self.current.clone(), second));
        }
        self.current.on_annotation(text, kind);
    }

    /// Records a correct checksum that covers the data up to `end`.
    fn on_valid_checksum(&mut self, end: u64) {
        self.current.end = end;
        self.verified = Some(self.current.clone());
    }

    /// Ends the prefix at the first gap or the last correct checksum, whichever comes first, or at `parsed_bytes` if there
    /// is neither. `stop` is the reason, unless the prefix ends at a gap.
    fn finish(mut self, parsed_bytes: u64, stop: Option<StopReason>) -> ValidPrefix {
        let is_checksummed = |before: &ReadState, verified: &ReadState| before.end < verified.end;
        match (self.gap, self.verified) {
            (Some((before, second)), Some(verified)) if is_checksummed(&before, &verified) => {
                before.into_prefix(Some(StopReason::Gap(second)))
            }
            (_, Some(verified)) => verified.into_prefix(stop),
            (Some((before, second)), None) => before.into_prefix(Some(StopReason::Gap(second))),
            (None, None) => {
                self.current.end = parsed_bytes;
                self.current.into_prefix(stop)
            }
        }
    }

    /// Ends the prefix at end of file. A file that has checksums is torn unless it ends with one.
    fn finish_at_eof(self, ending: EndState, ends_with_checksum: bool) -> ValidPrefix {
        let tear = match (&self.verified, ends_with_checksum) {
            (Some(_), false) => Some(ending.torn_tail.unwrap_or(TornTailKind::Checksum)),
            _ => ending.torn_tail,
        };
        self.finish(ending.valid_len, tear.map(StopReason::Torn))
    }

    /// Ends the prefix before the data that a mismatched checksum covers.
    fn finish_at_mismatch(mut self, error: Error) -> ValidPrefix {
        let start = ReadState {
            end: self.start,
            ..ReadState::default()
        };
        self.verified.get_or_insert(start);
        self.finish(0, Some(StopReason::Corrupt(error)))
    }
}

/// Finds the valid prefix of an AOF from `start`. `dump_positions` are the RDB snapshot's, if there is one.
///
/// # Errors
/// Storage errors. Corruption is reported in the result instead.
pub(super) async fn find<R: storage::Reader>(
    reader: R,
    object: Object,
    start: u64,
    dump_positions: Option<&Positions>,
    mut progress: impl FnMut(u64),
) -> Result<ValidPrefix> {
    let mut commands = Reader::new(reader.clone(), object.clone()).start_at(start);
    let mut checker = PrefixChecker {
        start,
        current: ReadState::default(),
        verified: None,
        gap: None,
    };
    let (mut reported, mut verified_end) = (0, start);
    loop {
        if commands.offset() - reported >= PROGRESS_INTERVAL_BYTES {
            reported = commands.offset();
            progress(reported);
        }
        let item = commands.next().await;
        if let (Ok(Some(item)), Some(dump_positions)) = (&item, dump_positions) {
            checker.current.track_overlap(item, dump_positions);
        }
        let (offset, text) = match item {
            Ok(Some(Item::Command(_))) => {
                checker.current.has_commands = true;
                continue;
            }
            Ok(Some(Item::Annotation { offset, text, kind })) => {
                checker.on_annotation(offset, &text, kind);
                (offset, text)
            }
            Ok(None) => break,
            Err(error) if error.kind() == ErrorKind::Corrupt => {
                let valid_len = commands.end_state().valid_len;
                return Ok(checker.finish(valid_len, Some(StopReason::Corrupt(error))));
            }
            Err(error) => return Err(error),
        };
        let Some(sum) = checksum::parse(&text) else {
            continue;
        };
        if sum != checksum::compute(&reader, verified_end, offset).await? {
            let error = Error::corrupt(OPERATION, "checksum mismatch");
            return Ok(checker.finish_at_mismatch(error.on(object).at(verified_end)));
        }
        verified_end = commands.offset();
        checker.on_valid_checksum(verified_end);
    }
    Ok(checker.finish_at_eof(commands.end_state(), verified_end == commands.offset()))
}
