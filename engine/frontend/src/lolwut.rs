//! LOLWUT: a drawing, and the version.

use trilith_redis::resp::REDIS_VERSION;

/// Returns ASCII art of a trilith, with Trilith's version and the Redis version that it reports.
pub fn drawing() -> String {
    format!(
        "\n    .-----------------------.\n    '--.  .-----------.  .--'\n       |  |           |  |\n       |  |           |  |\n       \
         |  |           |  |\n  _____|__|___________|__|_____\n\nTrilith {}, Redis ver. {REDIS_VERSION}\n",
        env!("CARGO_PKG_VERSION")
    )
}
