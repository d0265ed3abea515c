//! Reads the operations of the [encoding](super).

use std::ops::{Deref, DerefMut};

use bytes::Bytes;

use super::operation;
use crate::command::payload::read_database;
use crate::command::table::{Handler, find};
use crate::command::{
    Call, Command, Condition, DATABASES, Deadline, Expire, ExpireCondition, Expiry, Parsed,
    Published, ScanArgs, Set, Transaction, Watched, parse,
};
use trilith_store::codec::Decoder;

/// The deepest nesting of commands: bytes that say EXPLAIN a million times must not exhaust the stack.
const DEPTH_MAX: u8 = 3;

/// The rest of a command's bytes. Words are not copied out of them.
#[derive(Clone, Copy)]
pub(super) struct Words<'a> {
    pub left: Decoder<'a>,
    pub all: &'a Bytes,
}

impl<'a> Deref for Words<'a> {
    type Target = Decoder<'a>;

    fn deref(&self) -> &Self::Target {
        &self.left
    }
}

impl DerefMut for Words<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.left
    }
}

pub(super) fn decode_operation(from: &mut Words<'_>, depth: u8) -> Option<Command> {
    Some(match from.u8()? {
        operation::GET => Command::Get(word(from)?),
        operation::SET => {
            let (key, value) = (word(from)?, word(from)?);
            let flags = from.u8()?;
            let condition = match flags & 3 {
                0 => Condition::Always,
                1 => Condition::Absent,
                2 => Condition::Present,
                _ => return None,
            };
            if flags > 7 {
                return None;
            }
            let get = flags & 4 != 0;
            Command::Set(Set {
                key,
                value,
                expiry: expiry(from)?,
                condition,
                get,
            })
        }
        operation::SET_NX => call("setnx", [word(from)?, word(from)?])?,
        operation::GET_SET => call("getset", [word(from)?, word(from)?])?,
        operation::GET_DEL => call("getdel", [word(from)?])?,
        operation::GET_EX => Command::GetEx {
            key: word(from)?,
            expiry: expiry(from)?,
        },
        operation::APPEND => call("append", [word(from)?, word(from)?])?,
        operation::STR_LEN => call("strlen", [word(from)?])?,
        operation::INCR_BY => Command::IncrBy {
            key: word(from)?,
            by: from.signed()?,
        },
        operation::M_GET => Command::MGet(list(from)?),
        operation::M_SET => {
            let pairs = list(from)?;
            if !pairs.len().is_multiple_of(2) {
                return None;
            }
            Command::MSet(pairs)
        }
        operation::DEL => Command::Del(list(from)?),
        operation::EXISTS => Command::Exists(list(from)?),
        operation::TYPE => call("type", [word(from)?])?,
        operation::EXPIRE => {
            let (key, flags) = (word(from)?, from.u8()?);
            if flags > 15 {
                return None;
            }
            let condition = ExpireCondition {
                absent: flags & 1 != 0,
                present: flags & 2 != 0,
                later: flags & 4 != 0,
                earlier: flags & 8 != 0,
            };
            Command::Expire(Expire {
                key,
                deadline: deadline(from)?,
                condition,
            })
        }
        operation::PERSIST => call("persist", [word(from)?])?,
        operation::TTL => {
            let key = word(from)?;
            let names = ["ttl", "pttl", "expiretime", "pexpiretime"];
            call(names.get(usize::from(from.u8()?))?, [key])?
        }
        operation::CLEAR => Command::Clear,
        operation::CLEAR_DATABASE => Command::ClearDatabase,
        operation::SWAP_DATABASES => {
            Command::SwapDatabases([read_database(from)?, read_database(from)?])
        }
        operation::PUBLISH => Command::Publish {
            published: Published {
                channel: word(from)?,
                message: word(from)?,
                is_shard: from.u8().filter(|&flag| flag <= 1)? == 1,
            },
            receivers: from.varint()?.try_into().ok()?,
        },
        operation::IN if depth < DEPTH_MAX => {
            let database = read_database(from)?;
            decode_operation(from, depth + 1)?.in_database(database)
        }
        operation::SCAN => Command::Scan(ScanArgs {
            cursor: from.varint()?,
            count: from.varint()?,
            pattern: optional(from)?,
            of_type: optional(from)?,
        }),
        operation::KEYS => Command::Keys(word(from)?),
        operation::DB_SIZE => Command::DbSize,
        number @ (operation::EXPLAIN | operation::EXPLAIN_FIELDS) if depth < DEPTH_MAX => {
            Command::Explain {
                command: Box::new(decode_operation(from, depth + 1)?),
                as_fields: number == operation::EXPLAIN_FIELDS,
            }
        }
        operation::WORDS => {
            let mut words = list(from)?;
            let spec = find(words.first()?)?;
            if let Handler::Call(_) = spec.handler {
                words.remove(0);
                return Call::logged(spec, words).map(Command::Call);
            }
            match parse(&mut words) {
                Ok(Parsed::Store(command)) if !matches!(command, Command::Explain { .. }) => {
                    command
                }
                _ => return None,
            }
        }
        operation::WATCH => Command::Watch(list(from)?),
        operation::EXEC if depth < DEPTH_MAX => {
            let watched = many(from, |from| {
                let key = word(from)?;
                let flags = from.u8().filter(|flags| flags >> 1 < DATABASES)?;
                let seen = if flags & 1 == 0 {
                    None
                } else {
                    Some(word(from)?)
                };
                Some(Watched {
                    database: flags >> 1,
                    key,
                    seen,
                })
            })?;
            let commands = many(from, |from| decode_operation(from, depth + 1))?;
            Command::Exec(Transaction::new(watched, commands).into())
        }
        _ => return None,
    })
}

/// A [`Call`] that once had a number of its own, which is still read, but no longer written.
fn call(name: &str, arguments: impl Into<Vec<Bytes>>) -> Option<Command> {
    Call::named(name, arguments.into()).map(Command::Call)
}

fn word(from: &mut Words<'_>) -> Option<Bytes> {
    from.bytes().map(|word| from.all.slice_ref(word))
}

fn list(from: &mut Words<'_>) -> Option<Vec<Bytes>> {
    many(from, word)
}

fn many<'a, T>(
    from: &mut Words<'a>,
    mut one: impl FnMut(&mut Words<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    let len = usize::try_from(from.varint()?).ok()?;
    // Each element takes at least one byte for its length, so a greater count is damage.
    if len > from.rest().len() {
        return None;
    }
    (0..len).map(|_| one(from)).collect()
}

fn optional(from: &mut Words<'_>) -> Option<Option<Bytes>> {
    match from.u8()? {
        0 => Some(None),
        1 => word(from).map(Some),
        _ => None,
    }
}

fn expiry(from: &mut Words<'_>) -> Option<Expiry> {
    let mut ahead = *from;
    match ahead.u8()? {
        0 => {
            *from = ahead;
            Some(Expiry::Clear)
        }
        1 => {
            *from = ahead;
            Some(Expiry::Keep)
        }
        _ => deadline(from).map(Expiry::Set),
    }
}

fn deadline(from: &mut Words<'_>) -> Option<Deadline> {
    match from.u8()? {
        2 => from.signed().map(Deadline::In),
        3 => from.signed().map(Deadline::At),
        _ => None,
    }
}
