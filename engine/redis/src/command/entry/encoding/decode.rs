//! The decoder for the [command encoding](super).

use std::ops::{Deref, DerefMut};

use bytes::Bytes;

use super::opcode;
use crate::command::entry::payload::read_database;
use crate::command::table::{Handler, find};
use crate::command::{
    Call, Command, Condition, DATABASES, Deadline, Expire, ExpireCondition, Expiry, Parsed,
    PubSubMessage, ScanArgs, Set, Transaction, WatchedKey, parse,
};
use trilith_store::codec::Decoder;

/// The maximum nesting of commands, so that a million EXPLAIN opcodes cannot overflow the stack.
const MAX_DEPTH: u8 = 3;

/// The most items for which memory is reserved on the strength of a count alone.
const MAX_RESERVED_ITEMS: u64 = 64;

/// A zero-copy decoder: arguments are returned as slices of `buffer`.
pub(super) struct ArgDecoder<'a> {
    pub decoder: Decoder<'a>,
    pub buffer: &'a Bytes,
}

impl<'a> Deref for ArgDecoder<'a> {
    type Target = Decoder<'a>;

    fn deref(&self) -> &Self::Target {
        &self.decoder
    }
}

impl DerefMut for ArgDecoder<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.decoder
    }
}

pub(super) fn decode_body(input: &mut ArgDecoder<'_>, depth: u8) -> Option<Command> {
    Some(match input.u8()? {
        opcode::GET => Command::Get(arg(input)?),
        opcode::SET => {
            let (key, value) = (arg(input)?, arg(input)?);
            let flags = input.u8().filter(|&flags| flags <= 7)?;
            let condition = match flags & 3 {
                0 => Condition::Always,
                1 => Condition::Absent,
                2 => Condition::Present,
                _ => return None,
            };
            Command::Set(Set {
                key,
                value,
                expiry: expiry(input)?,
                condition,
                get: flags & 4 != 0,
            })
        }
        opcode::SET_NX => call("setnx", [arg(input)?, arg(input)?])?,
        opcode::GET_SET => call("getset", [arg(input)?, arg(input)?])?,
        opcode::GET_DEL => call("getdel", [arg(input)?])?,
        opcode::GET_EX => Command::GetEx {
            key: arg(input)?,
            expiry: expiry(input)?,
        },
        opcode::APPEND => call("append", [arg(input)?, arg(input)?])?,
        opcode::STR_LEN => call("strlen", [arg(input)?])?,
        opcode::INCR_BY => Command::IncrBy {
            key: arg(input)?,
            by: input.signed()?,
        },
        opcode::M_GET => Command::MGet(list(input)?),
        opcode::M_SET => Command::MSet(list(input).filter(|pairs| pairs.len().is_multiple_of(2))?),
        opcode::DEL => Command::Del(list(input)?),
        opcode::EXISTS => Command::Exists(list(input)?),
        opcode::TYPE => call("type", [arg(input)?])?,
        opcode::EXPIRE => {
            let key = arg(input)?;
            let flags = input.u8().filter(|&flags| flags <= 15)?;
            let condition = ExpireCondition {
                if_no_ttl: flags & 1 != 0,
                if_has_ttl: flags & 2 != 0,
                if_later: flags & 4 != 0,
                if_earlier: flags & 8 != 0,
            };
            Command::Expire(Expire {
                key,
                deadline: deadline(input.u8()?, input)?,
                condition,
            })
        }
        opcode::PERSIST => call("persist", [arg(input)?])?,
        opcode::TTL => {
            let key = arg(input)?;
            let names = ["ttl", "pttl", "expiretime", "pexpiretime"];
            call(names.get(usize::from(input.u8()?))?, [key])?
        }
        opcode::FLUSH_ALL => Command::FlushAll,
        opcode::FLUSH_DB => Command::FlushDb,
        opcode::SWAP_DATABASES => {
            Command::SwapDatabases([read_database(input)?, read_database(input)?])
        }
        opcode::PUBLISH => Command::Publish {
            published: PubSubMessage {
                channel: arg(input)?,
                message: arg(input)?,
                is_shard: input.u8().filter(|&flag| flag <= 1)? == 1,
            },
            receivers: input.varint()?.try_into().ok()?,
        },
        opcode::IN_DATABASE if depth < MAX_DEPTH => {
            let database = read_database(input)?;
            decode_body(input, depth + 1)?.in_database(database)
        }
        opcode::SCAN => Command::Scan(ScanArgs {
            cursor: input.varint()?,
            count: input.varint()?,
            pattern: optional(input)?,
            type_name: optional(input)?,
        }),
        opcode::KEYS => Command::Keys(arg(input)?),
        opcode::DB_SIZE => Command::DbSize,
        code @ (opcode::EXPLAIN | opcode::EXPLAIN_FIELDS) if depth < MAX_DEPTH => {
            Command::Explain {
                command: Box::new(decode_body(input, depth + 1)?),
                as_fields: code == opcode::EXPLAIN_FIELDS,
            }
        }
        opcode::ARGV => {
            let mut ahead = input.decoder;
            let (len, name) = (ahead.varint()?, ahead.bytes()?);
            let spec = find(name)?;
            if let Handler::Call(_) = spec.handler {
                input.decoder = ahead;
                let args = counted(input, len.checked_sub(1)?, arg)?;
                return Call::from_log(spec, args).map(Command::Call);
            }
            let mut args = list(input).filter(|args| !args.is_empty())?;
            match parse(&mut args) {
                Ok(Parsed::Store(Command::Explain { .. }) | Parsed::Session(_)) | Err(_) => {
                    return None;
                }
                Ok(Parsed::Store(command)) => command,
            }
        }
        opcode::WATCH => Command::Watch(list(input)?),
        opcode::EXEC if depth < MAX_DEPTH => {
            let watched = repeated(input, |input| {
                let key = arg(input)?;
                let flags = input.u8().filter(|flags| flags >> 1 < DATABASES)?;
                let fingerprint = match flags & 1 {
                    0 => None,
                    _ => Some(arg(input)?),
                };
                Some(WatchedKey {
                    database: flags >> 1,
                    key,
                    fingerprint,
                })
            })?;
            let commands = repeated(input, |input| decode_body(input, depth + 1))?;
            Command::Exec(Transaction::new(watched, commands).into())
        }
        _ => return None,
    })
}

/// Builds a [`Call`] for a legacy opcode, which is still decoded but no longer written.
fn call(name: &str, arguments: impl Into<Vec<Bytes>>) -> Option<Command> {
    Call::from_name(name, arguments.into()).map(Command::Call)
}

fn arg(input: &mut ArgDecoder<'_>) -> Option<Bytes> {
    input.bytes().map(|arg| input.buffer.slice_ref(arg))
}

fn list(input: &mut ArgDecoder<'_>) -> Option<Vec<Bytes>> {
    repeated(input, arg)
}

fn repeated<'a, T>(
    input: &mut ArgDecoder<'a>,
    decode_item: impl FnMut(&mut ArgDecoder<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    let len = input.varint()?;
    counted(input, len, decode_item)
}

fn counted<'a, T>(
    input: &mut ArgDecoder<'a>,
    len: u64,
    mut decode_item: impl FnMut(&mut ArgDecoder<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    // Each element takes at least one byte for its length, so a larger count means corruption.
    if len > input.rest().len() as u64 {
        return None;
    }
    let mut items = Vec::with_capacity(len.min(MAX_RESERVED_ITEMS) as usize);
    for _ in 0..len {
        items.push(decode_item(input)?);
    }
    Some(items)
}

fn optional(input: &mut ArgDecoder<'_>) -> Option<Option<Bytes>> {
    match input.u8()? {
        0 => Some(None),
        1 => arg(input).map(Some),
        _ => None,
    }
}

fn expiry(input: &mut ArgDecoder<'_>) -> Option<Expiry> {
    match input.u8()? {
        0 => Some(Expiry::Clear),
        1 => Some(Expiry::Keep),
        kind => deadline(kind, input).map(Expiry::Set),
    }
}

fn deadline(kind: u8, input: &mut ArgDecoder<'_>) -> Option<Deadline> {
    match kind {
        2 => input.signed().map(Deadline::In),
        3 => input.signed().map(Deadline::At),
        _ => None,
    }
}
