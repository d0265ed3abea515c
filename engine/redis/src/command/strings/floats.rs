//! INCRBYFLOAT.

use bytes::Bytes;

use crate::command::number::long_double::LongDouble;
use crate::command::parse::args::Args;
use crate::command::state::{Stop, string};
use crate::command::{Reply, State, Value};

pub(crate) const NOT_A_FLOAT: Reply = Reply::error("ERR value is not a valid float");

/// Parses the key and the increment. Redis reports a wrong type before an invalid increment.
pub(crate) fn parse_incrbyfloat(args: &mut Args<'_>) -> Result<(Bytes, Option<LongDouble>), Reply> {
    let (key, increment) = (args.take(), args.take());
    Ok((key, LongDouble::parse(&increment)))
}

pub(crate) fn incrbyfloat(
    (key, increment): (Bytes, Option<LongDouble>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let old = string(&key, state)?;
    let deadline_ms = old.as_ref().map_or(0, |old| old.deadline_ms);
    let number = old.map_or(Some(LongDouble::ZERO), |old| LongDouble::parse(&old.bytes));
    let Some((number, increment)) = number.zip(increment) else {
        return Ok(NOT_A_FLOAT);
    };
    let Some(sum) = number.checked_add(increment) else {
        return Ok(Reply::error("ERR increment would produce NaN or Infinity"));
    };
    let text = Bytes::from(sum.format());
    state.put(&key, Value::string(text.clone(), deadline_ms))?;
    Ok(Reply::Bulk(text))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn incrbyfloat_adds_fractions_and_keeps_the_deadline() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("INCRBYFLOAT n 10.50"), "$10.5");
        store.run("PEXPIRE n 700");
        assert_eq!(store.run("INCRBYFLOAT n 0.1"), "$10.6");
        // As in Redis, the result is the nearest long double.
        store.assert_replies(&[
            "INCRBYFLOAT n -5.0e3 => $-4989.39999999999999991",
            "PTTL n => :700",
        ]);
        store.run("SET s word");
        for command in ["INCRBYFLOAT n x", "INCRBYFLOAT s 1"] {
            assert_eq!(store.run(command), "-ERR value is not a valid float");
        }
        store.assert_replies(&[
            "INCRBYFLOAT n +inf => -ERR increment would produce NaN or Infinity",
        ]);
    }
}
