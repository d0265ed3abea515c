//! The area that is searched, and the cells that cover it.
//!
//! The choice of cells and their order show in unsorted replies and with ANY, so they are those of Redis.

use std::ops::Range;

use super::grid::{Cell, LEVEL_MAX};
use super::sphere::{EARTH_RADIUS_M, Point};

/// Half the width of the map at the equator.
const HALF_MAP_M: f64 = 20_037_726.37;
/// Beyond each of these latitudes cells are so narrow that a coarser grid is needed.
const POLAR_LATITUDES: [f64; 2] = [66.0, 80.0];
/// The centre's cell and those around it, as offsets to the east and north.
const BLOCK: [(i32, i32); 9] = [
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
    /// The distance of a point from the centre, if the point is inside.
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

    /// Up to nine cells that cover it.
    pub(super) fn cells(self) -> Vec<Cell> {
        let (longitudes, latitudes) = self.bounds();
        let mut level = self.level();
        let guess = Cell::of(self.centre, level);
        let (low, high) = (guess.neighbour(-1, -1), guess.neighbour(1, 1));
        let is_too_small = low.longitudes().start > longitudes.start
            || low.latitudes().start > latitudes.start
            || high.longitudes().end < longitudes.end
            || high.latitudes().end < latitudes.end;
        if is_too_small && level > 1 {
            level -= 1;
        }
        let middle = Cell::of(self.centre, level);
        let needed = BLOCK.into_iter().filter(|&(east, north)| {
            let is_spare = covers_side(middle.longitudes(), &longitudes, east)
                || covers_side(middle.latitudes(), &latitudes, north);
            level == 1 || !is_spare
        });
        let mut cells: Vec<_> = needed
            .map(|(east, north)| middle.neighbour(east, north))
            .collect();
        // In the coarsest grid opposite neighbours are the same cell.
        cells.dedup();
        cells
    }

    /// The finest grid whose cells are probably large enough.
    fn level(self) -> u32 {
        let reach_m = match self.shape {
            Shape::Circle { radius_m } => radius_m,
            Shape::Box { width_m, height_m } => {
                (width_m * width_m + height_m * height_m).sqrt() / 2.0
            }
        };
        let doublings =
            (0..u32::BITS).take_while(|&power| reach_m * f64::from(1u32 << power) < HALF_MAP_M);
        let polar = POLAR_LATITUDES
            .iter()
            .filter(|&&latitude| self.centre.latitude.abs() > latitude);
        (doublings.count().saturating_sub(1 + polar.count()) as u32).clamp(1, LEVEL_MAX)
    }

    /// Its longitudes and latitudes. It spans most longitudes at the edge that is nearer to a pole.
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

/// Whether a cell reaches beyond the area on the side of `offset`, so that its neighbour there is not needed.
fn covers_side(cell: Range<f64>, area: &Range<f64>, offset: i32) -> bool {
    offset < 0 && cell.start < area.start || offset > 0 && cell.end > area.end
}
