//! Conversion between RESP replies and Lua values, following Redis's rules.

use bytes::Bytes;
use trilith_redis::command::{Protocol, Reply};
use trilith_redis::double;

use super::StopReason;
use super::stack::{Exit, Kind, Stack, before_nul};

/// Maximum nesting depth of a script's result, because replies are encoded and dropped recursively.
const MAX_DEPTH: usize = 128;
/// Lua stack slots needed for each level of nesting.
const SLOTS_PER_LEVEL: i32 = 8;
/// Work units charged for each element of a reply, in addition to its bytes.
const ELEMENT_WORK: usize = 16;
/// Peak number of copies of a status or error string during its conversion to a reply.
const TEXT_COPIES: usize = 4;

/// Pushes an array of strings. If a limit is exceeded, the array is left incomplete and the script does not start.
pub(super) fn push_strings(stack: &Stack<'_>, strings: &[Bytes]) {
    stack.push_table(strings.len(), 0);
    for (index, string) in (1..).zip(strings) {
        if stack.push_string(string).is_err() {
            return;
        }
        stack.set_element(-2, index);
    }
}

/// Replaces the value on top of the stack with `{ [name] = value }`.
pub(super) fn wrap_in_table(stack: &Stack<'_>, name: &str) {
    stack.push_table(0, 1);
    stack.insert(-2);
    stack.set_field(-2, name);
}

/// Pushes `{ [name] = text }`.
pub(super) fn push_wrapped(stack: &Stack<'_>, name: &str, text: impl AsRef<[u8]>) {
    stack.push_bytes(text);
    wrap_in_table(stack, name);
}

/// Converts a reply to a Lua value, as a client of `protocol` would receive it, and pushes the value.
pub(super) fn push_reply(stack: &Stack<'_>, reply: &Reply, protocol: Protocol) -> Result<(), Exit> {
    use Protocol::{Resp2, Resp3};
    stack.shared.charge_work(ELEMENT_WORK)?;
    let push = |reply: &Reply| push_reply(stack, reply, protocol);
    match (reply, protocol) {
        (Reply::Simple(text), _) => push_wrapped(stack, "ok", &**text),
        (Reply::Error(text), _) => push_wrapped(stack, "err", &**text),
        (Reply::Int(number), _) => stack.push_number(*number as f64),
        (Reply::Bulk(bytes), _) | (Reply::Double(bytes) | Reply::BigNumber(bytes), Resp2) => {
            stack.push_string(bytes)?
        }
        (Reply::Null | Reply::NullArray, Resp2) => stack.push_bool(false),
        (Reply::Null | Reply::NullArray, Resp3) => stack.push_nil(),
        (Reply::Bool(value), Resp2) => stack.push_number(f64::from(*value)),
        (Reply::Bool(value), Resp3) => stack.push_bool(*value),
        (Reply::BigNumber(digits), Resp3) => push_wrapped(stack, "big_number", digits),
        (Reply::Double(text), Resp3) => {
            stack.push_number(double::parse(text).unwrap_or(f64::NAN));
            wrap_in_table(stack, "double");
        }
        (Reply::Verbatim(text), _) => push_verbatim(stack, b"txt", text.as_bytes(), protocol)?,
        (Reply::Formatted(text), _) => {
            let format = text.get(..3).unwrap_or_default();
            push_verbatim(stack, format, text.get(4..).unwrap_or_default(), protocol)?;
        }
        (Reply::Array(items), _) | (Reply::Set(items), Resp2) => push_list(stack, items, push)?,
        (Reply::Map(pairs) | Reply::Pairs(pairs), Resp2) => {
            let items = pairs.iter().flat_map(|(first, second)| [first, second]);
            push_list(stack, items, push)?;
        }
        (Reply::Pairs(pairs), Resp3) | (Reply::Keyed(pairs), Resp2) => {
            push_list(stack, pairs, |(first, second)| {
                push_list(stack, [first, second], push)
            })?;
        }
        (Reply::Map(pairs) | Reply::Keyed(pairs), Resp3) => {
            let mut pairs = pairs.iter().map(|(key, value)| (key, value));
            push_map(stack, "map", &mut pairs)?;
        }
        (Reply::Set(items), Resp3) => {
            let mut pairs = items.iter().map(|item| (item, &Reply::Bool(true)));
            push_map(stack, "set", &mut pairs)?;
        }
        (Reply::Long(_) | Reply::Paged(_) | Reply::Encoded(..), _) => {
            return Err("internal error: unexpected paged reply".into());
        }
    }
    Ok(())
}

fn push_list<T>(
    stack: &Stack<'_>,
    items: impl IntoIterator<Item = T>,
    push: impl Fn(T) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let items = items.into_iter();
    stack.reserve(SLOTS_PER_LEVEL)?;
    stack.push_table(items.size_hint().0, 0);
    for (index, item) in (1..).zip(items) {
        push(item)?;
        stack.set_element(-2, index);
    }
    Ok(())
}

fn push_map(
    stack: &Stack<'_>,
    name: &str,
    pairs: &mut dyn Iterator<Item = (&Reply, &Reply)>,
) -> Result<(), Exit> {
    stack.reserve(SLOTS_PER_LEVEL)?;
    stack.push_table(0, 0);
    for (key, value) in pairs {
        push_reply(stack, key, Protocol::Resp3)?;
        push_reply(stack, value, Protocol::Resp3)?;
        stack.set(-3);
    }
    wrap_in_table(stack, name);
    Ok(())
}

fn push_verbatim(
    stack: &Stack<'_>,
    format: &[u8],
    text: &[u8],
    protocol: Protocol,
) -> Result<(), Exit> {
    stack.push_string(text)?;
    if protocol == Protocol::Resp3 {
        wrap_in_table(stack, "string");
        stack.push_bytes(format);
        stack.set_field(-2, "format");
        wrap_in_table(stack, "verbatim_string");
    }
    Ok(())
}

/// Checks that `bytes`, converted to UTF-8, fit in the memory limit along with `extra_bytes`. An invalid byte expands to
/// three.
pub(super) fn check_text_memory(
    stack: &Stack<'_>,
    bytes: &[u8],
    extra_bytes: usize,
) -> Result<(), StopReason> {
    let chunks = bytes.utf8_chunks();
    let invalid = chunks.filter(|chunk| !chunk.invalid().is_empty()).count();
    let peak_bytes = (bytes.len() + 2 * invalid).saturating_mul(TEXT_COPIES);
    stack.shared.charge_work(bytes.len())?;
    let budget = &stack.shared.budget;
    budget.check_memory(peak_bytes.saturating_add(extra_bytes))
}

/// Decodes a status or error string, truncating it at the first NUL as Redis does. See [`check_text_memory`].
pub(super) fn status_text(
    stack: &Stack<'_>,
    text: &[u8],
    extra_bytes: usize,
) -> Result<String, StopReason> {
    let text = before_nul(text);
    check_text_memory(stack, text, extra_bytes)?;
    Ok(String::from_utf8_lossy(text).into_owned())
}

/// Pops a script's result and converts it to a reply, without invoking metamethods.
pub(super) fn pop_reply(stack: &Stack<'_>) -> Result<Reply, Exit> {
    let protocol = stack.shared.session.borrow().protocol;
    ReplyBuilder {
        stack,
        protocol,
        bytes: 0,
    }
    .pop(0)
}

struct ReplyBuilder<'a> {
    stack: &'a Stack<'a>,
    protocol: Protocol,
    /// Size of the reply so far. It can far exceed the Lua value, which may refer to one table or string many times.
    bytes: usize,
}

impl<'a> ReplyBuilder<'a> {
    fn charge(&mut self, bytes: usize) -> Result<(), Exit> {
        self.bytes += bytes;
        self.stack.shared.charge_work(bytes)?;
        Ok(self.stack.shared.budget.check_memory(self.bytes)?)
    }

    fn read_string(&mut self, at: i32) -> Result<&'a [u8], Exit> {
        let string = self.stack.bytes(at).unwrap_or_default();
        self.charge(string.len()).map(|()| string)
    }

    /// Reads the string on top of the stack with [`status_text`].
    fn read_status_text(&mut self) -> Result<String, Exit> {
        let text = self.stack.bytes(-1).unwrap_or_default();
        let text = status_text(self.stack, text, self.bytes)?;
        self.charge(text.capacity()).map(|()| text)
    }

    fn pop(&mut self, depth: usize) -> Result<Reply, Exit> {
        let (stack, at) = (self.stack, self.stack.top());
        self.charge(2 * size_of::<Reply>())?;
        let reply = match stack.kind(at) {
            Kind::String => Reply::Bulk(Bytes::copy_from_slice(self.read_string(at)?)),
            Kind::Number => Reply::Int(truncate(stack.number(at).unwrap_or_default())),
            Kind::Boolean if self.protocol == Protocol::Resp3 => Reply::Bool(stack.is_true(at)),
            Kind::Boolean if stack.is_true(at) => Reply::Int(1),
            Kind::Table if depth == MAX_DEPTH => Reply::error("ERR reached lua stack limit"),
            Kind::Table => {
                stack.reserve(SLOTS_PER_LEVEL)?;
                match self.read_scalar(at)? {
                    Some(reply) => reply,
                    None => self.read_aggregate(at, depth + 1)?,
                }
            }
            _ => Reply::Null,
        };
        stack.set_top(at - 1);
        Ok(reply)
    }

    /// Whether `table` has a field with this name and type. Leaves the field on the stack, just above the table.
    fn has_field(&self, table: i32, name: &str, kind: Kind) -> bool {
        self.stack.set_top(table);
        self.stack.get_field(table, name) == kind
    }

    /// Converts a table that wraps a single value, such as `{err = ...}`. Returns `None` for other tables.
    fn read_scalar(&mut self, table: i32) -> Result<Option<Reply>, Exit> {
        let stack = self.stack;
        Ok(Some(if self.has_field(table, "err", Kind::String) {
            let text = self.read_status_text()?;
            Reply::Error(text.trim_end_matches(['\r', '\n']).to_owned().into())
        } else if self.has_field(table, "ok", Kind::String) {
            Reply::Simple(self.read_status_text()?.into())
        } else if self.has_field(table, "double", Kind::Number) {
            Reply::Double(double::text(stack.number(-1).unwrap_or_default()))
        } else if self.has_field(table, "big_number", Kind::String) {
            Reply::BigNumber(self.read_status_text()?.replace(['\r', '\n'], " ").into())
        } else if self.has_field(table, "verbatim_string", Kind::Table)
            && stack.get_field(-1, "format") == Kind::String
            && stack.get_field(-2, "string") == Kind::String
        {
            let format = before_nul(self.read_string(-2)?);
            let format = [&format[..format.len().min(3)], b"   "].concat();
            Reply::Formatted([&format[..3], b":", self.read_string(-1)?].concat().into())
        } else {
            return Ok(None);
        }))
    }

    fn read_aggregate(&mut self, table: i32, depth: usize) -> Result<Reply, Exit> {
        let stack = self.stack;
        // A `Vec` first allocates capacity for four items.
        self.charge(4 * size_of::<(Reply, Reply)>())?;
        if self.has_field(table, "map", Kind::Table) {
            let mut pairs = Vec::new();
            stack.for_each(-1, || {
                let value = self.pop(depth)?;
                self.pop(depth).map(|key| pairs.push((key, value)))
            })?;
            return Ok(Reply::Map(pairs));
        }
        let mut items = Vec::new();
        if self.has_field(table, "set", Kind::Table) {
            stack.for_each(-1, || {
                stack.pop(1);
                self.pop(depth).map(|key| items.push(key))
            })?;
            return Ok(Reply::Set(items));
        }
        while stack.get_element(table, items.len() as i32 + 1) != Kind::Nil {
            items.push(self.pop(depth)?);
        }
        Ok(Reply::Array(items))
    }
}

/// Truncates a number to an integer. Out-of-range values become `i64::MIN`, as in Redis on x86-64.
fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 {
        number as i64
    } else {
        i64::MIN
    }
}
