//! The arguments of the commands that name their fields after the keyword FIELDS.

use bytes::Bytes;

use crate::archive::rdb::MAX_FIELD_DEADLINE_MS;
use crate::command::args::{Args, is};
use crate::command::{Call, Condition, Deadline, ExpireCondition, Expiry, Reply, parse_integer};

/// The arguments of HSETEX, HGETEX, or a command of the HEXPIRE family.
#[derive(Debug)]
pub struct FieldArgs<'a> {
    command: &'static str,
    /// The fields. For HSETEX, each is followed by its value.
    pub words: &'a [Bytes],
    /// What becomes of their deadlines; `None` without such an option.
    pub expiry: Option<Expiry>,
    /// NX, XX, GT or LT of the HEXPIRE family.
    pub condition: ExpireCondition,
    /// FNX or FXX of HSETEX.
    pub(super) if_fields: Condition,
}

/// A key, and arguments whose errors are reported only after that of a wrong type, as in Redis.
pub(super) type Late<'a, T> = (&'a Bytes, Result<T, Reply>);

const NO_FIELDS: Reply = Reply::error("ERR missing FIELDS argument");
const FIELDS_TWICE: Reply = Reply::error("ERR FIELDS keyword specified multiple times");

impl<'a> FieldArgs<'a> {
    /// The key and the arguments of a call, if it is such a command and they are valid.
    pub fn of(call: &'a Call) -> Option<(&'a Bytes, Self)> {
        let args = &mut Args::shared(call.name(), call.arguments());
        let (key, parsed) = match call.name() {
            "hsetex" | "hgetex" => read_hgetex(args).ok()?,
            "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" => {
                (args.word(), Self::parse_hexpire(args, 0))
            }
            _ => return None,
        };
        Some((key, parsed.ok()?))
    }

    /// The fields, without values.
    pub fn fields(&self) -> impl Iterator<Item = &'a Bytes> + Clone + use<'a> {
        self.words.iter().step_by(self.words_per_field())
    }

    /// Whether the command is HSETEX.
    pub fn has_values(&self) -> bool {
        self.command == "hsetex"
    }

    /// The deadline that they state. It may have passed.
    pub(super) fn deadline(&self, now_ms: u64) -> Result<Option<u64>, Reply> {
        let deadline_ms = match self.expiry {
            Some(Expiry::Set(Deadline::In(ms))) => now_ms.saturating_add_signed(ms),
            Some(Expiry::Set(Deadline::At(ms))) => ms.unsigned_abs(),
            _ => return Ok(None),
        };
        match deadline_ms {
            ..=MAX_FIELD_DEADLINE_MS => Ok(Some(deadline_ms)),
            _ => Err(Reply::invalid_expire(self.command)),
        }
    }

    fn words_per_field(&self) -> usize {
        1 + usize::from(self.has_values())
    }

    fn new(args: &Args<'_>) -> Self {
        Self {
            command: args.command(),
            words: &[],
            expiry: None,
            condition: ExpireCondition::default(),
            if_fields: Condition::Always,
        }
    }

    pub(super) fn parse_hexpire(args: &mut Args<'a>, now_ms: u64) -> Result<Self, Reply> {
        let (mut parsed, name) = (Self::new(args), args.command());
        parsed.expiry = Some(read_time(
            args,
            name.starts_with("hp"),
            name.ends_with("at"),
        )?);
        parsed.deadline(now_ms)?;
        while let Some(word) = args.next_word() {
            match &word.to_ascii_lowercase()[..] {
                b"fields" if !parsed.words.is_empty() => return Err(FIELDS_TWICE),
                b"fields" if args.len() < 2 => {
                    return Err(Reply::error(
                        "ERR FIELDS requires at least numfields and one field argument",
                    ));
                }
                b"fields" => parsed
                    .read_fields(args, "ERR Parameter `numFields` should be greater than 0")?,
                b"nx" => parsed.condition.absent = true,
                b"xx" => parsed.condition.present = true,
                b"gt" => parsed.condition.later = true,
                b"lt" => parsed.condition.earlier = true,
                _ => return Err(unknown(word)),
            }
        }
        let given = parsed.condition;
        let given = [given.absent, given.present, given.later, given.earlier];
        match given.into_iter().filter(|&is_given| is_given).count() {
            _ if parsed.words.is_empty() => Err(NO_FIELDS),
            2.. => Err(Reply::error("ERR Multiple condition flags specified")),
            _ => Ok(parsed),
        }
    }

    /// Parses HGETEX or HSETEX.
    fn parse_options(args: &mut Args<'a>) -> Result<Self, Reply> {
        let mut parsed = Self::new(args);
        let (plain_name, plain) = match parsed.has_values() {
            true => ("KEEPTTL", Expiry::Keep),
            false => ("PERSIST", Expiry::Clear),
        };
        while let Some(word) = args.next_word() {
            let option = &word.to_ascii_lowercase()[..];
            let (is_time, is_plain) = (
                matches!(option, b"ex" | b"px" | b"exat" | b"pxat"),
                is(word, plain_name),
            );
            match option {
                b"fields" if !parsed.words.is_empty() => return Err(FIELDS_TWICE),
                b"fields" if args.len() == 0 => return Err(Reply::wrong_arity(parsed.command)),
                b"fields" => parsed.read_fields(args, "ERR invalid number of fields")?,
                b"fnx" | b"fxx" if parsed.has_values() => {
                    if parsed.if_fields != Condition::Always {
                        return Err(only_one_of("FXX", "FNX"));
                    }
                    parsed.if_fields = if option == b"fnx" {
                        Condition::Absent
                    } else {
                        Condition::Present
                    };
                }
                _ if !is_time && !is_plain => return Err(unknown(word)),
                _ if parsed.expiry.is_some() => {
                    return Err(only_one_of("EX, PX, EXAT, PXAT", plain_name));
                }
                _ if is_plain => parsed.expiry = Some(plain),
                _ if args.len() == 0 => return Err(Reply::error("ERR missing expire time")),
                _ => {
                    parsed.expiry = Some(read_time(
                        args,
                        option.starts_with(b"p"),
                        option.ends_with(b"at"),
                    )?)
                }
            }
        }
        if parsed.words.is_empty() {
            Err(NO_FIELDS)
        } else {
            Ok(parsed)
        }
    }

    fn read_fields(&mut self, args: &mut Args<'a>, no_count: &'static str) -> Result<(), Reply> {
        let count =
            parse_integer(args.word()).filter(|count| (1..=i32::MAX.into()).contains(count));
        let words =
            args.next_words(count.ok_or(Reply::error(no_count))? as usize * self.words_per_field());
        self.words = words.ok_or(Reply::error("ERR wrong number of arguments"))?;
        Ok(())
    }
}

fn read_time(args: &mut Args<'_>, is_ms: bool, is_absolute: bool) -> Result<Expiry, Reply> {
    match args.integer()?.saturating_mul(if is_ms { 1 } else { 1000 }) {
        ..0 => Err(Reply::error("ERR invalid expire time, must be >= 0")),
        ms if ms.unsigned_abs() > MAX_FIELD_DEADLINE_MS => {
            Err(Reply::invalid_expire(args.command()))
        }
        ms if is_absolute => Ok(Expiry::Set(Deadline::At(ms))),
        ms => Ok(Expiry::Set(Deadline::In(ms))),
    }
}

fn unknown(word: &[u8]) -> Reply {
    let shown = String::from_utf8_lossy(&word[..word.len().min(128)]).replace(['\r', '\n'], " ");
    Reply::Error(format!("ERR unknown argument: {shown}").into())
}

fn only_one_of(options: &str, last: &str) -> Reply {
    Reply::Error(format!("ERR Only one of {options} or {last} arguments can be specified").into())
}

/// Leaves the arguments to be parsed when the command runs: the first of their errors depends on the time.
pub(in crate::command) fn read_hexpire<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, Args<'a>), Reply> {
    Ok((args.word(), Args::shared(args.command(), args.words())))
}

pub(in crate::command) fn read_hgetex<'a>(
    args: &mut Args<'a>,
) -> Result<Late<'a, FieldArgs<'a>>, Reply> {
    Ok((args.word(), FieldArgs::parse_options(args)))
}

pub(in crate::command) fn read_hsetex<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, FieldArgs<'a>), Reply> {
    Ok((args.word(), FieldArgs::parse_options(args)?))
}

/// Reads `key FIELDS numfields field ...`.
pub(in crate::command) fn read_fields<'a>(
    args: &mut Args<'a>,
) -> Result<Late<'a, &'a [Bytes]>, Reply> {
    let (key, keyword, count) = (args.word(), args.word(), args.word());
    let fields = match parse_integer(count) {
        _ if !is(keyword, "fields") => {
            Err("ERR Mandatory argument FIELDS is missing or not at the right position")
        }
        None | Some(..=0) => Err("ERR Number of fields must be a positive integer"),
        Some(count) if count != args.len() as i64 => {
            Err("ERR The `numfields` parameter must match the number of arguments")
        }
        Some(_) => Ok(args.words()),
    };
    Ok((key, fields.map_err(Reply::error)))
}
