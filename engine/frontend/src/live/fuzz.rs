//! What the fuzz targets need of CONFIG SET.

use super::{OutputLimits, TABLE};

/// Whether any setting accepts this value. What CONFIG GET then reports must be accepted too, and report the same.
pub fn value(text: &str) -> bool {
    let mut is_accepted = false;
    for (_, name, kind) in TABLE {
        let normalize = |text: &str| kind.read(text).map(|value| kind.show(value));
        if let Ok(shown) = normalize(text) {
            assert_eq!(normalize(&shown), Ok(shown), "{name}");
            is_accepted = true;
        }
    }
    if let Ok(limits) = OutputLimits::parse(text) {
        assert_eq!(OutputLimits::parse(&limits.to_string()), Ok(limits));
        is_accepted = true;
    }
    is_accepted
}
