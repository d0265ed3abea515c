//! Points and distances on the Earth, modelled as a sphere.
//!
//! Distances are stored and determine which members are stored, so they must be bit-identical on every replica.
//! Trigonometry therefore uses the `libm` crate, never the platform's library.

use libm::{asin, cos, sin};

/// The radius that Redis uses.
pub(super) const EARTH_RADIUS_M: f64 = 6_372_797.560_856;

/// A position in degrees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    /// The great-circle distance, by the haversine formula.
    pub(super) fn distance_m(self, other: Self) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let sin_longitude = sin((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0);
        if sin_longitude == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let sin_latitude = sin((to - from) / 2.0);
        let haversine =
            sin_latitude * sin_latitude + cos(from) * cos(to) * sin_longitude * sin_longitude;
        // For antipodal points, rounding can exceed 1, and a score must not be NaN.
        2.0 * EARTH_RADIUS_M * asin(haversine.sqrt().min(1.0))
    }
}
