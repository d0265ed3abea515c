//! MSETEX: sets several strings with one condition and one expiry time.

use bytes::Bytes;

use crate::command::keys::expiry::ExpiryOption;
use crate::command::keyspace::events::EXPIRE;
use crate::command::parse::args::{Args, is_keyword};
use crate::command::{Condition, Expiry, Reply, State, Stop, Type, Value, parse_integer};

pub(crate) struct MsetexArgs<'a> {
    /// Keys and values alternate.
    pub pairs: &'a [Bytes],
    pub expiry: Expiry,
    /// NX or XX, which must hold for every key.
    condition: Condition,
}

pub(crate) fn parse_msetex<'a>(args: &mut Args<'a>) -> Result<MsetexArgs<'a>, Reply> {
    let count = parse_integer(args.take_ref())
        .filter(|count| (1..=i32::MAX.into()).contains(count))
        .ok_or(Reply::error("ERR invalid numkeys value"))?;
    let pairs = args
        .next_refs(2 * count as usize)
        .ok_or(Reply::error("ERR wrong number of key-value pairs"))?;
    let (mut condition, mut expiry) = (Condition::Always, ExpiryOption::default());
    while let Some(arg) = args.next_ref() {
        let is_valid = condition.parse_option(arg)
            || is_keyword(arg, "keepttl") && expiry.take_flag(Expiry::Keep)
            || expiry.take(arg, args);
        if !is_valid {
            return Err(Reply::SYNTAX);
        }
    }
    let expiry = expiry.resolve(args.command(), Expiry::Clear)?;
    Ok(MsetexArgs {
        pairs,
        expiry,
        condition,
    })
}

pub(crate) fn msetex(set: MsetexArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    if set.condition != Condition::Always {
        for key in set.pairs.iter().step_by(2) {
            if state.meta(key)?.is_some() != (set.condition == Condition::Present) {
                return Ok(Reply::Int(0));
            }
        }
    }
    for [key, value] in set.pairs.as_chunks().0 {
        let deadline_ms = match set.expiry {
            Expiry::Clear => 0,
            Expiry::Keep => state.meta(key)?.map_or(0, |meta| meta.deadline_ms),
            Expiry::Set(deadline) => {
                let Some(deadline_ms) = deadline.resolve(state.now_ms()) else {
                    state.put_expired(key)?;
                    continue;
                };
                // Unlike with SET, Redis emits `expire` before `set` here.
                state.notify(key, EXPIRE, Some(Type::String));
                deadline_ms
            }
        };
        state.put(key, Value::string(value.clone(), deadline_ms))?;
    }
    Ok(Reply::Int(1))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn an_expiry_time_in_the_past_deletes_the_keys() {
        let mut store = Store::at(1000);
        store.run("SET a 1");
        assert_eq!(store.run("MSETEX 2 a 2 b 2 PXAT 1000"), ":1");
        assert!(store.is_empty());
    }
}
