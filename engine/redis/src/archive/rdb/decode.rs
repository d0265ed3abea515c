//! Decodes a collection into [pieces](Piece), incrementally and without I/O. The input is a window of a file or a RESTORE
//! payload.

use bytes::Bytes;

use super::kind::Layout;
use super::listpack::Element;
use super::packed::{INVALID_PACKED, PackedReader, Packing};
use super::piece::{
    ElementDeadline, Field, MAX_FIELD_DEADLINE_MS, MAX_PIECE_ELEMENTS, PIECE_BYTES, Piece,
    PieceSize,
};
use super::scan::{ParseError, Scanner};
use super::{ValueKind, stream};
use crate::double;
use trilith_store::sorted::SortedMap;

/// Quicklist node types: a single plain element, or a listpack.
const NODE_PLAIN: u64 = 1;
const NODE_PACKED: u64 = 2;
/// Valkey's encoding for a hash field without a TTL.
const NO_DEADLINE: i64 = -1;

const INVALID_SCORE: ParseError = ParseError::Corrupt("sorted set score is not a number");
pub(super) const MISSING_TEMPLATE: ParseError =
    ParseError::Corrupt("hash refers to a missing template");

/// The field names of each hash template, by template ID.
pub(super) type Templates = SortedMap<u64, Vec<Bytes>>;

/// Incremental decoder of one collection.
pub(super) enum Decoder {
    Elements(Box<ElementDecoder>),
    Stream(Box<stream::Decoder>),
}

impl Decoder {
    pub(super) fn new(kind: ValueKind, layout: Layout, size: PieceSize) -> Self {
        match layout {
            Layout::Stream(version) => Self::Stream(Box::new(stream::Decoder::new(version, size))),
            _ => Self::Elements(Box::new(ElementDecoder {
                kind,
                layout,
                size,
                items_left: None,
                packed: None,
                strings: Vec::new(),
                scores: Vec::new(),
                field_deadlines: Vec::new(),
                bytes: 0,
                has_deadlines: false,
                earliest_ms: None,
                deadlines: Vec::new(),
            })),
        }
    }

    pub(super) fn is_done(&self) -> bool {
        match self {
            Self::Elements(elements) => elements.items_left == Some(0),
            Self::Stream(stream) => stream.is_done(),
        }
    }

    /// Whether any set member read so far has a TTL. Pieces do not carry member TTLs.
    pub(super) fn has_deadlines(&self) -> bool {
        matches!(self, Self::Elements(elements) if elements.has_deadlines)
    }

    /// The TTLs of the set members in the last piece.
    pub(super) fn deadlines(&self) -> &[ElementDeadline] {
        match self {
            Self::Elements(elements) => &elements.deadlines,
            Self::Stream(_) => &[],
        }
    }

    /// Decodes the next element or packed string, and returns a piece if one is complete. After [`ParseError::Incomplete`],
    /// call again with the [uncommitted](Scanner::commit) bytes and more input.
    pub(super) fn step(
        &mut self,
        scan: &mut Scanner<'_>,
        templates: &Templates,
    ) -> Result<Option<Piece>, ParseError> {
        match self {
            Self::Elements(elements) => elements.step(scan, templates),
            Self::Stream(stream) => Ok(stream.step(scan)?.map(Piece::Stream)),
        }
    }
}

/// Decoder for a list, set, sorted set or hash: a header, then items, each a single element or a packed string of elements.
pub(super) struct ElementDecoder {
    kind: ValueKind,
    layout: Layout,
    size: PieceSize,
    /// `None` until the header has been read.
    items_left: Option<u64>,
    /// The current item, if it is a packed string such as a listpack.
    packed: Option<PackedString>,
    /// The strings of the next piece; fields and values alternate.
    strings: Vec<Bytes>,
    /// In a sorted set, the score of each string.
    scores: Vec<f64>,
    /// In a hash with field TTLs, the deadline of each field.
    field_deadlines: Vec<u64>,
    bytes: usize,
    has_deadlines: bool,
    /// The earliest element deadline, if the header stores it.
    earliest_ms: Option<u64>,
    /// The deadlines of members in `strings`, or in the last piece until the next item is read.
    deadlines: Vec<ElementDeadline>,
}

/// A partly read packed string.
struct PackedString {
    elements: PackedReader,
    /// The strings read so far of an incomplete element, which still lacks its value, score or deadline.
    strings: Vec<Element>,
    /// In a template-encoded hash: the template ID and the number of values read.
    template: Option<(u64, usize)>,
}

impl ElementDecoder {
    fn step(
        &mut self,
        scan: &mut Scanner<'_>,
        templates: &Templates,
    ) -> Result<Option<Piece>, ParseError> {
        let Some(mut left) = self.items_left else {
            self.items_left = Some(self.read_header(scan)?);
            return Ok(None);
        };
        if self.strings.is_empty() {
            self.deadlines.clear();
        }
        if self.packed.is_none() {
            self.read_item(scan, templates)?;
        }
        if let Some(mut unit) = self.packed.take() {
            let has_ended = self.read_packed(&mut unit, scan, templates);
            self.packed = (has_ended != Ok(true)).then_some(unit);
            has_ended?;
        }
        left = left.saturating_sub(self.packed.is_none().into());
        self.items_left = Some(left);
        let is_complete = left == 0 || self.is_full();
        Ok((is_complete && !self.strings.is_empty()).then(|| self.take_piece()))
    }

    fn is_full(&self) -> bool {
        self.strings.len() >= MAX_PIECE_ELEMENTS || self.bytes >= PIECE_BYTES
    }

    fn add(&mut self, strings: impl IntoIterator<Item = Bytes>) {
        for string in strings {
            self.bytes += string.len();
            self.strings.push(string);
        }
    }

    /// Reads the collection's header, and returns the number of items (elements or packed strings).
    fn read_header(&mut self, scan: &mut Scanner<'_>) -> Result<u64, ParseError> {
        if self.layout.begins_with_deadline() {
            self.earliest_ms = Some(u64::from_le_bytes(scan.array()?));
        }
        match self.layout {
            Layout::Packed(_) | Layout::PackedWithDeadlines { .. } | Layout::PackedByTemplate => {
                Ok(1)
            }
            Layout::ByTemplate { fields, .. } => Ok(fields),
            _ => scan.number(),
        }
    }

    /// Reads one element or packed string. Each arm parses all of its bytes before it changes any state, because the call
    /// is retried on incomplete input.
    fn read_item(
        &mut self,
        scan: &mut Scanner<'_>,
        templates: &Templates,
    ) -> Result<(), ParseError> {
        match self.layout {
            Layout::Strings(1) => self.add([scan.string()?]),
            Layout::Strings(2) => self.add([scan.string()?, scan.string()?]),
            Layout::Scores => self.add_scored(scan.string()?, f64::from_le_bytes(scan.array()?))?,
            Layout::ScoresAsText => self.add_scored(scan.string()?, read_text_score(scan)?)?,
            Layout::Packed(packing) => self.open_packed(packing, scan)?,
            Layout::Ziplists => self.open_packed(Packing::Ziplist, scan)?,
            Layout::Quicklist => match scan.number()? {
                NODE_PLAIN => self.add([scan.string()?]),
                NODE_PACKED => self.open_packed(Packing::Listpack, scan)?,
                _ => return Err(ParseError::Corrupt("unknown list node type")),
            },
            Layout::FieldsWithDeadlines { .. } => {
                let deadline_ms = self.decode_deadline(scan.number()?);
                self.add_expiring(scan.string()?, Some(scan.string()?), deadline_ms);
            }
            Layout::MembersWithDeadlines => {
                let deadline_ms = self.decode_deadline(scan.number()?);
                self.add_expiring(scan.string()?, None, deadline_ms);
            }
            Layout::ValkeyFields => {
                let (field, value) = (scan.string()?, scan.string()?);
                let stored = i64::from_le_bytes(scan.array()?);
                let deadline_ms = (stored != NO_DEADLINE).then(|| stored.max(1).unsigned_abs());
                self.add_expiring(field, Some(value), deadline_ms);
            }
            Layout::PackedWithDeadlines { .. } | Layout::PackedByTemplate => {
                self.open_packed(Packing::Listpack, scan)?
            }
            Layout::ByTemplate { template, fields } => {
                let index = (fields - self.items_left.unwrap_or(0)) as usize;
                let fields = templates.get(&template).ok_or(MISSING_TEMPLATE)?;
                let field = fields.get(index).ok_or(MISSING_TEMPLATE)?;
                self.add([field.clone(), scan.string()?]);
            }
            _ => return Err(ParseError::Corrupt("value is not a collection")),
        }
        Ok(())
    }

    fn add_scored(&mut self, member: Bytes, score: f64) -> Result<(), ParseError> {
        if score.is_nan() {
            return Err(INVALID_SCORE);
        }
        self.add([member]);
        self.scores.push(score);
        Ok(())
    }

    /// Decodes a deadline in the hash table encoding, where 0 means no TTL. If the header stores the earliest deadline, the
    /// stored value is the delta from it, plus 1.
    fn decode_deadline(&self, stored: u64) -> Option<u64> {
        let delta = stored.checked_sub(1)?;
        Some(self.earliest_ms.unwrap_or(1).saturating_add(delta))
    }

    /// Adds a hash field and its value, or a set member, with an optional deadline.
    fn add_expiring(&mut self, name: Bytes, value: Option<Bytes>, deadline_ms: Option<u64>) {
        if self.kind == ValueKind::Hash {
            // Valkey allows later deadlines, which Redis would reject when loading our files.
            self.field_deadlines
                .push(deadline_ms.map_or(0, |at_ms| at_ms.clamp(1, MAX_FIELD_DEADLINE_MS)));
        } else if let Some(deadline_ms) = deadline_ms {
            self.has_deadlines = true;
            self.deadlines.push(ElementDeadline {
                name: name.clone(),
                deadline_ms,
            });
        }
        self.add([name].into_iter().chain(value));
    }

    fn open_packed(&mut self, packing: Packing, scan: &mut Scanner<'_>) -> Result<(), ParseError> {
        self.packed = Some(PackedString {
            elements: PackedReader::open(packing, scan)?,
            strings: Vec::new(),
            template: None,
        });
        Ok(())
    }

    /// Adds elements until the piece is full. Returns whether the packed string has ended.
    fn read_packed(
        &mut self,
        unit: &mut PackedString,
        scan: &mut Scanner<'_>,
        templates: &Templates,
    ) -> Result<bool, ParseError> {
        let is_templated = self.layout == Layout::PackedByTemplate;
        while !self.is_full() || self.size == PieceSize::KeepPacked {
            match unit.elements.next(scan)? {
                element if is_templated => {
                    if !self.add_templated(&mut unit.template, element, templates)? {
                        return Ok(true);
                    }
                }
                Some(element) => self.add_packed(&mut unit.strings, element)?,
                None if unit.strings.is_empty() => return Ok(true),
                None => return Err(INVALID_PACKED),
            }
        }
        Ok(false)
    }

    /// Adds an element if `last` completes it. Otherwise appends `last` to the strings in `partial`.
    fn add_packed(&mut self, partial: &mut Vec<Element>, last: Element) -> Result<(), ParseError> {
        let has_deadline = matches!(self.layout, Layout::PackedWithDeadlines { .. });
        if partial.len() + 1 < self.strings_per_element() + usize::from(has_deadline) {
            partial.push(last);
            return Ok(());
        }
        let mut partial = partial.drain(..).map(Element::into_bytes);
        match partial.next() {
            // The deadline is absolute, or 0.
            Some(name) if has_deadline => {
                let stored = last.integer().ok_or(INVALID_PACKED)?;
                let deadline_ms = (stored != 0).then(|| stored.max(1).unsigned_abs());
                self.add_expiring(name, partial.next(), deadline_ms);
            }
            Some(member) if self.kind == ValueKind::SortedSet => {
                let score = double::parse_lenient(&last.into_bytes());
                self.add_scored(member, score.ok_or(INVALID_SCORE)?)?;
            }
            field => self.add(field.into_iter().chain([last.into_bytes()])),
        }
        Ok(())
    }

    /// Consumes the next element of a template-encoded hash: first the template ID, then one value per field. Returns false
    /// at the end.
    fn add_templated(
        &mut self,
        template: &mut Option<(u64, usize)>,
        element: Option<Element>,
        templates: &Templates,
    ) -> Result<bool, ParseError> {
        let Some((id, index)) = template else {
            let id = element.and_then(|first| u64::try_from(first.integer()?).ok());
            *template = Some((id.ok_or(MISSING_TEMPLATE)?, 0));
            return Ok(true);
        };
        let fields = templates.get(id).ok_or(MISSING_TEMPLATE)?;
        match (fields.get(*index), element) {
            (Some(field), Some(value)) => self.add([field.clone(), value.into_bytes()]),
            (None, None) => return Ok(false),
            _ => return Err(MISSING_TEMPLATE),
        }
        *index += 1;
        Ok(true)
    }

    /// The number of packed strings per element.
    fn strings_per_element(&self) -> usize {
        match self.kind {
            ValueKind::Hash | ValueKind::SortedSet => 2,
            _ => 1,
        }
    }

    fn take_piece(&mut self) -> Piece {
        self.bytes = 0;
        let strings = std::mem::take(&mut self.strings);
        match self.kind {
            ValueKind::Hash => {
                let mut deadlines = self.field_deadlines.drain(..);
                let field = |(name, value)| Field {
                    name,
                    value,
                    deadline_ms: deadlines.next().unwrap_or(0),
                };
                Piece::Hash(pairs(strings.into_iter()).map(field).collect())
            }
            ValueKind::SortedSet => {
                Piece::SortedSet(strings.into_iter().zip(self.scores.drain(..)).collect())
            }
            ValueKind::Set => Piece::Set(strings),
            _ => Piece::List(strings),
        }
    }
}

fn pairs(mut strings: impl Iterator<Item = Bytes>) -> impl Iterator<Item = (Bytes, Bytes)> {
    std::iter::from_fn(move || strings.next().zip(strings.next()))
}

/// Reads a score in the text format used before version 4: a length byte and the text, or a marker for NaN or an infinity.
fn read_text_score(scan: &mut Scanner<'_>) -> Result<f64, ParseError> {
    match scan.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        len => double::parse_lenient(scan.raw(len.into())?).ok_or(INVALID_SCORE),
    }
}
