//! The key expiry commands, and the expiry options of SET and GETEX.

use bytes::Bytes;

use crate::command::parse::args::Args;
use crate::command::state::{Meta, Stop};
use crate::command::{
    Command, Deadline, Expire, ExpireCondition, Expiry, Reply, State, parse_integer,
};
use trilith_store::abort::Abort;

/// Headroom of about 35,000 years for the entry's timestamp, which is added to a relative time. The parser checks that the
/// sum will fit, so it cannot overflow at apply.
const MAX_NOW_MS: i64 = 1 << 50;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum TimeUnit {
    Seconds,
    Millis,
}

/// Converts `number` to a deadline, or returns `None` if it would overflow.
fn to_deadline(number: i64, unit: TimeUnit, relative: bool) -> Option<Deadline> {
    let ms = match unit {
        TimeUnit::Seconds => number.checked_mul(1000)?,
        TimeUnit::Millis => number,
    };
    match relative {
        true => (ms <= i64::MAX - MAX_NOW_MS).then_some(Deadline::In(ms)),
        false => Some(Deadline::At(ms)),
    }
}

/// Converts `number` to a deadline. It must be positive, as SET and its variants require.
pub(crate) fn positive_deadline(
    number: i64,
    unit: TimeUnit,
    relative: bool,
    command: &str,
) -> Result<Deadline, Reply> {
    match to_deadline(number, unit, relative) {
        Some(deadline) if number > 0 => Ok(deadline),
        _ => Err(Reply::invalid_expire(command)),
    }
}

/// The expiry options of SET and GETEX. Only one kind may be given, though it may be repeated.
#[derive(Default)]
pub(crate) enum ExpiryOption {
    #[default]
    None,
    /// KEEPTTL or PERSIST.
    Flag(Expiry),
    /// EX, PX, EXAT or PXAT: the unit, whether the time is relative, and the unparsed argument.
    Deadline(TimeUnit, bool, Bytes),
}

impl ExpiryOption {
    /// Consumes an expiry option and its value. Returns false if `arg` is not one, or conflicts with an earlier option.
    pub(crate) fn take(&mut self, arg: &[u8], args: &mut Args<'_>) -> bool {
        let (unit, relative) = match arg.to_ascii_lowercase().as_slice() {
            b"ex" => (TimeUnit::Seconds, true),
            b"px" => (TimeUnit::Millis, true),
            b"exat" => (TimeUnit::Seconds, false),
            b"pxat" => (TimeUnit::Millis, false),
            _ => return false,
        };
        let is_compatible = match self {
            Self::None => true,
            Self::Flag(_) => false,
            Self::Deadline(old_unit, was_relative, _) => {
                *old_unit == unit && *was_relative == relative
            }
        };
        let Some(number) = args.next().filter(|_| is_compatible) else {
            return false;
        };
        *self = Self::Deadline(unit, relative, number);
        true
    }

    /// Records KEEPTTL or PERSIST. Returns false if it conflicts with an earlier option.
    pub(crate) fn take_flag(&mut self, expiry: Expiry) -> bool {
        let is_compatible = !matches!(self, Self::Deadline(..));
        *self = Self::Flag(expiry);
        is_compatible
    }

    /// Returns the change to the deadline, or `default` if no option was given. The number is parsed only now, because
    /// conflicting options are reported first.
    pub(crate) fn resolve(self, command: &str, default: Expiry) -> Result<Expiry, Reply> {
        match self {
            Self::None => Ok(default),
            Self::Flag(expiry) => Ok(expiry),
            Self::Deadline(unit, relative, number) => {
                let number = parse_integer(&number).ok_or(Reply::NOT_AN_INTEGER)?;
                positive_deadline(number, unit, relative, command).map(Expiry::Set)
            }
        }
    }
}

fn parse_expire_in(args: &mut Args<'_>, unit: TimeUnit, relative: bool) -> Result<Command, Reply> {
    let key = args.take();
    let number = args.take();
    let condition = parse_condition(args)?;
    let number = parse_integer(&number).ok_or(Reply::NOT_AN_INTEGER)?;
    let deadline =
        to_deadline(number, unit, relative).ok_or_else(|| Reply::invalid_expire(args.command()))?;
    Ok(Command::Expire(Expire {
        key,
        deadline,
        condition,
    }))
}

fn parse_condition(args: &mut Args<'_>) -> Result<ExpireCondition, Reply> {
    let mut condition = ExpireCondition::default();
    while let Some(arg) = args.next() {
        match arg.to_ascii_lowercase().as_slice() {
            b"nx" => condition.if_no_ttl = true,
            b"xx" => condition.if_has_ttl = true,
            b"gt" => condition.if_later = true,
            b"lt" => condition.if_earlier = true,
            _ => {
                let text = format!("ERR Unsupported option {}", String::from_utf8_lossy(&arg));
                return Err(Reply::Error(text.into()));
            }
        }
    }
    if condition.if_no_ttl && (condition.if_has_ttl || condition.if_later || condition.if_earlier) {
        return Err(Reply::error(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if condition.if_later && condition.if_earlier {
        return Err(Reply::error(
            "ERR GT and LT options at the same time are not compatible",
        ));
    }
    Ok(condition)
}

pub(crate) fn parse_expire(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, TimeUnit::Seconds, true)
}

pub(crate) fn parse_pexpire(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, TimeUnit::Millis, true)
}

pub(crate) fn parse_expireat(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, TimeUnit::Seconds, false)
}

pub(crate) fn parse_pexpireat(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, TimeUnit::Millis, false)
}

pub(crate) fn expire(expire: &Expire, state: &mut State<'_>) -> Result<Reply, Stop> {
    let Some(old) = state.meta(&expire.key)? else {
        return Ok(Reply::Int(0));
    };
    let new_ms = expire.deadline.resolve(state.now_ms()).unwrap_or(0);
    if !expire.condition.allows(old.deadline_ms, new_ms) {
        return Ok(Reply::Int(0));
    }
    set_deadline(&expire.key, Expiry::Set(expire.deadline), state)?;
    Ok(Reply::Int(1))
}

impl ExpireCondition {
    /// Whether a deadline may change from `old_ms` (0: never) to `new_ms`.
    pub fn allows(self, old_ms: u64, new_ms: u64) -> bool {
        let has_deadline = old_ms != 0;
        !(self.if_no_ttl && has_deadline
            || self.if_has_ttl && !has_deadline
            || self.if_later && (!has_deadline || new_ms <= old_ms)
            || self.if_earlier && has_deadline && new_ms >= old_ms)
    }
}

/// Changes the deadline of an existing key. A deadline in the past deletes the key.
pub(crate) fn set_deadline(
    key: &Bytes,
    expiry: Expiry,
    state: &mut State<'_>,
) -> Result<(), Abort> {
    let deadline_ms = match expiry {
        Expiry::Keep => return Ok(()),
        Expiry::Clear => 0,
        Expiry::Set(deadline) => match deadline.resolve(state.now_ms()) {
            Some(deadline_ms) => deadline_ms,
            None => return state.delete(key),
        },
    };
    state.set_deadline(key, deadline_ms)
}

pub(crate) fn persist(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let meta = state.meta(&key)?;
    let has_deadline = meta.is_some_and(|meta| meta.deadline_ms != 0);
    if has_deadline {
        set_deadline(&key, Expiry::Clear, state)?;
    }
    Ok(Reply::Int(has_deadline.into()))
}

pub(crate) fn ttl(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    time_to_deadline(state.now_ms(), TimeUnit::Seconds, &key, state)
}

pub(crate) fn pttl(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    time_to_deadline(state.now_ms(), TimeUnit::Millis, &key, state)
}

pub(crate) fn expiretime(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    time_to_deadline(0, TimeUnit::Seconds, &key, state)
}

pub(crate) fn pexpiretime(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    time_to_deadline(0, TimeUnit::Millis, &key, state)
}

/// Replies with the time from `origin_ms` to a key's deadline. Never 0, which a client would interpret as expired.
fn time_to_deadline(
    origin_ms: u64,
    unit: TimeUnit,
    key: &Bytes,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let ms = match state.meta(key)? {
        None => return Ok(Reply::Int(-2)),
        Some(Meta { deadline_ms: 0, .. }) => return Ok(Reply::Int(-1)),
        Some(meta) => meta.deadline_ms.saturating_sub(origin_ms),
    };
    let number = match unit {
        TimeUnit::Seconds => ms.saturating_add(500) / 1000,
        TimeUnit::Millis => ms,
    };
    Ok(Reply::Int(i64::try_from(number.max(1)).unwrap_or(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn a_relative_deadline_counts_from_the_entrys_time() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("SET k v EX 10"), "+OK");
        assert_eq!(store.run("PEXPIRETIME k"), ":1010000");
        assert_eq!(store.run("PTTL k"), ":10000");
        store.now_ms += 9_999;
        assert_eq!(store.run("GET k"), "$v");
        store.now_ms += 1;
        assert_eq!(store.run("GET k"), "$-1");
        assert_eq!(store.run("TTL k"), ":-2");
    }

    #[test]
    fn a_live_key_has_at_least_one_second_and_one_millisecond_left() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v PX 1");
        assert_eq!(store.run("TTL k"), ":1");
        assert_eq!(store.run("PTTL k"), ":1");
        store.run("PEXPIRE k 1500");
        assert_eq!(store.run("TTL k"), ":2");
        store.run("PEXPIRE k 1499");
        assert_eq!(store.run("TTL k"), ":1");
    }

    #[test]
    fn expire_returns_whether_it_set_a_deadline() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("EXPIRE k 10"), ":0");
        store.run("SET k v");
        assert_eq!(store.run("TTL k"), ":-1");
        assert_eq!(store.run("EXPIRE k 10"), ":1");
        assert_eq!(store.run("EXPIRETIME k"), ":1010");
        assert_eq!(store.run("PEXPIREAT k 1000500"), ":1");
        assert_eq!(store.run("PTTL k"), ":500");
        assert_eq!(store.run("PERSIST k"), ":1");
        assert_eq!(store.run("PERSIST k"), ":0");
        assert_eq!(store.run("PERSIST none"), ":0");
        assert_eq!(store.run("GET k"), "$v");
    }

    #[test]
    fn a_deadline_in_the_past_removes_the_key() {
        for command in [
            "EXPIRE k -1",
            "EXPIRE k 0",
            "EXPIREAT k 1",
            "PEXPIREAT k -5",
            "PEXPIREAT k 1000000",
        ] {
            let mut store = Store::at(1_000_000);
            store.run("SET k v");
            assert_eq!(store.run(command), ":1");
            assert_eq!(store.run("EXISTS k"), ":0");
            assert!(store.is_empty(), "{command} left the key behind");
        }
    }

    #[test]
    fn conditions_compare_with_the_current_deadline() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        assert_eq!(store.run("EXPIRE k 10 XX"), ":0");
        assert_eq!(store.run("EXPIRE k 10 GT"), ":0");
        assert_eq!(store.run("EXPIRE k 10 NX"), ":1");
        assert_eq!(store.run("EXPIRE k 20 NX"), ":0");
        assert_eq!(store.run("EXPIRE k 20 LT"), ":0");
        assert_eq!(store.run("EXPIRE k 20 gt xx"), ":1");
        assert_eq!(store.run("EXPIRE k 20 GT"), ":0");
        assert_eq!(store.run("EXPIRE k 5 LT"), ":1");
        assert_eq!(store.run("TTL k"), ":5");
        store.run("PERSIST k");
        assert_eq!(store.run("EXPIRE k 9 LT"), ":1");
    }

    #[test]
    fn invalid_times_are_rejected_with_redis_errors() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        store.assert_replies(&[
            "SET k v EX 0 => -ERR invalid expire time in 'set' command",
            "SET k v PX -1 => -ERR invalid expire time in 'set' command",
            "SET k v EX 9223372036854776 => -ERR invalid expire time in 'set' command",
            "SET k v PX 9223372036854775807 => -ERR invalid expire time in 'set' command",
            "SETEX k 0 v => -ERR invalid expire time in 'setex' command",
            "EXPIRE k 9223372036854775807 => -ERR invalid expire time in 'expire' command",
            "EXPIRE k 1 FOO => -ERR Unsupported option FOO",
            "EXPIRE k 1 NX GT => \
             -ERR NX and XX, GT or LT options at the same time are not compatible",
            "EXPIRE k 1 GT LT => -ERR GT and LT options at the same time are not compatible",
            "EXPIRE k x => -ERR value is not an integer or out of range",
        ]);
    }
}
