//! INCRBYFLOAT.

use bytes::Bytes;

use super::args::Args;
use super::extended::Extended;
use super::state::{Stop, string};
use super::{Reply, State, Value};
use trilith_store::Result;

pub(super) const NOT_A_FLOAT: Reply = Reply::error("ERR value is not a valid float");

/// Reads the key, and the number to add. Redis reports a wrong type before a wrong number.
pub(super) fn read_incrbyfloat(args: &mut Args<'_>) -> Result<(Bytes, Option<Extended>), Reply> {
    let (key, by) = (args.take(), args.take());
    Ok((key, Extended::parse(&by)))
}

pub(super) fn incrbyfloat(
    (key, by): (Bytes, Option<Extended>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let old = string(&key, state)?;
    let deadline_ms = old.as_ref().map_or(0, |old| old.deadline_ms);
    let number = old.map_or(Some(Extended::ZERO), |old| Extended::parse(&old.bytes));
    let Some((number, by)) = number.zip(by) else {
        return Ok(NOT_A_FLOAT);
    };
    let Some(sum) = number.plus(by) else {
        return Ok(Reply::error("ERR increment would produce NaN or Infinity"));
    };
    let text = Bytes::from(sum.format());
    state.put(&key, Value::string(text.clone(), deadline_ms))?;
    Ok(Reply::Bulk(text))
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

    #[test]
    fn fractions_are_added_and_keep_their_deadline() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("INCRBYFLOAT n 10.50"), "$10.5");
        store.run("PEXPIRE n 700");
        assert_eq!(store.run("INCRBYFLOAT n 0.1"), "$10.6");
        // As in Redis: the nearest number of that type.
        assert_eq!(
            store.run("INCRBYFLOAT n -5.0e3"),
            "$-4989.39999999999999991"
        );
        assert_eq!(store.run("PTTL n"), ":700");
        store.run("SET s word");
        for command in ["INCRBYFLOAT n x", "INCRBYFLOAT s 1"] {
            assert_eq!(store.run(command), "-ERR value is not a valid float");
        }
        assert_eq!(
            store.run("INCRBYFLOAT n +inf"),
            "-ERR increment would produce NaN or Infinity"
        );
    }
}
