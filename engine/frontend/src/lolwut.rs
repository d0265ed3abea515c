//! LOLWUT: a drawing, and the version.

use trilith_redis::resp::REDIS_VERSION;

/// Three stones, and which Redis they pass for.
pub fn drawing() -> String {
    format!(
        "\n    .-----------------------.\n    '--.  .-----------.  .--'\n       |  |           |  |\n       |  |           |  |\n       \
         |  |           |  |\n  _____|__|___________|__|_____\n\nTrilith {}, Redis ver. {REDIS_VERSION}\n",
        env!("CARGO_PKG_VERSION")
    )
}
