//! The search area, and the geohash cells that cover it.
//!
//! The choice and order of cells are visible in unsorted replies and with ANY, so both match Redis.

use std::ops::Range;

use super::grid::{Cell, MAX_LEVEL};
use super::sphere::{EARTH_RADIUS_M, Point};

/// Half the width of the Mercator projection at the equator.
const HALF_EQUATOR_M: f64 = 20_037_726.37;
/// Beyond each of these latitudes cells are so narrow that a coarser grid is needed.
const POLAR_LATITUDES: [f64; 2] = [66.0, 80.0];
/// The centre cell and its eight neighbours, as (east, north) offsets.
const NEIGHBOURHOOD: [(i32, i32); 9] = [
    (0, 0),
    (0, 1),
    (0, -1),
    (1, 0),
    (-1, 0),
    (1, 1),
    (-1, 1),
    (1, -1),
    (-1, -1),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Circle { radius_m: f64 },
    Box { width_m: f64, height_m: f64 },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Area {
    pub(super) centre: Point,
    pub(super) shape: Shape,
}

impl Area {
    /// Returns the distance of `point` from the centre, or `None` if it is outside the area.
    pub(super) fn distance_inside_m(self, point: Point) -> Option<f64> {
        match self.shape {
            Shape::Circle { radius_m } => {
                Some(self.centre.distance_m(point)).filter(|&distance| distance <= radius_m)
            }
            Shape::Box { width_m, height_m } => {
                let corner = Point {
                    latitude: point.latitude,
                    ..self.centre
                };
                let is_inside = corner.distance_m(self.centre) <= height_m / 2.0
                    && point.distance_m(corner) <= width_m / 2.0;
                is_inside.then(|| self.centre.distance_m(point))
            }
        }
    }

    /// Returns up to nine cells that cover the area.
    pub(super) fn cells(self) -> Vec<Cell> {
        let (longitudes, latitudes) = self.bounds();
        let mut level = self.level();
        let guess = Cell::containing(self.centre, level);
        let (low, high) = (guess.neighbour(-1, -1), guess.neighbour(1, 1));
        let is_too_small = low.longitudes().start > longitudes.start
            || low.latitudes().start > latitudes.start
            || high.longitudes().end < longitudes.end
            || high.latitudes().end < latitudes.end;
        if is_too_small && level > 1 {
            level -= 1;
        }
        let middle = Cell::containing(self.centre, level);
        let needed = NEIGHBOURHOOD.into_iter().filter(|&(east, north)| {
            let is_redundant = covers_side(middle.longitudes(), &longitudes, east)
                || covers_side(middle.latitudes(), &latitudes, north);
            level == 1 || !is_redundant
        });
        let mut cells: Vec<_> = needed
            .map(|(east, north)| middle.neighbour(east, north))
            .collect();
        // In the coarsest grid opposite neighbours are the same cell.
        cells.dedup();
        cells
    }

    /// Estimates the finest grid level whose cells are large enough.
    fn level(self) -> u32 {
        let max_distance_m = match self.shape {
            Shape::Circle { radius_m } => radius_m,
            Shape::Box { width_m, height_m } => {
                (width_m * width_m + height_m * height_m).sqrt() / 2.0
            }
        };
        let doublings = (0..u32::BITS)
            .take_while(|&power| max_distance_m * f64::from(1u32 << power) < HALF_EQUATOR_M);
        let polar = POLAR_LATITUDES
            .iter()
            .filter(|&&latitude| self.centre.latitude.abs() > latitude);
        (doublings.count().saturating_sub(1 + polar.count()) as u32).clamp(1, MAX_LEVEL)
    }

    /// Returns the area's longitude and latitude ranges. The longitude range is widest at the edge nearer to a pole.
    fn bounds(self) -> (Range<f64>, Range<f64>) {
        let (east_m, north_m) = match self.shape {
            Shape::Circle { radius_m } => (radius_m, radius_m),
            Shape::Box { width_m, height_m } => (width_m / 2.0, height_m / 2.0),
        };
        let Point {
            longitude,
            latitude,
        } = self.centre;
        let north = (north_m / EARTH_RADIUS_M).to_degrees();
        let east = (east_m / EARTH_RADIUS_M / libm::cos((latitude.abs() + north).to_radians()))
            .to_degrees();
        (
            longitude - east..longitude + east,
            latitude - north..latitude + north,
        )
    }
}

/// Whether a cell extends beyond the area on the side of `offset`, so that its neighbour on that side is not needed.
fn covers_side(cell: Range<f64>, area: &Range<f64>, offset: i32) -> bool {
    offset < 0 && cell.start < area.start || offset > 0 && cell.end > area.end
}
