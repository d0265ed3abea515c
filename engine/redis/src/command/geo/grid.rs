//! Geohashes: a longitude-latitude grid whose cells are numbered along a Z-order curve.
//!
//! A member's score is the number of its cell in the finest grid, so each coarser cell is one range of scores.

use std::ops::Range;

use super::sphere::Point;

/// The finest grid has 2^26 columns and rows, so that its cell numbers fit exactly in a double.
pub(super) const MAX_LEVEL: u32 = 26;
pub(super) const MAX_LONGITUDE: f64 = 180.0;
/// The edge of the Web Mercator projection.
pub(super) const MAX_LATITUDE: f64 = 85.051_128_78;

/// A cell in a grid of `2^level` columns and rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    column: u32,
    row: u32,
    level: u32,
}

impl Cell {
    /// Returns the cell that contains `point`. As in Redis, the eastern and northern edges fall in cells just beyond the
    /// grid.
    pub(super) fn containing(point: Point, level: u32) -> Self {
        Self {
            column: index(point.longitude, MAX_LONGITUDE, level),
            row: index(point.latitude, MAX_LATITUDE, level),
            level,
        }
    }

    /// The cell at an offset. The grid wraps around in both directions.
    pub(super) fn neighbour(self, east: i32, north: i32) -> Self {
        let shift = |index: u32, offset| match offset {
            0 => index,
            _ => index.wrapping_add_signed(offset) % (1 << self.level),
        };
        Self {
            column: shift(self.column, east),
            row: shift(self.row, north),
            level: self.level,
        }
    }

    pub(super) fn longitudes(self) -> Range<f64> {
        degrees(self.column, MAX_LONGITUDE, self.level)
    }

    pub(super) fn latitudes(self) -> Range<f64> {
        degrees(self.row, MAX_LATITUDE, self.level)
    }

    /// Returns the range of scores of the points in this cell.
    pub(super) fn scores(self) -> Range<f64> {
        let (number, shift) = (self.number(), 2 * (MAX_LEVEL - self.level));
        (number << shift) as f64..((number + 1) << shift) as f64
    }

    fn number(self) -> u64 {
        spread(self.column) << 1 | spread(self.row)
    }
}

/// Encodes a point as a score.
pub(super) fn score(point: Point) -> f64 {
    Cell::containing(point, MAX_LEVEL).number() as f64
}

/// Decodes a score to the centre of its cell. ZADD can store any score, and each decodes to valid coordinates.
pub(super) fn point(score: f64) -> Point {
    let number = score as i64 as u64;
    let middle = |bits, max| {
        let degrees = degrees(compact(bits), max, MAX_LEVEL);
        degrees.start.midpoint(degrees.end).clamp(-max, max)
    };
    Point {
        longitude: middle(number >> 1, MAX_LONGITUDE),
        latitude: middle(number, MAX_LATITUDE),
    }
}

/// Returns the standard geohash of a point, whose grid extends to the poles. In Redis the 11th character is always 0.
pub(super) fn geohash(point: Point) -> String {
    const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
    let cell = Cell {
        row: index(point.latitude, 90.0, MAX_LEVEL),
        ..Cell::containing(point, MAX_LEVEL)
    };
    let digits = (1..=10).map(|position| (cell.number() >> (2 * MAX_LEVEL - 5 * position)) % 32);
    digits
        .chain([0])
        .map(|digit| char::from(ALPHABET[digit as usize]))
        .collect()
}

/// The column or row of a coordinate on an axis from `-max` to `max`.
fn index(degrees: f64, max: f64, level: u32) -> u32 {
    ((degrees + max) / (2.0 * max) * f64::from(1u32 << level)) as u32
}

/// Returns the range of coordinates that map to this [`index`].
fn degrees(index: u32, max: f64, level: u32) -> Range<f64> {
    let edge = |index: f64| index / f64::from(1u32 << level) * (2.0 * max) - max;
    edge(f64::from(index))..edge(f64::from(index) + 1.0)
}

/// Returns a mask of alternating runs of `len` ones and `len` zeros, starting at the lowest bit.
const fn alternating_mask(len: u32) -> u64 {
    u64::MAX / ((1 << len) + 1)
}

/// Moves bit n to bit 2n.
fn spread(bits: u32) -> u64 {
    let step = |bits: u64, len| (bits | bits << len) & alternating_mask(len);
    [16, 8, 4, 2, 1].into_iter().fold(bits.into(), step)
}

/// Moves bit 2n to bit n.
fn compact(bits: u64) -> u32 {
    let step = |bits: u64, len: u32| (bits | bits >> len) & alternating_mask(2 * len);
    let even_bits = bits & alternating_mask(1);
    [1, 2, 4, 8, 16].into_iter().fold(even_bits, step) as u32
}
