//! SWAPDB, which the store runs in standalone mode, and which is rejected in cluster mode.

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply, parse_database, parse_integer};

const NOT_SUPPORTED: Reply = Reply::error(
    "ERR SWAPDB is not supported in cluster mode: use MOVE or RENAME on the keys instead",
);

/// Converts SWAPDB's arguments to a store command. Returns `None` if [`swap_reply`] provides the reply instead.
pub fn swap_command(args: &[Bytes], mode: Mode) -> Option<Command> {
    let database = |at: usize| parse_database(&args[at]).ok();
    let pair = [database(1)?, database(2)?];
    (mode == Mode::Standalone && pair[0] != pair[1]).then_some(Command::SwapDatabases(pair))
}

/// The reply to a SWAPDB that does not run. A database may be swapped with itself, which changes nothing.
pub fn swap_reply(first: &Bytes, second: &Bytes) -> Reply {
    for (arg, invalid) in [
        (first, "ERR invalid first DB index"),
        (second, "ERR invalid second DB index"),
    ] {
        if parse_integer(arg).is_none_or(|number| i32::try_from(number).is_err()) {
            return Reply::error(invalid);
        }
    }
    match (parse_database(first), parse_database(second)) {
        (Err(reply), _) | (_, Err(reply)) => reply,
        (Ok(first), Ok(second)) if first == second => Reply::OK,
        _ => NOT_SUPPORTED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_indexes_are_reported_before_lack_of_support() {
        for (second, reply) in [
            ("0", Reply::OK),
            ("1", NOT_SUPPORTED),
            ("16", Reply::error("ERR DB index is out of range")),
            ("x", Reply::error("ERR invalid second DB index")),
        ] {
            assert_eq!(swap_reply(&"0".into(), &second.into()), reply);
        }
    }
}
