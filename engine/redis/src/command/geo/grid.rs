//! Geohashes: the map as a grid whose cells are numbered along a Z-order curve.
//!
//! A member's score is the number of its cell in the finest grid, so each coarser cell is one range of scores.

use std::ops::Range;

use super::sphere::Point;

/// The finest grid has two to this power of columns and of rows: the numbers of its cells fit a double.
pub(super) const LEVEL_MAX: u32 = 26;
pub(super) const LONGITUDE_MAX: f64 = 180.0;
/// The edge of the Web Mercator projection.
pub(super) const LATITUDE_MAX: f64 = 85.051_128_78;

/// A cell of the grid that has two to the `level` columns and rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    column: u32,
    row: u32,
    level: u32,
}

impl Cell {
    /// The cell of a point. As in Redis, the map's eastern and northern edges are in cells just beyond the grid.
    pub(super) fn of(point: Point, level: u32) -> Self {
        Self {
            column: index(point.longitude, LONGITUDE_MAX, level),
            row: index(point.latitude, LATITUDE_MAX, level),
            level,
        }
    }

    /// The cell at an offset. The grid wraps around in both directions.
    pub(super) fn neighbour(self, east: i32, north: i32) -> Self {
        let moved = |index: u32, by| match by {
            0 => index,
            _ => index.wrapping_add_signed(by) % (1 << self.level),
        };
        Self {
            column: moved(self.column, east),
            row: moved(self.row, north),
            level: self.level,
        }
    }

    pub(super) fn longitudes(self) -> Range<f64> {
        degrees(self.column, LONGITUDE_MAX, self.level)
    }

    pub(super) fn latitudes(self) -> Range<f64> {
        degrees(self.row, LATITUDE_MAX, self.level)
    }

    /// The scores of the points in it.
    pub(super) fn scores(self) -> Range<f64> {
        let (number, shift) = (self.number(), 2 * (LEVEL_MAX - self.level));
        (number << shift) as f64..((number + 1) << shift) as f64
    }

    fn number(self) -> u64 {
        spread(self.column) << 1 | spread(self.row)
    }
}

/// The score that stands for a point.
pub(super) fn score(point: Point) -> f64 {
    Cell::of(point, LEVEL_MAX).number() as f64
}

/// The point that a score stands for: the middle of its cell. ZADD can store any score; each gives a point on the map.
pub(super) fn point(score: f64) -> Point {
    let number = score as i64 as u64;
    let middle = |bits, max| {
        let degrees = degrees(compact(bits), max, LEVEL_MAX);
        degrees.start.midpoint(degrees.end).clamp(-max, max)
    };
    Point {
        longitude: middle(number >> 1, LONGITUDE_MAX),
        latitude: middle(number, LATITUDE_MAX),
    }
}

/// The standard geohash of a point, whose grid reaches the poles. Redis's eleventh character is always 0.
pub(super) fn geohash(point: Point) -> String {
    const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
    let cell = Cell {
        row: index(point.latitude, 90.0, LEVEL_MAX),
        ..Cell::of(point, LEVEL_MAX)
    };
    let digits = (1..=10).map(|place| (cell.number() >> (2 * LEVEL_MAX - 5 * place)) % 32);
    digits
        .chain([0])
        .map(|digit| char::from(ALPHABET[digit as usize]))
        .collect()
}

/// The column or row of a coordinate on an axis from `-max` to `max`.
fn index(degrees: f64, max: f64, level: u32) -> u32 {
    ((degrees + max) / (2.0 * max) * f64::from(1u32 << level)) as u32
}

/// The coordinates that have this [`index`].
fn degrees(index: u32, max: f64, level: u32) -> Range<f64> {
    let edge = |index: f64| index / f64::from(1u32 << level) * (2.0 * max) - max;
    edge(f64::from(index))..edge(f64::from(index) + 1.0)
}

/// Alternating runs of `len` ones and `len` zeros, from the lowest bit.
const fn stripes(len: u32) -> u64 {
    u64::MAX / ((1 << len) + 1)
}

/// Moves bit n to bit 2n.
fn spread(bits: u32) -> u64 {
    let step = |bits: u64, len| (bits | bits << len) & stripes(len);
    [16, 8, 4, 2, 1].into_iter().fold(bits.into(), step)
}

/// Moves bit 2n to bit n.
fn compact(bits: u64) -> u32 {
    let step = |bits: u64, len: u32| (bits | bits >> len) & stripes(2 * len);
    [1, 2, 4, 8, 16].into_iter().fold(bits & stripes(1), step) as u32
}
