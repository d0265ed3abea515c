//! Converts a command back to the arguments that a client would send.

use bytes::Bytes;

use crate::command::table::find;
use crate::command::{Command, Condition, Deadline, ExpireCondition, Expiry, Set, Spec};

impl Command {
    /// Returns the arguments that [`parse`](crate::command::parse) parses into this command, ignoring its database.
    ///
    /// ```
    /// use trilith_redis::command::{Command, Parsed, parse};
    /// let mut args = ["SET", "k", "v", "EX", "5"].map(|arg| arg.into());
    /// let Ok(Parsed::Store(command)) = parse(&mut args) else { panic!() };
    /// assert_eq!(command.to_args(), ["SET", "k", "v", "PX", "5000"]);
    /// ```
    pub fn to_args(&self) -> Vec<Bytes> {
        let mut args = Vec::with_capacity(5);
        self.append_args(&mut args);
        args
    }

    /// The command's row in the command table.
    pub(crate) fn spec(&self) -> Option<&'static Spec> {
        match self {
            Self::Call(call) => Some(call.spec()),
            command => find(command.name().as_bytes()),
        }
    }

    /// The command name, which is the first argument.
    fn name(&self) -> &'static str {
        match self {
            Self::InDatabase { command, .. } => command.name(),
            Self::Call(call) => call.name(),
            Self::Get(_) => "GET",
            Self::Set(_) | Self::SetIf(_) => "SET",
            Self::GetEx { .. } => "GETEX",
            Self::IncrBy { .. } => "INCRBY",
            Self::MGet(_) => "MGET",
            Self::MSet(_) => "MSET",
            Self::Del(_) => "DEL",
            Self::Exists(_) => "EXISTS",
            Self::Expire(expire) => match expire.deadline {
                Deadline::In(_) => "PEXPIRE",
                Deadline::At(_) => "PEXPIREAT",
            },
            Self::FlushAll => "FLUSHALL",
            Self::FlushDb => "FLUSHDB",
            Self::Publish { published, .. } => match published.is_shard {
                true => "SPUBLISH",
                false => "PUBLISH",
            },
            Self::SwapDatabases(_) => "SWAPDB",
            Self::Scan(_) => "SCAN",
            Self::Keys(_) => "KEYS",
            Self::Rename { if_absent, .. } => match if_absent {
                true => "RENAMENX",
                false => "RENAME",
            },
            Self::Copy { .. } => "COPY",
            Self::Restore(_) => "RESTORE",
            Self::Script(_) => "EVAL",
            Self::Watch(_) => "WATCH",
            Self::Exec(_) => "MULTI",
            Self::RandomKey => "RANDOMKEY",
            Self::ScanRange(_) => "SCANRANGE",
            Self::DbSize => "DBSIZE",
            Self::Explain { .. } => "EXPLAIN",
        }
    }

    fn append_args(&self, out: &mut Vec<Bytes>) {
        let (_, command) = self.split_database();
        out.push(match command {
            Self::Call(call) => Bytes::from(call.name().to_ascii_uppercase()),
            command => static_arg(command.name()),
        });
        match command {
            Self::Call(call) => out.extend_from_slice(call.arguments()),
            Self::Get(key) | Self::Keys(key) => out.push(key.clone()),
            Self::Script(script) => {
                // The script's own arguments include the actual command name.
                out.pop();
                out.extend(script.0.args());
            }
            Self::Set(set) => add_set(out, set, &[]),
            Self::SetIf(command) => {
                let name = static_arg(command.comparison.name());
                add_set(out, &command.set, &[name, command.operand.clone()]);
            }
            Self::GetEx { key, expiry } => {
                out.push(key.clone());
                match expiry {
                    Expiry::Keep => {}
                    Expiry::Clear => out.push(static_arg("PERSIST")),
                    Expiry::Set(deadline) => add_deadline(out, *deadline),
                }
            }
            Self::IncrBy { key, by } => out.extend([key.clone(), integer_arg(*by)]),
            Self::MGet(args)
            | Self::MSet(args)
            | Self::Del(args)
            | Self::Exists(args)
            | Self::Watch(args) => out.extend_from_slice(args),
            Self::Expire(expire) => {
                let (Deadline::In(ms) | Deadline::At(ms)) = expire.deadline;
                out.extend([expire.key.clone(), integer_arg(ms)]);
                add_conditions(out, expire.condition);
            }
            Self::Scan(scan) => {
                out.push(Bytes::from(scan.cursor.to_string()));
                add_option(out, "MATCH", scan.pattern.clone());
                add_option(out, "COUNT", Some(scan.count.to_string().into()));
                add_option(out, "TYPE", scan.type_name.clone());
            }
            Self::Publish { published, .. } => {
                out.extend([published.channel.clone(), published.message.clone()]);
            }
            Self::SwapDatabases(pair) => out.extend(pair.map(i64::from).map(integer_arg)),
            Self::Rename { keys, .. } => out.extend_from_slice(keys),
            Self::Copy {
                keys,
                replace,
                database,
            } => {
                out.extend_from_slice(keys);
                add_option(out, "DB", database.map(i64::from).map(integer_arg));
                out.extend(replace.then(|| static_arg("REPLACE")));
            }
            Self::Restore(restore) => restore.append_args(out),
            // All commands of the transaction, concatenated.
            Self::Exec(transaction) => {
                let commands = transaction.commands().iter();
                commands.for_each(|command| command.append_args(out));
                out.push(static_arg("EXEC"));
            }
            Self::ScanRange(range) => {
                out.extend([range.start.clone(), range.end.clone()]);
                let limit = range.limit.map(|limit| limit.to_string().into());
                add_option(out, "LIMIT", limit);
                out.extend(range.is_reversed.then(|| static_arg("REV")));
            }
            Self::Explain { command, as_fields } => {
                out.extend(as_fields.then(|| static_arg("FIELDS")));
                command.append_args(out);
            }
            Self::FlushAll
            | Self::FlushDb
            | Self::InDatabase { .. }
            | Self::RandomKey
            | Self::DbSize => {}
        }
    }
}

fn add_set(out: &mut Vec<Bytes>, set: &Set, comparison: &[Bytes]) {
    out.extend([set.key.clone(), set.value.clone()]);
    out.extend_from_slice(comparison);
    match set.condition {
        Condition::Always => {}
        Condition::Absent => out.push(static_arg("NX")),
        Condition::Present => out.push(static_arg("XX")),
    }
    out.extend(set.get.then(|| static_arg("GET")));
    match set.expiry {
        Expiry::Clear => {}
        Expiry::Keep => out.push(static_arg("KEEPTTL")),
        Expiry::Set(deadline) => add_deadline(out, deadline),
    }
}

pub(crate) fn static_arg(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn add_option(out: &mut Vec<Bytes>, name: &'static str, value: Option<Bytes>) {
    if let Some(value) = value {
        out.extend([static_arg(name), value]);
    }
}

pub(crate) fn integer_arg(number: i64) -> Bytes {
    Bytes::from(number.to_string())
}

/// Appends a deadline in the form that SET and GETEX take.
fn add_deadline(out: &mut Vec<Bytes>, deadline: Deadline) {
    let (name, ms) = match deadline {
        Deadline::In(ms) => ("PX", ms),
        Deadline::At(ms) => ("PXAT", ms),
    };
    out.extend([static_arg(name), integer_arg(ms)]);
}

fn add_conditions(out: &mut Vec<Bytes>, condition: ExpireCondition) {
    out.extend(condition.if_no_ttl.then(|| static_arg("NX")));
    out.extend(condition.if_has_ttl.then(|| static_arg("XX")));
    out.extend(condition.if_later.then(|| static_arg("GT")));
    out.extend(condition.if_earlier.then(|| static_arg("LT")));
}

#[cfg(test)]
mod tests {
    use crate::command::testing::{SAMPLE_COMMANDS, parse};
    use crate::command::{Parsed, table};

    #[test]
    fn every_command_round_trips_through_its_args() {
        for line in SAMPLE_COMMANDS {
            let command = parse(line).unwrap();
            let mut args = command.to_args();
            let Ok(Parsed::Store(reparsed)) = table::parse(&mut args) else {
                panic!("{line}: {args:?}");
            };
            assert_eq!(reparsed, command, "{line}");
        }
    }
}
