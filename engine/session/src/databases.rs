//! SWAPDB, which is refused.

use bytes::Bytes;
use trilith_redis::command::{Reply, check_database, parse_integer};

const NOT_SUPPORTED: Reply =
    Reply::error("ERR SWAPDB is not supported: use MOVE or RENAME on the keys instead");

/// The reply to SWAPDB. A database may be swapped with itself, which changes nothing.
pub fn swap(first: &Bytes, second: &Bytes) -> Reply {
    for (word, invalid) in [
        (first, "ERR invalid first DB index"),
        (second, "ERR invalid second DB index"),
    ] {
        if parse_integer(word).is_none_or(|number| i32::try_from(number).is_err()) {
            return Reply::error(invalid);
        }
    }
    match (check_database(first), check_database(second)) {
        (Err(reply), _) | (_, Err(reply)) => reply,
        (Ok(first), Ok(second)) if first == second => Reply::OK,
        _ => NOT_SUPPORTED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_numbers_are_told_before_the_refusal() {
        for (second, reply) in [
            ("0", Reply::OK),
            ("1", NOT_SUPPORTED),
            ("16", Reply::error("ERR DB index is out of range")),
            ("x", Reply::error("ERR invalid second DB index")),
        ] {
            assert_eq!(swap(&"0".into(), &second.into()), reply);
        }
    }
}
