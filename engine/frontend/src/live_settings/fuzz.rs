//! The fuzz targets' entry point to the value parsers of CONFIG SET.

use super::{IGNORED, OutputLimits, Percentiles, TABLE};

/// Returns whether any setting accepts `text`, and asserts that the value round-trips through CONFIG GET and CONFIG SET.
pub fn check_value(text: &str) -> bool {
    let mut is_accepted = false;
    let ignored = IGNORED.iter().map(|setting| (setting.name, setting.kind));
    for (name, kind) in ignored.chain(TABLE.map(|(_, name, kind)| (name, kind))) {
        let normalize = |text: &str| kind.parse(text).map(|value| kind.format(value));
        if let Ok(formatted) = normalize(text) {
            assert_eq!(normalize(&formatted), Ok(formatted), "{name}");
            is_accepted = true;
        }
    }
    if let Ok(limits) = OutputLimits::parse(text) {
        assert_eq!(OutputLimits::parse(&limits.to_string()), Ok(limits));
        is_accepted = true;
    }
    if let Ok(percentiles) = Percentiles::parse(text) {
        let formatted = percentiles.to_string();
        assert_eq!(Percentiles::parse(&formatted), Ok(percentiles));
        is_accepted = true;
    }
    is_accepted
}
