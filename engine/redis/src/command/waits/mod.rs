//! What blocking commands wait for, and for how long.
//!
//! The function in a blocking command's row tries once, so nothing blocks in a transaction or in a log. The waiting is
//! done by the driver of the client's node, which learns what it needs from a `Wait`.

mod source;
mod wait;

use super::Reply;
use super::extended::Extended;

pub use source::Source;
pub use wait::Wait;

/// Reads a timeout in seconds, and rounds it up to milliseconds. 0 is for ever.
pub(super) fn read_timeout(word: &[u8]) -> Result<u64, Reply> {
    const NOT_A_FLOAT: Reply = Reply::error("ERR timeout is not a float or out of range");
    const OUT_OF_RANGE: Reply = Reply::error("ERR timeout is out of range");
    const NEGATIVE: Reply = Reply::error("ERR timeout is negative");
    let seconds = Extended::parse(word).ok_or(NOT_A_FLOAT)?.format();
    let seconds: f64 = seconds.parse().map_err(|_| NOT_A_FLOAT)?;
    let timeout_ms = (seconds * 1000.0).ceil();
    if (0.0..i64::MAX as f64).contains(&timeout_ms) {
        return Ok(timeout_ms as u64);
    }
    Err(if word.starts_with(b"-") {
        NEGATIVE
    } else {
        OUT_OF_RANGE
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_read_as_redis_reads_them() {
        for (word, ms) in [
            ("0", 0),
            ("-0.0001", 0),
            ("0.0001", 1),
            ("1.5", 1500),
            ("0x1p-4", 63),
        ] {
            assert_eq!(read_timeout(word.as_bytes()), Ok(ms), "{word}");
        }
        for word in ["inf", "1e30"] {
            let too_long = Reply::error("ERR timeout is out of range");
            assert_eq!(read_timeout(word.as_bytes()), Err(too_long), "{word}");
        }
        for word in ["-1", "-inf"] {
            let negative = Reply::error("ERR timeout is negative");
            assert_eq!(read_timeout(word.as_bytes()), Err(negative), "{word}");
        }
        for word in ["", " 1", "nan", "1e5000"] {
            let invalid = Reply::error("ERR timeout is not a float or out of range");
            assert_eq!(read_timeout(word.as_bytes()), Err(invalid), "{word}");
        }
    }
}
