//! Parses and formats the sizes and durations of settings.

use std::num::IntErrorKind;

/// A unit's spellings, in lower case, and its value in bytes or nanoseconds.
type Unit = (&'static [&'static str], u128);

/// As in Redis, `k`, `m`, `g` and `t` are powers of 1000, and with a `b` powers of 1024.
const SIZE_UNITS: [Unit; 9] = [
    (&["", "b", "byte", "bytes"], 1),
    (&["k"], 1_000),
    (&["kb", "kib"], 1 << 10),
    (&["m"], 1_000_000),
    (&["mb", "mib"], 1 << 20),
    (&["g"], 1_000_000_000),
    (&["gb", "gib"], 1 << 30),
    (&["t"], 1_000_000_000_000),
    (&["tb", "tib"], 1 << 40),
];

const MICROSECOND: u128 = 1_000;
const MILLISECOND: u128 = 1_000_000;
const SECOND: u128 = 1_000_000_000;

const TIME_UNITS: [Unit; 6] = [
    (&["us", "µs", "usec", "microseconds"], MICROSECOND),
    (&["ms", "msec", "milliseconds"], MILLISECOND),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * SECOND),
    (&["d", "day", "days"], 86_400 * SECOND),
];

const TOO_LARGE: &str = "value is too large";

/// Parses a size in bytes, such as 512mb, 512 MiB, 1.5gb or 1024.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let hint = "expected a size such as 512mb (units: k, kb, m, mb, g, gb, t, tb)";
    let (number, unit) = split(text);
    let unit = find_unit(unit, &SIZE_UNITS).ok_or(hint)?;
    let bytes = multiply(number, unit).ok_or(hint)??;
    u64::try_from(bytes).map_err(|_| TOO_LARGE.to_owned())
}

/// Parses a size in bytes, or a percentage of the memory budget such as 5%, which is returned negated.
pub fn parse_size_or_percent(text: &str) -> Result<i64, String> {
    let Some(percent) = text.trim().strip_suffix('%') else {
        let bytes =
            parse_size(text).map_err(|hint| format!("{hint}, or a percentage such as 5%"))?;
        return Ok(i64::try_from(bytes).unwrap_or(i64::MAX));
    };
    match percent.trim_end().parse::<u32>() {
        Ok(percent @ ..=100) => Ok(-i64::from(percent)),
        Ok(_) => Err("percentage argument must be less or equal to 100".to_owned()),
        Err(_) => Err("argument must be a memory or percent value".to_owned()),
    }
}

/// Like [`parse_size`], but rejects 0.
pub fn parse_nonzero_size(text: &str) -> Result<u64, String> {
    match parse_size(text)? {
        0 => Err("must be greater than 0".to_owned()),
        bytes => Ok(bytes),
    }
}

/// Parses a duration as seconds, with an optional unit: 300, 300s or 5m.
pub fn parse_seconds<T: TryFrom<u128>>(text: &str) -> Result<T, String> {
    parse_time(text, Some(SECOND), SECOND)
}

/// Parses a duration as milliseconds, with an optional unit.
pub fn parse_milliseconds(text: &str) -> Result<u32, String> {
    parse_time(text, Some(MILLISECOND), MILLISECOND)
}

/// Parses a duration as microseconds, with an optional unit. Accepts negative numbers, as Redis uses -1 for disabled.
pub fn parse_microseconds(text: &str) -> Result<i64, String> {
    match text.trim().parse() {
        Ok(number @ ..0) => Ok(number),
        _ => parse_time(text, Some(MICROSECOND), MICROSECOND),
    }
}

/// Parses a duration as seconds. The unit is required.
pub fn parse_time_with_unit(text: &str) -> Result<u64, String> {
    parse_time(text, None, SECOND)
}

/// Parses a duration as a multiple of `result_unit`. A number without a unit is in `default_unit`. Both are in nanoseconds.
fn parse_time<T: TryFrom<u128>>(
    text: &str,
    default_unit: Option<u128>,
    result_unit: u128,
) -> Result<T, String> {
    let hint = match default_unit {
        Some(SECOND) => "expected seconds or a duration with a unit, such as 300, 300s or 5m",
        Some(_) => "expected a number or a duration with a unit, such as 10ms or 1s",
        None => "expected a duration such as 24h (units: s, m, h, d)",
    };
    let (number, unit) = split(text);
    let unit = match unit {
        "" => default_unit,
        unit => find_unit(unit, &TIME_UNITS),
    };
    let time = multiply(number, unit.ok_or(hint)?).ok_or(hint)??;
    if !time.is_multiple_of(result_unit) {
        let unit = match result_unit {
            SECOND => "seconds",
            MILLISECOND => "milliseconds",
            _ => "microseconds",
        };
        return Err(format!("must be a whole number of {unit}"));
    }
    T::try_from(time / result_unit).map_err(|_| TOO_LARGE.to_owned())
}

/// Splits `text` into its leading number and the unit that follows.
fn split(text: &str) -> (&str, &str) {
    let text = text.trim();
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let end = text.find(|c| !is_numeric(c));
    let (number, unit) = text.split_at(end.unwrap_or(text.len()));
    (number, unit.trim())
}

fn find_unit(text: &str, units: &[Unit]) -> Option<u128> {
    let text = text.to_ascii_lowercase();
    let mut units = units.iter();
    let (_, unit) = units.find(|(names, _)| names.contains(&text.as_str()))?;
    Some(*unit)
}

/// Multiplies a decimal number by `unit`, rounding down. `None` if `number` is malformed.
fn multiply(number: &str, unit: u128) -> Option<Result<u128, String>> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    // A number of plain bytes cannot have a fraction.
    if number.contains('.') && (fraction.is_empty() || unit == 1) {
        return None;
    }
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let digits: u128 = match format!("{whole}{fraction}").parse() {
        Ok(digits) if !whole.is_empty() => digits,
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => {
            return Some(Err(TOO_LARGE.to_owned()));
        }
        _ => return None,
    };
    let product = digits.checked_mul(unit).map(|product| product / scale);
    Some(product.ok_or_else(|| TOO_LARGE.to_owned()))
}

/// Parses an RDB version that can be written.
pub fn parse_rdb_version(text: &str) -> Result<u16, String> {
    let versions = trilith_redis::archive::rdb::WRITABLE_VERSIONS;
    text.parse()
        .ok()
        .filter(|version| versions.contains(version))
        .ok_or_else(|| format!("expected one of the RDB versions {versions:?}"))
}

/// Formats a size as Redis does in `INFO`, for example `512.00M`.
pub fn format_size(bytes: u64) -> String {
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let mut value = bytes as f64 / 1024.0;
    for unit in ["K", "M", "G"] {
        if value < 1024.0 {
            return format!("{value:.2}{unit}");
        }
        value /= 1024.0;
    }
    format!("{value:.2}T")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_accept_units_spaces_and_fractions() {
        for (text, bytes) in [
            ("1024", 1024),
            ("512MB", 512 << 20),
            ("512 MiB", 512 << 20),
            ("4 gb", 4 << 30),
            ("5k", 5000),
            ("1.5GB", 3 << 29),
            ("2tb", 2 << 40),
            (" 64mb ", 64 << 20),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text:?}");
        }
    }

    #[test]
    fn invalid_sizes_are_rejected() {
        for text in [
            "",
            "mb",
            "1pb",
            "-1",
            "1.5",
            "1,5gb",
            "1.gb",
            ".5gb",
            "1.2.3gb",
            "512mb.",
            "5 5mb",
            "５mb",
            "99999999999999gb",
            "9999999999999999999999999999999999999999",
        ] {
            assert!(parse_size(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn nonzero_sizes_reject_zero() {
        assert_eq!(parse_nonzero_size("1"), Ok(1));
        assert!(parse_nonzero_size("0").is_err() && parse_nonzero_size("0mb").is_err());
    }

    #[test]
    fn durations_default_to_the_unit_of_the_setting() {
        for (text, seconds) in [
            ("300", 300),
            ("300s", 300),
            ("5m", 300),
            ("5 Minutes", 300),
            ("1.5h", 5400),
            ("2D", 172_800),
            ("60000ms", 60),
        ] {
            assert_eq!(parse_seconds(text), Ok(seconds), "{text:?}");
        }
        assert_eq!(parse_milliseconds("1s"), Ok(1_000));
        assert_eq!(parse_microseconds("10ms"), Ok(10_000));
        assert_eq!(parse_microseconds("-1"), Ok(-1));
        assert_eq!(parse_time_with_unit("24h"), Ok(86_400));
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in [
            "",
            "s",
            "-5",
            "5x",
            "1h30m",
            "1500ms",
            "5,5m",
            "99999999999d",
        ] {
            assert!(parse_seconds::<u32>(text).is_err(), "{text:?}");
        }
        assert!(parse_time_with_unit("24").is_err());
    }
}
