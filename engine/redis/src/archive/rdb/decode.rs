//! Decodes the value of a collection into [pieces](Piece), a small step at a time and without I/O: the bytes may be a
//! window of a file, or the payload of a RESTORE.

use bytes::Bytes;

use super::kind::Layout;
use super::listpack::{self, Element};
use super::packed::{DAMAGED, Packing};
use super::piece::{ElementDeadline, Field, MAX_FIELD_DEADLINE_MS, PIECE_ELEMENTS, Piece};
use super::scan::{Scan, Stop};
use super::{ValueKind, stream};
use crate::double;
use trilith_store::sorted::SortedMap;

/// A piece ends once it has so many bytes.
const PIECE_BYTES: usize = 256 << 10;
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
    Elements(Elements),
    Stream(Box<stream::Decoder>),
}

impl Decoder {
    pub(super) fn new(kind: ValueKind, layout: Layout) -> Self {
        match layout {
            Layout::Stream(version) => Self::Stream(Box::new(stream::Decoder::new(version))),
            _ => Self::Elements(Elements {
                kind,
                layout,
                units_left: None,
                strings: Vec::new(),
                scores: Vec::new(),
                field_deadlines: Vec::new(),
                bytes: 0,
                has_deadlines: false,
                earliest_ms: None,
                deadlines: Vec::new(),
            }),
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
    /// the same bytes and more.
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
    /// `None` before the head.
    units_left: Option<u64>,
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

impl Elements {
    fn step(&mut self, scan: &mut Scan<'_>, templates: &Templates) -> Result<Option<Piece>, Stop> {
        let Some(left) = self.units_left else {
            self.units_left = Some(self.head(scan)?);
            return Ok(None);
        };
        let before = self.strings.len();
        if before == 0 {
            self.deadlines.clear();
        }
        self.unit(scan, templates)?;
        self.units_left = Some(left.saturating_sub(1));
        self.bytes += self.strings[before..].iter().map(Bytes::len).sum::<usize>();
        let is_complete =
            left <= 1 || self.strings.len() >= PIECE_ELEMENTS || self.bytes >= PIECE_BYTES;
        Ok((is_complete && !self.strings.is_empty()).then(|| self.take_piece()))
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
            Layout::Strings(1) => self.strings.push(scan.string()?),
            Layout::Strings(2) => self.strings.extend([scan.string()?, scan.string()?]),
            Layout::Scores => self.add_scored(scan.string()?, f64::from_le_bytes(scan.array()?))?,
            Layout::ScoresAsText => self.add_scored(scan.string()?, score_as_text(scan)?)?,
            Layout::Packed(packing) => self.add_packed(packing.read(&scan.string()?)?)?,
            Layout::Ziplists => self.add_packed(Packing::Ziplist.read(&scan.string()?)?)?,
            Layout::Nodes => match scan.number()? {
                NODE_PLAIN => self.strings.push(scan.string()?),
                NODE_PACKED => self.add_packed(listpack::read(&scan.string()?)?)?,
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
            Layout::PackedWithDeadlines { .. } => {
                self.add_packed_expiring(&listpack::read(&scan.string()?)?)?
            }
            Layout::PackedByTemplate => {
                self.add_templated(listpack::read(&scan.string()?)?, templates)?
            }
            Layout::ByTemplate { template, fields } => {
                let place = (fields - self.units_left.unwrap_or(0)) as usize;
                let field = templates
                    .get(&template)
                    .and_then(|fields| fields.get(place));
                self.strings
                    .extend([field.ok_or(NO_TEMPLATE)?.clone(), scan.string()?]);
            }
            _ => return Err(Stop::Damage("value is not a collection")),
        }
        Ok(())
    }

    fn add_scored(&mut self, member: Bytes, score: f64) -> Result<(), Stop> {
        if score.is_nan() {
            return Err(NO_SCORE);
        }
        self.strings.push(member);
        self.scores.push(score);
        Ok(())
    }

    fn add_packed(&mut self, elements: Vec<Element>) -> Result<(), Stop> {
        if !elements.len().is_multiple_of(self.width()) {
            return Err(DAMAGED);
        }
        let strings = elements.into_iter().map(Element::into_bytes);
        if self.kind != ValueKind::SortedSet {
            self.strings.extend(strings);
            return Ok(());
        }
        pairs(strings).try_for_each(|(member, score)| {
            self.add_scored(member, double::parse_lenient(&score).ok_or(NO_SCORE)?)
        })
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
        self.strings.push(name);
        self.strings.extend(value);
    }

    /// Adds packed elements of which each is followed by its absolute deadline, or 0.
    fn add_packed_expiring(&mut self, elements: &[Element]) -> Result<(), Stop> {
        let width = self.width();
        for element in elements.chunks(width + 1) {
            let stored = element.get(width).and_then(Element::integer);
            let stored = stored.ok_or(DAMAGED)?;
            self.add_expiring(
                element[0].clone().into_bytes(),
                element[..width].get(1).cloned().map(Element::into_bytes),
                (stored != 0).then(|| stored.max(1).unsigned_abs()),
            );
        }
        Ok(())
    }

    /// Adds packed values, before which stands the number of the template that has their fields.
    fn add_templated(&mut self, elements: Vec<Element>, templates: &Templates) -> Result<(), Stop> {
        let mut values = elements.into_iter();
        let template = values
            .next()
            .and_then(|first| u64::try_from(first.integer()?).ok());
        let fields = template.and_then(|template| templates.get(&template));
        let fields = fields
            .filter(|fields| fields.len() == values.len())
            .ok_or(NO_TEMPLATE)?;
        for (field, value) in fields.iter().zip(values) {
            self.strings.extend([field.clone(), value.into_bytes()]);
        }
        Ok(())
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
