//! Points and distances on the Earth, taken as a sphere.
//!
//! Distances are stored and decide what is stored, so every replica has to get the same bits. Trigonometry therefore
//! comes from the `libm` crate and never from the platform.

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
        let across = sin((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0);
        if across == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let along = sin((to - from) / 2.0);
        let haversine = along * along + cos(from) * cos(to) * across * across;
        // Rounding can take antipodes beyond 1, and a score must not be NaN.
        2.0 * EARTH_RADIUS_M * asin(haversine.sqrt().min(1.0))
    }
}
