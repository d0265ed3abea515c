//! Commands on string values.

pub(crate) mod bitfield;
pub(crate) mod bitop;
pub(crate) mod bits;
pub(crate) mod compare;
pub(crate) mod digest;
pub(crate) mod floats;
pub(crate) mod lcs;
pub(crate) mod msetex;
pub(crate) mod substring;

use bytes::Bytes;

use super::keys::expiry::{self, ExpiryOption, TimeUnit, set_deadline};
use super::keyspace::events::EXPIRE;
use super::number::{format_integer, parse_integer};
use super::parse::args::{Args, is_keyword};
use super::reply::long;
use super::state::{Stop, string};
use super::{Command, Condition, Expiry, Reply, Set, State, Type, Value};
use compare::{Comparison, SetIf};
use trilith_store::record::MAX_VALUE_BYTES;

pub(super) const TOO_LONG: Reply =
    Reply::error("ERR string exceeds maximum allowed size (proto-max-bulk-len)");

pub(super) fn parse_get(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::Get(args.take()))
}

pub(super) fn parse_set(args: &mut Args<'_>) -> Result<Command, Reply> {
    let (key, value) = (args.take(), args.take());
    let mut expiry = ExpiryOption::default();
    let mut condition = Condition::Always;
    let mut get = false;
    let mut compared = None;
    while let Some(arg) = args.next() {
        if is_keyword(&arg, "get") {
            get = true;
        } else if !(condition.parse_option(&arg)
            || is_keyword(&arg, "keepttl") && expiry.take_flag(Expiry::Keep)
            || expiry.take(&arg, args))
        {
            // As in Redis, a comparison may be repeated, and NX or XX may follow it but not precede it.
            let comparison = Comparison::from_name(&arg).filter(|&new| {
                condition == Condition::Always && compared.is_none_or(|(old, _)| old == new)
            });
            compared = Some(comparison.zip(args.next_ref()).ok_or(Reply::SYNTAX)?);
        }
    }
    let expiry = expiry.resolve(args.command(), Expiry::Clear)?;
    let set = Set {
        key,
        value,
        expiry,
        condition,
        get,
    };
    Ok(match compared {
        None => Command::Set(set),
        Some((comparison, operand)) => Command::SetIf(Box::new(SetIf {
            set,
            comparison,
            operand: operand.clone(),
        })),
    })
}

impl Condition {
    /// Applies NX or XX. Returns false if `arg` is neither, or conflicts with an earlier option.
    #[inline]
    pub(super) fn parse_option(&mut self, arg: &[u8]) -> bool {
        *self = match *self {
            Self::Always | Self::Absent if is_keyword(arg, "nx") => Self::Absent,
            Self::Always | Self::Present if is_keyword(arg, "xx") => Self::Present,
            _ => return false,
        };
        true
    }
}

fn parse_set_with_ttl(args: &mut Args<'_>, unit: TimeUnit) -> Result<Command, Reply> {
    let key = args.take();
    let number = args.integer()?;
    let deadline = expiry::positive_deadline(number, unit, true, args.command())?;
    Ok(Command::set(key, args.take(), Expiry::Set(deadline)))
}

pub(super) fn parse_setex(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_set_with_ttl(args, TimeUnit::Seconds)
}

pub(super) fn parse_psetex(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_set_with_ttl(args, TimeUnit::Millis)
}

pub(super) fn parse_getex(args: &mut Args<'_>) -> Result<Command, Reply> {
    let key = args.take();
    let mut expiry = ExpiryOption::default();
    while let Some(arg) = args.next() {
        let clears = is_keyword(&arg, "persist");
        if !(clears && expiry.take_flag(Expiry::Clear) || expiry.take(&arg, args)) {
            return Err(Reply::SYNTAX);
        }
    }
    let expiry = expiry.resolve(args.command(), Expiry::Keep)?;
    Ok(Command::GetEx { key, expiry })
}

pub(super) fn parse_mget(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::MGet(args.rest()))
}

pub(super) fn parse_mset(args: &mut Args<'_>) -> Result<Command, Reply> {
    check_pairs(args)?;
    Ok(Command::MSet(args.rest()))
}

pub(super) fn parse_msetnx<'a>(args: &mut Args<'a>) -> Result<&'a [Bytes], Reply> {
    check_pairs(args)?;
    Ok(args.rest_ref())
}

fn check_pairs(args: &Args<'_>) -> Result<(), Reply> {
    match args.len() % 2 {
        0 => Ok(()),
        _ => Err(Reply::wrong_arity(args.command())),
    }
}

pub(super) fn parse_incr(args: &mut Args<'_>) -> Result<Command, Reply> {
    let key = args.take();
    Ok(Command::IncrBy { key, by: 1 })
}

pub(super) fn parse_decr(args: &mut Args<'_>) -> Result<Command, Reply> {
    let key = args.take();
    Ok(Command::IncrBy { key, by: -1 })
}

pub(super) fn parse_incrby(args: &mut Args<'_>) -> Result<Command, Reply> {
    let (key, by) = (args.take(), args.integer()?);
    Ok(Command::IncrBy { key, by })
}

pub(super) fn parse_decrby(args: &mut Args<'_>) -> Result<Command, Reply> {
    let key = args.take();
    let by = args.integer()?.checked_neg();
    let by = by.ok_or(Reply::error("ERR decrement would overflow"))?;
    Ok(Command::IncrBy { key, by })
}

pub(super) fn get(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let value = state.string_record(key)?;
    string_reply(key, value, state)
}

/// Replies with the string whose record is `value`.
#[inline]
fn string_reply(key: &[u8], value: Option<Value>, state: &mut State<'_>) -> Result<Reply, Stop> {
    match value {
        None => Ok(Reply::Null),
        Some(value) if !value.is_large => Ok(Reply::Bulk(value.bytes)),
        Some(header) => {
            let string = state.string_of(state.namespace(key), header)?;
            long::bulk(state, 0..string.size(), string)
        }
    }
}

pub(super) fn mget(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    state.hint_keys(keys.iter());
    let mut values = Vec::with_capacity(keys.len());
    for key in keys {
        // A value of another type counts as absent.
        let value = state.get(key)?;
        let value = value.filter(|value| value.kind == Type::String);
        values.push(string_reply(key, value, state)?);
    }
    Ok(Reply::Array(values))
}

#[inline]
pub(super) fn set(set: &Set, state: &mut State<'_>) -> Result<Reply, Stop> {
    // The old value is only read if the command depends on it: a plain SET remains a blind write.
    let mut old_value = Reply::Null;
    let mut old_deadline_ms = None;
    if set.get {
        if let Some(value) = string(&set.key, state)? {
            old_deadline_ms = Some(value.deadline_ms);
            old_value = Reply::Bulk(value.bytes);
        }
    } else if set.condition != Condition::Always || set.expiry == Expiry::Keep {
        old_deadline_ms = state.meta(&set.key)?.map(|meta| meta.deadline_ms);
    }
    let should_set = match set.condition {
        Condition::Always => true,
        Condition::Absent => old_deadline_ms.is_none(),
        Condition::Present => old_deadline_ms.is_some(),
    };
    if !should_set {
        return Ok(old_value);
    }
    let deadline_ms = match set.expiry {
        Expiry::Clear => Some(0),
        Expiry::Keep => Some(old_deadline_ms.unwrap_or(0)),
        Expiry::Set(deadline) => deadline.resolve(state.now_ms()),
    };
    match deadline_ms {
        Some(deadline_ms) => {
            let value = Value::string(set.value.clone(), deadline_ms);
            state.put(&set.key, value)?;
            if let Expiry::Set(_) = set.expiry {
                state.notify(&set.key, EXPIRE, Some(Type::String));
            }
        }
        // The deadline has already passed.
        None => state.put_expired(&set.key)?,
    }
    Ok(if set.get { old_value } else { Reply::OK })
}

pub(super) fn setnx((key, value): (&Bytes, &Bytes), state: &mut State<'_>) -> Result<Reply, Stop> {
    if state.meta(key)?.is_some() {
        return Ok(Reply::Int(0));
    }
    state.put(key, Value::string(value.clone(), 0))?;
    Ok(Reply::Int(1))
}

pub(super) fn getset((key, value): (&Bytes, &Bytes), state: &mut State<'_>) -> Result<Reply, Stop> {
    let old = get(key, state)?;
    state.put(key, Value::string(value.clone(), 0))?;
    Ok(old)
}

pub(super) fn getdel(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let old = get(&key, state)?;
    if old != Reply::Null {
        state.delete(&key)?;
    }
    Ok(old)
}

pub(super) fn getex(key: &Bytes, expiry: Expiry, state: &mut State<'_>) -> Result<Reply, Stop> {
    let Some(value) = string(key, state)? else {
        return Ok(Reply::Null);
    };
    // PERSIST of a key without a deadline writes nothing.
    if !(expiry == Expiry::Clear && value.deadline_ms == 0) {
        set_deadline(key, expiry, state)?;
    }
    Ok(Reply::Bulk(value.bytes))
}

pub(super) fn mset(pairs: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    state.hint_keys(pairs.iter().step_by(2));
    for pair in pairs.chunks_exact(2) {
        state.put(&pair[0], Value::string(pair[1].clone(), 0))?;
    }
    Ok(Reply::OK)
}

pub(super) fn msetnx(pairs: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    for key in pairs.iter().step_by(2) {
        if state.meta(key)?.is_some() {
            return Ok(Reply::Int(0));
        }
    }
    mset(pairs, state)?;
    Ok(Reply::Int(1))
}

pub(super) fn append((key, tail): (&Bytes, &Bytes), state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut string = state.open_string(key)?;
    if !string.exists() {
        state.put(key, Value::string(tail.clone(), 0))?;
        return Ok(length_reply(tail.len()));
    }
    let len = string.size() + tail.len();
    if len > MAX_VALUE_BYTES {
        return Ok(TOO_LONG);
    }
    if tail.is_empty() {
        state.notify(key, ('$', "append"), Some(Type::String));
    } else {
        string.write(state, len - tail.len(), tail)?;
        state.save_string(key, string, &[b"APPEND", key, tail])?;
    }
    Ok(length_reply(len))
}

pub(super) fn strlen(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    match state.value_len(&key)? {
        None => Ok(Reply::Int(0)),
        Some((Type::String, len)) => Ok(length_reply(len as usize)),
        Some(_) => Err(Reply::WRONG_TYPE.into()),
    }
}

pub(super) fn length_reply(len: usize) -> Reply {
    Reply::Int(i64::try_from(len).unwrap_or(i64::MAX))
}

pub(super) fn incr_by(key: &Bytes, by: i64, state: &mut State<'_>) -> Result<Reply, Stop> {
    let (old, deadline_ms) = match state.string_record(key)? {
        None => (0, 0),
        Some(value) => match parse_integer(&value.bytes).filter(|_| !value.is_large) {
            Some(number) => (number, value.deadline_ms),
            None => return Ok(Reply::NOT_AN_INTEGER),
        },
    };
    let Some(sum) = old.checked_add(by) else {
        return Ok(Reply::error("ERR increment or decrement would overflow"));
    };
    let mut text = Vec::with_capacity(20);
    format_integer(&mut text, sum);
    state.put(key, Value::string(text, deadline_ms))?;
    Ok(Reply::Int(sum))
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

    #[test]
    fn get_returns_what_set_wrote() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("GET k"), "$-1");
        assert_eq!(store.run("set k v"), "+OK");
        assert_eq!(store.run("GET k"), "$v");
        assert_eq!(store.run("PUT k w EX 5"), "+OK");
        assert_eq!(store.run("MGET k none k"), "[$w $-1 $w]");
        assert_eq!(store.run("STRLEN k"), ":1");
        assert_eq!(store.run("STRLEN none"), ":0");
        assert_eq!(store.run("SET k x"), "+OK");
        assert_eq!(store.run("TTL k"), ":-1");
    }

    #[test]
    fn set_obeys_its_conditions() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("SET k v XX"), "$-1");
        assert_eq!(store.run("SET k v NX"), "+OK");
        assert_eq!(store.run("SET k w NX"), "$-1");
        assert_eq!(store.run("SET k w XX"), "+OK");
        assert_eq!(store.run("SET k x GET"), "$w");
        assert_eq!(store.run("SET k y NX GET"), "$x");
        assert_eq!(store.run("GET k"), "$x");
        assert_eq!(store.run("SET new y NX GET"), "$-1");
        assert_eq!(store.run("GET new"), "$y");
        assert_eq!(store.run("SET none y XX GET"), "$-1");
        assert_eq!(store.run("EXISTS none"), ":0");
    }

    #[test]
    fn keepttl_keeps_the_deadline() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v PX 500");
        store.run("SET k w KEEPTTL");
        assert_eq!(store.run("PTTL k"), ":500");
        store.run("SET k x GET KEEPTTL");
        assert_eq!(store.run("PTTL k"), ":500");
        assert_eq!(store.run("SET fresh x KEEPTTL"), "+OK");
        assert_eq!(store.run("TTL fresh"), ":-1");
    }

    #[test]
    fn set_with_a_past_deadline_leaves_no_key() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        assert_eq!(store.run("SET k w PXAT 1000000"), "+OK");
        assert!(store.is_empty());
        assert_eq!(store.run("SET k w PXAT 1000001"), "+OK");
        assert_eq!(store.run("PTTL k"), ":1");
    }

    #[test]
    fn set_rejects_conflicting_options() {
        let mut store = Store::at(1_000_000);
        for command in [
            "SET k v NX XX",
            "SET k v XX NX",
            "SET k v EX 1 PX 1",
            "SET k v EX 1 KEEPTTL",
            "SET k v KEEPTTL EX 1",
            "SET k v EX",
            "SET k v FOO",
            "GETEX k EX 1 PX 1",
            "GETEX k FOO",
        ] {
            assert_eq!(store.run(command), "-ERR syntax error", "{command}");
        }
        store.assert_replies(&[
            "SET k v EX ten => -ERR value is not an integer or out of range",
            "SET k => -ERR wrong number of arguments for 'set' command",
        ]);
    }

    #[test]
    fn incr_and_decr_keep_the_deadline() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("INCR n"), ":1");
        assert_eq!(store.run("INCRBY n 41"), ":42");
        assert_eq!(store.run("DECR n"), ":41");
        assert_eq!(store.run("DECRBY n 42"), ":-1");
        store.run("PEXPIRE n 700");
        store.run("INCR n");
        assert_eq!(store.run("PTTL n"), ":700");
        assert_eq!(store.run("GET n"), "$0");
    }

    #[test]
    fn sums_that_overflow_change_nothing() {
        let mut store = Store::at(1_000_000);
        store.run("SET n 9223372036854775807");
        store.assert_replies(&[
            "INCR n => -ERR increment or decrement would overflow",
            "GET n => $9223372036854775807",
            "DECRBY n -9223372036854775808 => -ERR decrement would overflow",
        ]);
        store.run("SET s word");
        store.assert_replies(&[
            "INCR s => -ERR value is not an integer or out of range",
            "INCRBY n 1.5 => -ERR value is not an integer or out of range",
        ]);
    }

    #[test]
    fn getset_setnx_getdel_and_getex_report_the_previous_value() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("GETSET k a"), "$-1");
        store.run("EXPIRE k 9");
        assert_eq!(store.run("GETSET k b"), "$a");
        assert_eq!(store.run("TTL k"), ":-1");
        assert_eq!(store.run("SETNX k c"), ":0");
        assert_eq!(store.run("SETNX l c"), ":1");
        assert_eq!(store.run("GETEX k EX 9"), "$b");
        assert_eq!(store.run("TTL k"), ":9");
        assert_eq!(store.run("GETEX k"), "$b");
        assert_eq!(store.run("TTL k"), ":9");
        assert_eq!(store.run("GETEX k PERSIST"), "$b");
        assert_eq!(store.run("TTL k"), ":-1");
        assert_eq!(store.run("GETDEL k"), "$b");
        assert_eq!(store.run("GETDEL k"), "$-1");
        assert_eq!(store.run("GETEX k EX 9"), "$-1");
    }

    #[test]
    fn append_grows_a_value_and_keeps_its_deadline() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("APPEND k ab"), ":2");
        store.run("PEXPIRE k 700");
        assert_eq!(store.run("APPEND k cde"), ":5");
        assert_eq!(store.run("GET k"), "$abcde");
        assert_eq!(store.run("PTTL k"), ":700");
    }

    #[test]
    fn mset_takes_pairs_and_the_last_value_of_a_key_wins() {
        let mut store = Store::at(1_000_000);
        store.assert_replies(&[
            "MSET a 1 b 2 a 3 => +OK",
            "MGET a b => [$3 $2]",
            "MSET a 1 b => -ERR wrong number of arguments for 'mset' command",
        ]);
    }

    #[test]
    fn msetnx_sets_all_keys_or_none() {
        let mut store = Store::at(1_000_000);
        store.assert_replies(&[
            "MSETNX a 1 b 2 => :1",
            "MSETNX c 1 b 3 => :0",
            "MGET a b c => [$1 $2 $-1]",
            "MSETNX a 1 b => -ERR wrong number of arguments for 'msetnx' command",
        ]);
    }
}
