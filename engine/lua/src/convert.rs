//! Replies as Lua values, and Lua values as replies, by the rules of Redis.

use bytes::Bytes;
use trilith_redis::command::{Protocol, Reply};
use trilith_redis::double;

use super::Stopped;
use super::stack::{Exit, Kind, Stack, before_nul};

/// The deepest nesting of a script's result. Replies are encoded and dropped recursively.
const DEPTH_MAX: usize = 128;
/// The slots that one level of nesting needs.
const SLOTS: i32 = 8;
/// The work of pushing one element of a reply, besides its bytes.
const ELEMENT_WORK: usize = 16;
/// How many copies of a status or an error exist at a time while a reply is made of it.
const TEXT_COPIES: usize = 4;

/// Pushes a list of strings. It is incomplete if they are over the limits, and the run then does not start.
pub(super) fn push_strings(stack: &Stack<'_>, strings: &[Bytes]) {
    stack.push_table(strings.len(), 0);
    for (index, string) in (1..).zip(strings) {
        if stack.push_string(string).is_err() {
            return;
        }
        stack.set_element(-2, index);
    }
}

/// Replaces the top value by `{ [name] = value }`.
pub(super) fn wrap(stack: &Stack<'_>, name: &str) {
    stack.push_table(0, 1);
    stack.insert(-2);
    stack.set_field(-2, name);
}

/// Pushes `{ [name] = text }`.
pub(super) fn push_wrapped(stack: &Stack<'_>, name: &str, text: impl AsRef<[u8]>) {
    stack.push_bytes(text);
    wrap(stack, name);
}

/// Pushes a reply as a client of `protocol` would get it.
pub(super) fn push_reply(stack: &Stack<'_>, reply: &Reply, protocol: Protocol) -> Result<(), Exit> {
    use Protocol::{Resp2, Resp3};
    stack.shared.work(ELEMENT_WORK)?;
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
            wrap(stack, "double");
        }
        (Reply::Verbatim(text), _) => push_verbatim(stack, b"txt", text.as_bytes(), protocol)?,
        (Reply::Formatted(text), _) => {
            push_verbatim(
                stack,
                text.get(..3).unwrap_or_default(),
                text.get(4..).unwrap_or_default(),
                protocol,
            )?;
        }
        (Reply::Array(items), _) | (Reply::Set(items), Resp2) => push_list(stack, items, push)?,
        (Reply::Map(pairs) | Reply::Pairs(pairs), Resp2) => {
            push_list(
                stack,
                pairs.iter().flat_map(|(first, second)| [first, second]),
                push,
            )?;
        }
        (Reply::Pairs(pairs), Resp3) | (Reply::Keyed(pairs), Resp2) => {
            push_list(stack, pairs, |(first, second)| {
                push_list(stack, [first, second], push)
            })?;
        }
        (Reply::Map(pairs) | Reply::Keyed(pairs), Resp3) => {
            push_map(
                stack,
                "map",
                &mut pairs.iter().map(|(key, value)| (key, value)),
            )?;
        }
        (Reply::Set(items), Resp3) => push_map(
            stack,
            "set",
            &mut items.iter().map(|item| (item, &Reply::Bool(true))),
        )?,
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
    stack.reserve(SLOTS)?;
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
    stack.reserve(SLOTS)?;
    stack.push_table(0, 0);
    for (key, value) in pairs {
        push_reply(stack, key, Protocol::Resp3)?;
        push_reply(stack, value, Protocol::Resp3)?;
        stack.set(-3);
    }
    wrap(stack, name);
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
        wrap(stack, "string");
        stack.push_bytes(format);
        stack.set_field(-2, "format");
        wrap(stack, "verbatim_string");
    }
    Ok(())
}

/// Checks that the run has room for `bytes` as UTF-8, in which an invalid byte takes three, besides `held_bytes`.
pub(super) fn afford_text(
    stack: &Stack<'_>,
    bytes: &[u8],
    held_bytes: usize,
) -> Result<(), Stopped> {
    let invalid = bytes
        .utf8_chunks()
        .filter(|chunk| !chunk.invalid().is_empty());
    let copies = (bytes.len() + 2 * invalid.count()).saturating_mul(TEXT_COPIES);
    stack.shared.work(bytes.len())?;
    stack
        .shared
        .budget
        .afford(copies.saturating_add(held_bytes))
}

/// The text of a status or an error, which ends at a NUL as it does in Redis. See [`afford_text`].
pub(super) fn line(stack: &Stack<'_>, text: &[u8], held_bytes: usize) -> Result<String, Stopped> {
    let text = before_nul(text);
    afford_text(stack, text, held_bytes)?;
    Ok(String::from_utf8_lossy(text).into_owned())
}

/// Pops a script's result. No metamethod runs.
pub(super) fn pop_reply(stack: &Stack<'_>) -> Result<Reply, Exit> {
    let protocol = stack.shared.session.borrow().protocol;
    Reader {
        stack,
        protocol,
        bytes: 0,
    }
    .pop(0)
}

struct Reader<'a> {
    stack: &'a Stack<'a>,
    protocol: Protocol,
    /// The size of the reply so far. A small value can refer to one table or string any number of times.
    bytes: usize,
}

impl<'a> Reader<'a> {
    fn charge(&mut self, bytes: usize) -> Result<(), Exit> {
        self.bytes += bytes;
        self.stack.shared.work(bytes)?;
        Ok(self.stack.shared.budget.afford(self.bytes)?)
    }

    fn string(&mut self, at: i32) -> Result<&'a [u8], Exit> {
        let string = self.stack.bytes(at).unwrap_or_default();
        self.charge(string.len()).map(|()| string)
    }

    /// The string on top, as a [`line`].
    fn line(&mut self) -> Result<String, Exit> {
        let text = self.stack.bytes(-1).unwrap_or_default();
        let text = line(self.stack, text, self.bytes)?;
        self.charge(text.capacity()).map(|()| text)
    }

    fn pop(&mut self, depth: usize) -> Result<Reply, Exit> {
        let (stack, at) = (self.stack, self.stack.top());
        self.charge(2 * size_of::<Reply>())?;
        let reply = match stack.kind(at) {
            Kind::String => Reply::Bulk(Bytes::copy_from_slice(self.string(at)?)),
            Kind::Number => Reply::Int(truncate(stack.number(at).unwrap_or_default())),
            Kind::Boolean if self.protocol == Protocol::Resp3 => Reply::Bool(stack.is_true(at)),
            Kind::Boolean if stack.is_true(at) => Reply::Int(1),
            Kind::Table if depth == DEPTH_MAX => Reply::error("ERR reached lua stack limit"),
            Kind::Table => {
                stack.reserve(SLOTS)?;
                match self.scalar(at)? {
                    Some(reply) => reply,
                    None => self.aggregate(at, depth + 1)?,
                }
            }
            _ => Reply::Null,
        };
        stack.set_top(at - 1);
        Ok(reply)
    }

    /// Whether `table` has a field of this type. Leaves the field just above the table.
    fn has(&self, table: i32, name: &str, kind: Kind) -> bool {
        self.stack.set_top(table);
        self.stack.get_field(table, name) == kind
    }

    /// The reply for a table that stands for a single value.
    fn scalar(&mut self, table: i32) -> Result<Option<Reply>, Exit> {
        let stack = self.stack;
        Ok(Some(if self.has(table, "err", Kind::String) {
            Reply::Error(
                self.line()?
                    .trim_end_matches(['\r', '\n'])
                    .to_owned()
                    .into(),
            )
        } else if self.has(table, "ok", Kind::String) {
            Reply::Simple(self.line()?.into())
        } else if self.has(table, "double", Kind::Number) {
            Reply::Double(double::text(stack.number(-1).unwrap_or_default()))
        } else if self.has(table, "big_number", Kind::String) {
            Reply::BigNumber(self.line()?.replace(['\r', '\n'], " ").into())
        } else if self.has(table, "verbatim_string", Kind::Table)
            && stack.get_field(-1, "format") == Kind::String
            && stack.get_field(-2, "string") == Kind::String
        {
            let format = before_nul(self.string(-2)?);
            let format = [&format[..format.len().min(3)], b"   "].concat();
            Reply::Formatted([&format[..3], b":", self.string(-1)?].concat().into())
        } else {
            return Ok(None);
        }))
    }

    fn aggregate(&mut self, table: i32, depth: usize) -> Result<Reply, Exit> {
        let stack = self.stack;
        // A vector begins with room for four items.
        self.charge(4 * size_of::<(Reply, Reply)>())?;
        if self.has(table, "map", Kind::Table) {
            let mut pairs = Vec::new();
            stack.for_each(-1, || {
                let value = self.pop(depth)?;
                self.pop(depth).map(|key| pairs.push((key, value)))
            })?;
            return Ok(Reply::Map(pairs));
        }
        let mut items = Vec::new();
        if self.has(table, "set", Kind::Table) {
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

/// A number without its fraction. What does not fit is the lowest integer, as in Redis on x86-64.
fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 {
        number as i64
    } else {
        i64::MIN
    }
}
