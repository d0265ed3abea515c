//! Decodes the value of a collection into [pieces](Piece), a small step at a time and without I/O: the bytes may be a
//! window of a file, or the payload of a RESTORE.

use bytes::Bytes;

use super::kind::Layout;
use super::listpack::Element;
use super::packed::{DAMAGED, Packed, Packing};
use super::piece::{
    ElementDeadline, Field, MAX_FIELD_DEADLINE_MS, PIECE_BYTES, PIECE_ELEMENTS, Piece, PieceSize,
};
use super::scan::{Scan, Stop};
use super::{ValueKind, stream};
use crate::double;
use trilith_store::sorted::SortedMap;

/// The kinds of a list's nodes: one element as it is, or a listpack.
const NODE_PLAIN: u64 = 1;
const NODE_PACKED: u64 = 2;
/// Valkey's deadline of a field that has none.
const NO_DEADLINE: i64 = -1;

const NO_SCORE: Stop = Stop::Damage("sorted set score is not a number");
pub(super) const NO_TEMPLATE: Stop = Stop::Damage("hash refers to a missing template");

/// The fields that hashes have in common, by the number of their template.
pub(super) type Templates = SortedMap<u64, Vec<Bytes>>;

/// Decodes one value.
pub(super) enum Decoder {
    Elements(Box<Elements>),
    Stream(Box<stream::Decoder>),
}

impl Decoder {
    pub(super) fn new(kind: ValueKind, layout: Layout, size: PieceSize) -> Self {
        match layout {
            Layout::Stream(version) => Self::Stream(Box::new(stream::Decoder::new(version, size))),
            _ => Self::Elements(Box::new(Elements {
                kind,
                layout,
                size,
                units_left: None,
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
            Self::Elements(elements) => elements.units_left == Some(0),
            Self::Stream(stream) => stream.is_done(),
        }
    }

    /// Whether a set's member so far had a deadline of its own, which its piece lacks.
    pub(super) fn has_deadlines(&self) -> bool {
        matches!(self, Self::Elements(elements) if elements.has_deadlines)
    }

    /// The members of the last piece that have deadlines.
    pub(super) fn deadlines(&self) -> &[ElementDeadline] {
        match self {
            Self::Elements(elements) => &elements.deadlines,
            Self::Stream(_) => &[],
        }
    }

    /// Reads the next unit, and returns a piece if that completes one. After [`Stop::Needs`] it is to be called with
    /// the bytes that it has not [committed](Scan::commit), and more.
    pub(super) fn step(
        &mut self,
        scan: &mut Scan<'_>,
        templates: &Templates,
    ) -> Result<Option<Piece>, Stop> {
        match self {
            Self::Elements(elements) => elements.step(scan, templates),
            Self::Stream(stream) => Ok(stream.step(scan)?.map(Piece::Stream)),
        }
    }
}

/// Decodes a list, a set, a sorted set or a hash: a head, then units, each an element or a packed string of them.
pub(super) struct Elements {
    kind: ValueKind,
    layout: Layout,
    size: PieceSize,
    /// `None` before the head.
    units_left: Option<u64>,
    /// The unit that is being read, if it is a packed string.
    packed: Option<PackedUnit>,
    /// The strings of the next piece; fields and values alternate.
    strings: Vec<Bytes>,
    /// In a sorted set, the score of each string.
    scores: Vec<f64>,
    /// In a hash with deadlines, that of each field.
    field_deadlines: Vec<u64>,
    bytes: usize,
    has_deadlines: bool,
    /// The earliest deadline of an element, if the head states it.
    earliest_ms: Option<u64>,
    /// The deadlines of members in `strings`, or in the last piece until the next unit is read.
    deadlines: Vec<ElementDeadline>,
}

/// A packed string, and the position in it.
struct PackedUnit {
    elements: Packed,
    /// The first strings of the next element, which may be followed by a value, a score or a deadline.
    strings: Vec<Element>,
    /// In a hash by template: the number of the template, and how many values have been read.
    template: Option<(u64, usize)>,
}

impl Elements {
    fn step(&mut self, scan: &mut Scan<'_>, templates: &Templates) -> Result<Option<Piece>, Stop> {
        let Some(mut left) = self.units_left else {
            self.units_left = Some(self.head(scan)?);
            return Ok(None);
        };
        if self.strings.is_empty() {
            self.deadlines.clear();
        }
        if self.packed.is_none() {
            self.unit(scan, templates)?;
        }
        if let Some(mut unit) = self.packed.take() {
            let has_ended = self.read_packed(&mut unit, scan, templates);
            self.packed = (has_ended != Ok(true)).then_some(unit);
            has_ended?;
        }
        left = left.saturating_sub(self.packed.is_none().into());
        self.units_left = Some(left);
        let is_complete = left == 0 || self.is_full();
        Ok((is_complete && !self.strings.is_empty()).then(|| self.take_piece()))
    }

    fn is_full(&self) -> bool {
        self.strings.len() >= PIECE_ELEMENTS || self.bytes >= PIECE_BYTES
    }

    fn add(&mut self, strings: impl IntoIterator<Item = Bytes>) {
        for string in strings {
            self.bytes += string.len();
            self.strings.push(string);
        }
    }

    /// Reads what stands before the units, and returns their number.
    fn head(&mut self, scan: &mut Scan<'_>) -> Result<u64, Stop> {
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

    /// Each arm reads all of its bytes before it adds anything, as it is repeated if some are missing.
    fn unit(&mut self, scan: &mut Scan<'_>, templates: &Templates) -> Result<(), Stop> {
        match self.layout {
            Layout::Strings(1) => self.add([scan.string()?]),
            Layout::Strings(2) => self.add([scan.string()?, scan.string()?]),
            Layout::Scores => self.add_scored(scan.string()?, f64::from_le_bytes(scan.array()?))?,
            Layout::ScoresAsText => self.add_scored(scan.string()?, score_as_text(scan)?)?,
            Layout::Packed(packing) => self.open_packed(packing, scan)?,
            Layout::Ziplists => self.open_packed(Packing::Ziplist, scan)?,
            Layout::Nodes => match scan.number()? {
                NODE_PLAIN => self.add([scan.string()?]),
                NODE_PACKED => self.open_packed(Packing::Listpack, scan)?,
                _ => return Err(Stop::Damage("unknown list node type")),
            },
            Layout::FieldsWithDeadlines { .. } => {
                let deadline_ms = self.deadline_of(scan.number()?);
                self.add_expiring(scan.string()?, Some(scan.string()?), deadline_ms);
            }
            Layout::MembersWithDeadlines => {
                let deadline_ms = self.deadline_of(scan.number()?);
                self.add_expiring(scan.string()?, None, deadline_ms);
            }
            Layout::FieldsAndDeadlines => {
                let (field, value) = (scan.string()?, scan.string()?);
                let stored = i64::from_le_bytes(scan.array()?);
                let deadline_ms = (stored != NO_DEADLINE).then(|| stored.max(1).unsigned_abs());
                self.add_expiring(field, Some(value), deadline_ms);
            }
            Layout::PackedWithDeadlines { .. } | Layout::PackedByTemplate => {
                self.open_packed(Packing::Listpack, scan)?
            }
            Layout::ByTemplate { template, fields } => {
                let place = (fields - self.units_left.unwrap_or(0)) as usize;
                let field = templates
                    .get(&template)
                    .and_then(|fields| fields.get(place));
                self.add([field.ok_or(NO_TEMPLATE)?.clone(), scan.string()?]);
            }
            _ => return Err(Stop::Damage("value is not a collection")),
        }
        Ok(())
    }

    fn add_scored(&mut self, member: Bytes, score: f64) -> Result<(), Stop> {
        if score.is_nan() {
            return Err(NO_SCORE);
        }
        self.add([member]);
        self.scores.push(score);
        Ok(())
    }

    /// Decodes a deadline in a hash table: 0 is none. If the head states the earliest deadline, the others are stored as
    /// their distance from it, plus 1.
    fn deadline_of(&self, stored: u64) -> Option<u64> {
        let distance = stored.checked_sub(1)?;
        Some(self.earliest_ms.unwrap_or(1).saturating_add(distance))
    }

    /// Adds a field and its value, or a member.
    fn add_expiring(&mut self, name: Bytes, value: Option<Bytes>, deadline_ms: Option<u64>) {
        if self.kind == ValueKind::Hash {
            // Valkey allows later ones, which Redis would not load from our files.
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

    fn open_packed(&mut self, packing: Packing, scan: &mut Scan<'_>) -> Result<(), Stop> {
        self.packed = Some(PackedUnit {
            elements: Packed::open(packing, scan)?,
            strings: Vec::new(),
            template: None,
        });
        Ok(())
    }

    /// Adds elements until the piece is full. Returns whether the packed string has ended.
    fn read_packed(
        &mut self,
        unit: &mut PackedUnit,
        scan: &mut Scan<'_>,
        templates: &Templates,
    ) -> Result<bool, Stop> {
        let is_templated = self.layout == Layout::PackedByTemplate;
        while !self.is_full() || self.size == PieceSize::WholePacks {
            match unit.elements.next(scan)? {
                element if is_templated => {
                    if !self.add_templated(&mut unit.template, element, templates)? {
                        return Ok(true);
                    }
                }
                Some(element) => self.add_packed(&mut unit.strings, element)?,
                None => return unit.strings.is_empty().then_some(true).ok_or(DAMAGED),
            }
        }
        Ok(false)
    }

    /// Adds an element if `last` completes it, and otherwise keeps that string with those `before` it.
    fn add_packed(&mut self, before: &mut Vec<Element>, last: Element) -> Result<(), Stop> {
        let has_deadline = matches!(self.layout, Layout::PackedWithDeadlines { .. });
        if before.len() + 1 < self.width() + usize::from(has_deadline) {
            before.push(last);
            return Ok(());
        }
        let mut before = before.drain(..).map(Element::into_bytes);
        match before.next() {
            // The deadline is absolute, or 0.
            Some(name) if has_deadline => {
                let stored = last.integer().ok_or(DAMAGED)?;
                let deadline_ms = (stored != 0).then(|| stored.max(1).unsigned_abs());
                self.add_expiring(name, before.next(), deadline_ms);
            }
            Some(member) if self.kind == ValueKind::SortedSet => {
                let score = double::parse_lenient(&last.into_bytes());
                self.add_scored(member, score.ok_or(NO_SCORE)?)?;
            }
            field => self.add(field.into_iter().chain([last.into_bytes()])),
        }
        Ok(())
    }

    /// Takes the number of a template, and then a value for each of its fields. Returns false at the end.
    fn add_templated(
        &mut self,
        template: &mut Option<(u64, usize)>,
        element: Option<Element>,
        templates: &Templates,
    ) -> Result<bool, Stop> {
        let Some((number, place)) = template else {
            let number = element.and_then(|first| u64::try_from(first.integer()?).ok());
            *template = Some((number.ok_or(NO_TEMPLATE)?, 0));
            return Ok(true);
        };
        match (
            templates.get(number).ok_or(NO_TEMPLATE)?.get(*place),
            element,
        ) {
            (Some(field), Some(value)) => self.add([field.clone(), value.into_bytes()]),
            (None, None) => return Ok(false),
            _ => return Err(NO_TEMPLATE),
        }
        *place += 1;
        Ok(true)
    }

    /// How many packed strings make an element.
    fn width(&self) -> usize {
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

/// A score as Redis wrote it before version 4: the length of its text, or one of three values that have none.
fn score_as_text(scan: &mut Scan<'_>) -> Result<f64, Stop> {
    match scan.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        len => double::parse_lenient(scan.raw(len.into())?).ok_or(NO_SCORE),
    }
}
