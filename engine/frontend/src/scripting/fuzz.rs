//! The fuzz targets' entry points to the decoders of forwarded scripts.

use trilith_cluster::ring::driver::fuzz::round_trip;

use super::deferred::DeferredEffects;
use super::remote::ExportedCall;

/// Whether `bytes` decode as a script call that another node has exported.
pub fn decodes_call(bytes: &[u8]) -> bool {
    round_trip::<ExportedCall>(bytes).is_some()
}

/// Whether `bytes` decode as a script's deferred effects.
pub fn decodes_effects(bytes: &[u8]) -> bool {
    round_trip::<DeferredEffects>(bytes).is_some()
}
