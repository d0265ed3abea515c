//! The wait conditions and timeouts of blocking commands.
//!
//! The function in a blocking command's row makes one attempt, so nothing blocks in a transaction or a log entry. The
//! driver of the client's node implements the blocking, as described by a `BlockingCommand`.

mod source;
mod wait;

use super::Reply;
use super::number::long_double::LongDouble;

pub use source::WaitSource;
pub use wait::BlockingCommand;

/// Parses a timeout in seconds, and rounds it up to milliseconds. 0 means no timeout.
pub(super) fn parse_timeout(arg: &[u8]) -> Result<u64, Reply> {
    const NOT_A_FLOAT: Reply = Reply::error("ERR timeout is not a float or out of range");
    const OUT_OF_RANGE: Reply = Reply::error("ERR timeout is out of range");
    const NEGATIVE: Reply = Reply::error("ERR timeout is negative");
    let seconds = LongDouble::parse(arg).ok_or(NOT_A_FLOAT)?.format();
    let seconds: f64 = seconds.parse().map_err(|_| NOT_A_FLOAT)?;
    let timeout_ms = (seconds * 1000.0).ceil();
    if (0.0..i64::MAX as f64).contains(&timeout_ms) {
        return Ok(timeout_ms as u64);
    }
    Err(if arg.starts_with(b"-") {
        NEGATIVE
    } else {
        OUT_OF_RANGE
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed_as_in_redis() {
        for (arg, ms) in [
            ("0", 0),
            ("-0.0001", 0),
            ("0.0001", 1),
            ("1.5", 1500),
            ("0x1p-4", 63),
        ] {
            assert_eq!(parse_timeout(arg.as_bytes()), Ok(ms), "{arg}");
        }
        for arg in ["inf", "1e30"] {
            let too_long = Reply::error("ERR timeout is out of range");
            assert_eq!(parse_timeout(arg.as_bytes()), Err(too_long), "{arg}");
        }
        for arg in ["-1", "-inf"] {
            let negative = Reply::error("ERR timeout is negative");
            assert_eq!(parse_timeout(arg.as_bytes()), Err(negative), "{arg}");
        }
        for arg in ["", " 1", "nan", "1e5000"] {
            let invalid = Reply::error("ERR timeout is not a float or out of range");
            assert_eq!(parse_timeout(arg.as_bytes()), Err(invalid), "{arg}");
        }
    }
}
