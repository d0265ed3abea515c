//! What the fuzz target needs of the server's settings.

use trilith_frontend::archive::SavePoints;
use trilith_frontend::units;

use super::config_file;

/// Whether a text is a configuration file, in our form or in Redis's.
pub fn config_file(text: &str) -> bool {
    config_file::read(text).is_ok()
}

/// Whether a text is a size, a time or a list of save points.
pub fn value(text: &str) -> bool {
    units::parse_size_or_share(text).is_ok()
        | units::parse_some_size(text).is_ok()
        | units::parse_seconds::<u64>(text).is_ok()
        | units::parse_milliseconds(text).is_ok()
        | units::parse_microseconds(text).is_ok()
        | units::parse_time_with_unit(text).is_ok()
        | SavePoints::parse(text).is_ok()
}
