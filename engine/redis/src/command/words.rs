//! A command in text form: the words that a client would send.

use bytes::Bytes;

use super::table::find;
use super::{Command, Condition, Deadline, ExpireCondition, Expiry, Set, Spec};

impl Command {
    /// The words that [`parse`](super::parse) parses into this command, in its database.
    ///
    /// ```
    /// use trilith_redis::command::{Command, Parsed, parse};
    /// let mut words = ["SET", "k", "v", "EX", "5"].map(|word| word.into());
    /// let Ok(Parsed::Store(command)) = parse(&mut words) else { panic!() };
    /// assert_eq!(command.words(), ["SET", "k", "v", "PX", "5000"]);
    /// ```
    pub fn words(&self) -> Vec<Bytes> {
        let mut words = Vec::with_capacity(5);
        self.add_words(&mut words);
        words
    }

    /// Its row of the table.
    pub(super) fn spec(&self) -> Option<&'static Spec> {
        match self {
            Self::Call(call) => Some(call.spec()),
            command => find(command.name().as_bytes()),
        }
    }

    /// The name that its words begin with.
    fn name(&self) -> &'static str {
        match self {
            Self::In { command, .. } => command.name(),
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
            Self::Clear => "FLUSHALL",
            Self::ClearDatabase => "FLUSHDB",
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

    fn add_words(&self, out: &mut Vec<Bytes>) {
        let (_, command) = self.unwrapped();
        out.push(match command {
            Self::Call(call) => Bytes::from(call.name().to_ascii_uppercase()),
            command => fixed(command.name()),
        });
        match command {
            Self::Call(call) => out.extend_from_slice(call.arguments()),
            Self::Get(key) | Self::Keys(key) => out.push(key.clone()),
            Self::Script(script) => {
                // Its own words say which of the commands for scripts it is.
                out.pop();
                out.extend(script.0.words());
            }
            Self::Set(set) => add_set(out, set, &[]),
            Self::SetIf(command) => {
                let comparison = [fixed(command.comparison.name()), command.operand.clone()];
                add_set(out, &command.set, &comparison);
            }
            Self::GetEx { key, expiry } => {
                out.push(key.clone());
                match expiry {
                    Expiry::Keep => {}
                    Expiry::Clear => out.push(fixed("PERSIST")),
                    Expiry::Set(deadline) => add_deadline(out, *deadline),
                }
            }
            Self::IncrBy { key, by } => out.extend([key.clone(), number(*by)]),
            Self::MGet(words)
            | Self::MSet(words)
            | Self::Del(words)
            | Self::Exists(words)
            | Self::Watch(words) => out.extend_from_slice(words),
            Self::Expire(expire) => {
                let (Deadline::In(ms) | Deadline::At(ms)) = expire.deadline;
                out.extend([expire.key.clone(), number(ms)]);
                add_conditions(out, expire.condition);
            }
            Self::Scan(scan) => {
                out.push(Bytes::from(scan.cursor.to_string()));
                add_option(out, "MATCH", scan.pattern.clone());
                add_option(out, "COUNT", Some(scan.count.to_string().into()));
                add_option(out, "TYPE", scan.of_type.clone());
            }
            Self::Publish { published, .. } => {
                out.extend([published.channel.clone(), published.message.clone()]);
            }
            Self::SwapDatabases(pair) => out.extend(pair.map(|database| number(database.into()))),
            Self::Rename { keys, .. } => out.extend_from_slice(keys),
            Self::Copy {
                keys,
                replace,
                database,
            } => {
                out.extend_from_slice(keys);
                add_option(out, "DB", database.map(|database| number(database.into())));
                out.extend(replace.then(|| fixed("REPLACE")));
            }
            Self::Restore(restore) => restore.add_words(out),
            // All commands of the transaction, in one line.
            Self::Exec(transaction) => {
                let commands = transaction.commands().iter();
                commands.for_each(|command| command.add_words(out));
                out.push(fixed("EXEC"));
            }
            Self::ScanRange(range) => {
                out.extend([range.start.clone(), range.end.clone()]);
                let limit = range.limit.map(|limit| limit.to_string().into());
                add_option(out, "LIMIT", limit);
                out.extend(range.is_reversed.then(|| fixed("REV")));
            }
            Self::Explain { command, as_fields } => {
                out.extend(as_fields.then(|| fixed("FIELDS")));
                command.add_words(out);
            }
            Self::Clear
            | Self::ClearDatabase
            | Self::In { .. }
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
        Condition::Absent => out.push(fixed("NX")),
        Condition::Present => out.push(fixed("XX")),
    }
    out.extend(set.get.then(|| fixed("GET")));
    match set.expiry {
        Expiry::Clear => {}
        Expiry::Keep => out.push(fixed("KEEPTTL")),
        Expiry::Set(deadline) => add_deadline(out, deadline),
    }
}

pub(super) fn fixed(word: &'static str) -> Bytes {
    Bytes::from_static(word.as_bytes())
}

fn add_option(out: &mut Vec<Bytes>, name: &'static str, value: Option<Bytes>) {
    out.extend(
        value
            .map(|value| [fixed(name), value])
            .into_iter()
            .flatten(),
    );
}

pub(super) fn number(number: i64) -> Bytes {
    Bytes::from(number.to_string())
}

/// Appends a deadline in the form that SET and GETEX take.
fn add_deadline(out: &mut Vec<Bytes>, deadline: Deadline) {
    let (name, ms) = match deadline {
        Deadline::In(ms) => ("PX", ms),
        Deadline::At(ms) => ("PXAT", ms),
    };
    out.extend([fixed(name), number(ms)]);
}

fn add_conditions(out: &mut Vec<Bytes>, condition: ExpireCondition) {
    let all = [
        (condition.absent, "NX"),
        (condition.present, "XX"),
        (condition.later, "GT"),
        (condition.earlier, "LT"),
    ];
    out.extend(
        all.into_iter()
            .filter(|(is_set, _)| *is_set)
            .map(|(_, name)| fixed(name)),
    );
}

#[cfg(test)]
mod tests {
    use super::super::testing::parse;
    use super::super::{Parsed, table};

    #[test]
    fn every_command_reads_from_its_words() {
        for line in super::super::testing::LINES {
            let command = parse(line).unwrap();
            let mut words = command.words();
            let Ok(Parsed::Store(again)) = table::parse(&mut words) else {
                panic!("{line}: {words:?}");
            };
            assert_eq!(again, command, "{line}");
        }
    }
}
