//! Entry points for fuzzing the server's parsers.

use std::sync::LazyLock;

use clap::Arg;
use trilith_cluster::ring::driver::fuzz::round_trip;
use trilith_frontend::archive::SavePoints;
use trilith_frontend::units;

use super::config::file;
use super::{Config, access, sentinel};

/// Whether `text` is a configuration file, in TOML or `redis.conf` format, with a valid value for each setting.
pub fn config_file(text: &str) -> bool {
    static SETTINGS: LazyLock<Vec<Arg>> =
        LazyLock::new(|| file::settings_of(&Config::command()).cloned().collect());
    file::parse(text).is_ok_and(|parsed| {
        (parsed.entries.iter()).all(|entry| file::validate_entry(entry, &SETTINGS).is_ok())
    })
}

/// Whether `text` is a valid ACL file.
pub fn acl_file(text: &str) -> bool {
    access::file::parse(text).is_ok()
}

/// Whether `bytes` decode as a Sentinel request from another node.
pub fn sentinel_request(bytes: &[u8]) -> bool {
    round_trip::<sentinel::Request>(bytes).is_some()
}

/// Whether `text` parses as a size, a duration or a list of save points.
pub fn value(text: &str) -> bool {
    units::parse_size_or_percent(text).is_ok()
        | units::parse_nonzero_size(text).is_ok()
        | units::parse_seconds::<u64>(text).is_ok()
        | units::parse_milliseconds(text).is_ok()
        | units::parse_microseconds(text).is_ok()
        | units::parse_time_with_unit(text).is_ok()
        | SavePoints::parse(text).is_ok()
}
