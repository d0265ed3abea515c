//! Argument parsing for the hash commands that list their fields after the keyword FIELDS.

use bytes::Bytes;

use crate::archive::rdb::MAX_FIELD_DEADLINE_MS;
use crate::command::parse::args::{Args, is_keyword};
use crate::command::{Call, Condition, Deadline, ExpireCondition, Expiry, Reply, parse_integer};

/// The arguments of HSETEX, HGETEX, or a command of the HEXPIRE family.
#[derive(Debug)]
pub struct FieldArgs<'a> {
    command: &'static str,
    /// The fields. For HSETEX, each is followed by its value.
    pub operands: &'a [Bytes],
    /// The change to the fields' deadlines, or `None` if no expiry option was given.
    pub expiry: Option<Expiry>,
    /// NX, XX, GT or LT of the HEXPIRE family.
    pub condition: ExpireCondition,
    /// FNX or FXX of HSETEX.
    pub(super) field_condition: Condition,
}

/// A key and a parse result whose error is deferred, so that WRONGTYPE takes precedence, as in Redis.
pub(super) type DeferredParse<'a, T> = (&'a Bytes, Result<T, Reply>);

const MISSING_FIELDS: Reply = Reply::error("ERR missing FIELDS argument");
const DUPLICATE_FIELDS: Reply = Reply::error("ERR FIELDS keyword specified multiple times");

impl<'a> FieldArgs<'a> {
    /// Parses the key and arguments of `call`. Returns `None` for any other command, or if the arguments are invalid.
    pub fn from_call(call: &'a Call) -> Option<(&'a Bytes, Self)> {
        let args = &mut Args::shared(call.name(), call.arguments());
        let (key, parsed) = match call.name() {
            "hsetex" | "hgetex" => parse_hgetex(args).ok()?,
            "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" => {
                (args.take_ref(), Self::parse_hexpire(args, 0))
            }
            _ => return None,
        };
        Some((key, parsed.ok()?))
    }

    /// Returns the field names, without values.
    pub fn fields(&self) -> impl Iterator<Item = &'a Bytes> + Clone + use<'a> {
        self.operands.iter().step_by(self.args_per_field())
    }

    /// Whether the command is HSETEX.
    pub fn has_values(&self) -> bool {
        self.command == "hsetex"
    }

    /// Returns the absolute deadline that the arguments specify, which may be in the past.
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

    fn args_per_field(&self) -> usize {
        1 + usize::from(self.has_values())
    }

    fn new(args: &Args<'_>) -> Self {
        Self {
            command: args.command(),
            operands: &[],
            expiry: None,
            condition: ExpireCondition::default(),
            field_condition: Condition::Always,
        }
    }

    pub(super) fn parse_hexpire(args: &mut Args<'a>, now_ms: u64) -> Result<Self, Reply> {
        let (mut parsed, name) = (Self::new(args), args.command());
        let expiry = parse_time(args, name.starts_with("hp"), name.ends_with("at"))?;
        parsed.expiry = Some(expiry);
        parsed.deadline(now_ms)?;
        while let Some(arg) = args.next_ref() {
            match &arg.to_ascii_lowercase()[..] {
                b"fields" if !parsed.operands.is_empty() => return Err(DUPLICATE_FIELDS),
                b"fields" if args.len() < 2 => {
                    return Err(Reply::error(
                        "ERR FIELDS requires at least numfields and one field argument",
                    ));
                }
                b"fields" => parsed
                    .parse_field_list(args, "ERR Parameter `numFields` should be greater than 0")?,
                b"nx" => parsed.condition.if_no_ttl = true,
                b"xx" => parsed.condition.if_has_ttl = true,
                b"gt" => parsed.condition.if_later = true,
                b"lt" => parsed.condition.if_earlier = true,
                _ => return Err(unknown_argument(arg)),
            }
        }
        let given = parsed.condition;
        let given = [
            given.if_no_ttl,
            given.if_has_ttl,
            given.if_later,
            given.if_earlier,
        ];
        match given.into_iter().filter(|&is_given| is_given).count() {
            _ if parsed.operands.is_empty() => Err(MISSING_FIELDS),
            2.. => Err(Reply::error("ERR Multiple condition flags specified")),
            _ => Ok(parsed),
        }
    }

    /// Parses HGETEX or HSETEX.
    fn parse_options(args: &mut Args<'a>) -> Result<Self, Reply> {
        let mut parsed = Self::new(args);
        let (flag_name, flag_expiry) = match parsed.has_values() {
            true => ("KEEPTTL", Expiry::Keep),
            false => ("PERSIST", Expiry::Clear),
        };
        while let Some(arg) = args.next_ref() {
            let option = &arg.to_ascii_lowercase()[..];
            let is_time = matches!(option, b"ex" | b"px" | b"exat" | b"pxat");
            let is_flag = is_keyword(arg, flag_name);
            match option {
                b"fields" if !parsed.operands.is_empty() => return Err(DUPLICATE_FIELDS),
                b"fields" if args.len() == 0 => return Err(Reply::wrong_arity(parsed.command)),
                b"fields" => parsed.parse_field_list(args, "ERR invalid number of fields")?,
                b"fnx" | b"fxx" if parsed.has_values() => {
                    if parsed.field_condition != Condition::Always {
                        return Err(only_one_of("FXX", "FNX"));
                    }
                    parsed.field_condition = match option {
                        b"fnx" => Condition::Absent,
                        _ => Condition::Present,
                    };
                }
                _ if !is_time && !is_flag => return Err(unknown_argument(arg)),
                _ if parsed.expiry.is_some() => {
                    return Err(only_one_of("EX, PX, EXAT, PXAT", flag_name));
                }
                _ if is_flag => parsed.expiry = Some(flag_expiry),
                _ if args.len() == 0 => return Err(Reply::error("ERR missing expire time")),
                _ => {
                    let expiry =
                        parse_time(args, option.starts_with(b"p"), option.ends_with(b"at"))?;
                    parsed.expiry = Some(expiry);
                }
            }
        }
        if parsed.operands.is_empty() {
            return Err(MISSING_FIELDS);
        }
        Ok(parsed)
    }

    /// Parses `numfields field ...`, returning `error` for an invalid count.
    fn parse_field_list(&mut self, args: &mut Args<'a>, error: &'static str) -> Result<(), Reply> {
        let count = parse_integer(args.take_ref())
            .filter(|count| (1..=i32::MAX.into()).contains(count))
            .ok_or(Reply::error(error))?;
        let operands = args.next_refs(count as usize * self.args_per_field());
        self.operands = operands.ok_or(Reply::error("ERR wrong number of arguments"))?;
        Ok(())
    }
}

fn parse_time(args: &mut Args<'_>, is_ms: bool, is_absolute: bool) -> Result<Expiry, Reply> {
    match args.integer()?.saturating_mul(if is_ms { 1 } else { 1000 }) {
        ..0 => Err(Reply::error("ERR invalid expire time, must be >= 0")),
        ms if ms.unsigned_abs() > MAX_FIELD_DEADLINE_MS => {
            Err(Reply::invalid_expire(args.command()))
        }
        ms if is_absolute => Ok(Expiry::Set(Deadline::At(ms))),
        ms => Ok(Expiry::Set(Deadline::In(ms))),
    }
}

fn unknown_argument(arg: &[u8]) -> Reply {
    let printable = String::from_utf8_lossy(&arg[..arg.len().min(128)]).replace(['\r', '\n'], " ");
    Reply::Error(format!("ERR unknown argument: {printable}").into())
}

fn only_one_of(options: &str, last: &str) -> Reply {
    Reply::Error(format!("ERR Only one of {options} or {last} arguments can be specified").into())
}

/// Defers parsing until the command runs, because which error is reported first depends on the current time.
pub(crate) fn parse_hexpire<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Args<'a>), Reply> {
    let key = args.take_ref();
    Ok((key, Args::shared(args.command(), args.rest_ref())))
}

pub(crate) fn parse_hgetex<'a>(
    args: &mut Args<'a>,
) -> Result<DeferredParse<'a, FieldArgs<'a>>, Reply> {
    Ok((args.take_ref(), FieldArgs::parse_options(args)))
}

pub(crate) fn parse_hsetex<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, FieldArgs<'a>), Reply> {
    Ok((args.take_ref(), FieldArgs::parse_options(args)?))
}

/// Parses `key FIELDS numfields field ...`.
pub(crate) fn parse_fields<'a>(
    args: &mut Args<'a>,
) -> Result<DeferredParse<'a, &'a [Bytes]>, Reply> {
    let (key, keyword, count) = (args.take_ref(), args.take_ref(), args.take_ref());
    let fields = match parse_integer(count) {
        _ if !is_keyword(keyword, "fields") => {
            Err("ERR Mandatory argument FIELDS is missing or not at the right position")
        }
        None | Some(..=0) => Err("ERR Number of fields must be a positive integer"),
        Some(count) if count != args.len() as i64 => {
            Err("ERR The `numfields` parameter must match the number of arguments")
        }
        Some(_) => Ok(args.rest_ref()),
    };
    Ok((key, fields.map_err(Reply::error)))
}
