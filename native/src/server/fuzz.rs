//! What the fuzz targets need of the server.

use std::sync::LazyLock;

use clap::Arg;
use trilith::ring::driver::fuzz::round_trip;
use trilith_frontend::archive::SavePoints;
use trilith_frontend::units;

use super::{Config, access, config_file, sentinel};

/// Whether a text is a configuration file, in our form or in Redis's, with a valid value for each of its settings.
pub fn config_file(text: &str) -> bool {
    static SETTINGS: LazyLock<Vec<Arg>> = LazyLock::new(|| {
        config_file::settings_of(&Config::command())
            .cloned()
            .collect()
    });
    config_file::read(text).is_ok_and(|content| {
        (content.entries.iter()).all(|entry| config_file::check(entry, &SETTINGS).is_ok())
    })
}

/// Whether a text is an ACL file.
pub fn acl_file(text: &str) -> bool {
    access::file::parse(text).is_ok()
}

/// Whether these bytes are a request of another node's Sentinel.
pub fn sentinel_request(bytes: &[u8]) -> bool {
    round_trip::<sentinel::Request>(bytes).is_some()
}

/// Whether a text is a size, a time or a list of save points.
pub fn value(text: &str) -> bool {
    units::parse_size_or_percent(text).is_ok()
        | units::parse_nonzero_size(text).is_ok()
        | units::parse_seconds::<u64>(text).is_ok()
        | units::parse_milliseconds(text).is_ok()
        | units::parse_microseconds(text).is_ok()
        | units::parse_time_with_unit(text).is_ok()
        | SavePoints::parse(text).is_ok()
}
