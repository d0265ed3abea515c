//! What the fuzz targets need of forwarded scripts.

use trilith_cluster::ring::driver::fuzz::round_trip;

use super::deferred::Deferred;
use super::remote::Exported;

/// Whether these bytes are a script call that another node has exported.
pub fn exported(bytes: &[u8]) -> bool {
    round_trip::<Exported>(bytes).is_some()
}

/// Whether these bytes are the effects of a script outside the store.
pub fn output(bytes: &[u8]) -> bool {
    round_trip::<Deferred>(bytes).is_some()
}
