//! Commands about when keys expire, and the expiry options of SET and GETEX.

use bytes::Bytes;

use super::args::Args;
use super::state::{Meta, Stop};
use super::{Command, Deadline, Expire, ExpireCondition, Expiry, Reply, State};
use trilith_store::Result;
use trilith_store::abort::Abort;

/// Room for the entry's time on top of the longest relative time, some 35,000 years: the sum is certain to fit when the
/// command is parsed, so it cannot fail when it is applied.
const NOW_MS_MAX: i64 = 1 << 50;

/// The unit of a time.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Unit {
    Seconds,
    Millis,
}

/// `number` of `unit` in milliseconds, if such a deadline can be represented.
fn to_ms(number: i64, unit: Unit, relative: bool) -> Option<i64> {
    let ms = match unit {
        Unit::Seconds => number.checked_mul(1000)?,
        Unit::Millis => number,
    };
    let max = if relative {
        i64::MAX - NOW_MS_MAX
    } else {
        i64::MAX
    };
    (ms <= max).then_some(ms)
}

/// The deadline from a positive number of `unit`, as SET and its relatives take it.
pub(super) fn positive(
    number: i64,
    unit: Unit,
    relative: bool,
    command: &str,
) -> Result<Deadline, Reply> {
    match to_ms(number, unit, relative) {
        Some(ms) if number > 0 => Ok(if relative {
            Deadline::In(ms)
        } else {
            Deadline::At(ms)
        }),
        _ => Err(Reply::invalid_expire(command)),
    }
}

/// The expiry options of SET and GETEX. Only one kind may be given, though it may be repeated.
#[derive(Default)]
pub(super) enum ExpiryOption {
    /// No option.
    #[default]
    None,
    /// KEEPTTL or PERSIST.
    Plain(Expiry),
    /// EX, PX, EXAT or PXAT, and the word after it.
    Deadline(Unit, bool, Bytes),
}

impl ExpiryOption {
    /// Takes an option. False if it is none, or conflicts with the one before.
    pub(super) fn take(&mut self, word: &[u8], args: &mut Args<'_>) -> bool {
        let (unit, relative) = match word.to_ascii_lowercase().as_slice() {
            b"ex" => (Unit::Seconds, true),
            b"px" => (Unit::Millis, true),
            b"exat" => (Unit::Seconds, false),
            b"pxat" => (Unit::Millis, false),
            _ => return false,
        };
        let fits = match self {
            Self::None => true,
            Self::Plain(_) => false,
            Self::Deadline(before, was_relative, _) => (*before, *was_relative) == (unit, relative),
        };
        match args.next().filter(|_| fits) {
            Some(number) => {
                *self = Self::Deadline(unit, relative, number);
                true
            }
            None => false,
        }
    }

    /// Takes KEEPTTL or PERSIST. False if it conflicts with the one before.
    pub(super) fn take_plain(&mut self, expiry: Expiry) -> bool {
        let fits = !matches!(self, Self::Deadline(..));
        *self = Self::Plain(expiry);
        fits
    }

    /// The change of the deadline; `otherwise` if there was no option. The number is parsed only now, as a conflict of
    /// options is reported first.
    pub(super) fn read(self, command: &str, otherwise: Expiry) -> Result<Expiry, Reply> {
        match self {
            Self::None => Ok(otherwise),
            Self::Plain(expiry) => Ok(expiry),
            Self::Deadline(unit, relative, number) => {
                let number = super::parse_integer(&number).ok_or(Reply::NOT_AN_INTEGER)?;
                positive(number, unit, relative, command).map(Expiry::Set)
            }
        }
    }
}

fn parse_expire_in(args: &mut Args<'_>, unit: Unit, relative: bool) -> Result<Command, Reply> {
    let key = args.take();
    let number = args.take();
    let condition = parse_condition(args)?;
    let number = super::parse_integer(&number).ok_or(Reply::NOT_AN_INTEGER)?;
    let ms = to_ms(number, unit, relative).ok_or_else(|| Reply::invalid_expire(args.command()))?;
    let deadline = if relative {
        Deadline::In(ms)
    } else {
        Deadline::At(ms)
    };
    Ok(Command::Expire(Expire {
        key,
        deadline,
        condition,
    }))
}

fn parse_condition(args: &mut Args<'_>) -> Result<ExpireCondition, Reply> {
    let mut condition = ExpireCondition::default();
    while let Some(word) = args.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"nx" => condition.absent = true,
            b"xx" => condition.present = true,
            b"gt" => condition.later = true,
            b"lt" => condition.earlier = true,
            _ => {
                let text = format!("ERR Unsupported option {}", String::from_utf8_lossy(&word));
                return Err(Reply::Error(text.into()));
            }
        }
    }
    if condition.absent && (condition.present || condition.later || condition.earlier) {
        return Err(Reply::error(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if condition.later && condition.earlier {
        return Err(Reply::error(
            "ERR GT and LT options at the same time are not compatible",
        ));
    }
    Ok(condition)
}

pub(super) fn parse_expire(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, Unit::Seconds, true)
}

pub(super) fn parse_pexpire(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, Unit::Millis, true)
}

pub(super) fn parse_expireat(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, Unit::Seconds, false)
}

pub(super) fn parse_pexpireat(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_expire_in(args, Unit::Millis, false)
}

pub(super) fn expire(expire: &Expire, state: &mut State<'_>) -> Result<Reply, Stop> {
    let Some(old) = state.meta(&expire.key)? else {
        return Ok(Reply::Int(0));
    };
    let new_ms = expire.deadline.resolve(state.now_ms());
    if !expire
        .condition
        .allows(old.deadline_ms, new_ms.unwrap_or(0))
    {
        return Ok(Reply::Int(0));
    }
    set_deadline(&expire.key, Expiry::Set(expire.deadline), state)?;
    Ok(Reply::Int(1))
}

impl ExpireCondition {
    /// Whether a deadline may change from `old_ms` (0: never) to `new_ms`.
    pub fn allows(self, old_ms: u64, new_ms: u64) -> bool {
        let has_one = old_ms != 0;
        !(self.absent && has_one
            || self.present && !has_one
            || self.later && (!has_one || new_ms <= old_ms)
            || self.earlier && has_one && new_ms >= old_ms)
    }
}

/// Gives an existing key another deadline; one that has passed removes the key.
pub(super) fn set_deadline(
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

pub(super) fn persist(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let meta = state.meta(&key)?;
    let has_deadline = meta.is_some_and(|meta| meta.deadline_ms != 0);
    if has_deadline {
        set_deadline(&key, Expiry::Clear, state)?;
    }
    Ok(Reply::Int(has_deadline.into()))
}

pub(super) fn ttl(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    deadline_since(state.now_ms(), Unit::Seconds, &key, state)
}

pub(super) fn pttl(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    deadline_since(state.now_ms(), Unit::Millis, &key, state)
}

pub(super) fn expiretime(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    deadline_since(0, Unit::Seconds, &key, state)
}

pub(super) fn pexpiretime(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    deadline_since(0, Unit::Millis, &key, state)
}

/// The time from `origin_ms` to a key's deadline. Never 0, which a client would take for expired.
fn deadline_since(
    origin_ms: u64,
    unit: Unit,
    key: &Bytes,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let ms = match state.meta(key)? {
        None => return Ok(Reply::Int(-2)),
        Some(Meta { deadline_ms: 0, .. }) => return Ok(Reply::Int(-1)),
        Some(meta) => meta.deadline_ms.saturating_sub(origin_ms),
    };
    let number = match unit {
        Unit::Seconds => ms.saturating_add(500) / 1000,
        Unit::Millis => ms,
    };
    Ok(Reply::Int(i64::try_from(number.max(1)).unwrap_or(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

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
    fn expire_answers_whether_it_set_a_deadline() {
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
    fn conditions_compare_with_the_deadline_there_is() {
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
    fn times_that_cannot_be_are_refused_with_redis_texts() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        assert_eq!(
            store.run("SET k v EX 0"),
            "-ERR invalid expire time in 'set' command"
        );
        assert_eq!(
            store.run("SET k v PX -1"),
            "-ERR invalid expire time in 'set' command"
        );
        assert_eq!(
            store.run("SET k v EX 9223372036854776"),
            "-ERR invalid expire time in 'set' command"
        );
        assert_eq!(
            store.run("SET k v PX 9223372036854775807"),
            "-ERR invalid expire time in 'set' command"
        );
        assert_eq!(
            store.run("SETEX k 0 v"),
            "-ERR invalid expire time in 'setex' command"
        );
        assert_eq!(
            store.run("EXPIRE k 9223372036854775807"),
            "-ERR invalid expire time in 'expire' command"
        );
        assert_eq!(store.run("EXPIRE k 1 FOO"), "-ERR Unsupported option FOO");
        assert_eq!(
            store.run("EXPIRE k 1 NX GT"),
            "-ERR NX and XX, GT or LT options at the same time are not compatible"
        );
        assert_eq!(
            store.run("EXPIRE k 1 GT LT"),
            "-ERR GT and LT options at the same time are not compatible"
        );
        assert_eq!(
            store.run("EXPIRE k x"),
            "-ERR value is not an integer or out of range"
        );
    }
}
