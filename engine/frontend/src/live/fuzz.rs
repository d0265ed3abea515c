//! What the fuzz targets need of CONFIG SET.

use super::{IGNORED, OutputLimits, Percentiles, TABLE};

/// Whether any setting accepts this value. What CONFIG GET then reports must be accepted too, and report the same.
pub fn value(text: &str) -> bool {
    let mut is_accepted = false;
    let ignored = IGNORED.iter().map(|setting| (setting.name, setting.kind));
    for (name, kind) in ignored.chain(TABLE.map(|(_, name, kind)| (name, kind))) {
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
    if let Ok(percentiles) = Percentiles::parse(text) {
        assert_eq!(
            Percentiles::parse(&percentiles.to_string()),
            Ok(percentiles)
        );
        is_accepted = true;
    }
    is_accepted
}
