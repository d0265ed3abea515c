//! Overrides for the string functions whose running time is not bounded by the size of their arguments.

use std::ops::Range;

use super::pattern::{Capture, MAX_CAPTURES, Matcher};
use crate::buffer::Buffer;
use crate::stack::{Exit, Kind, NativeFn, Stack, before_nul};
use crate::vm::RegistrySlot;

pub(super) const STRING: &[(&str, NativeFn)] = &[
    ("find", find),
    ("match", first_match),
    ("gmatch", gmatch),
    ("gfind", gmatch),
    ("gsub", gsub),
    ("rep", rep),
];

fn rep(stack: &Stack<'_>) -> Result<i32, Exit> {
    let text = stack.string_argument(1)?;
    let count = stack.integer_argument(2)?.max(0) as usize;
    // The result is briefly in memory twice.
    let peak_bytes = text.len().saturating_mul(count).saturating_mul(2);
    stack.shared.budget.check_memory(peak_bytes)?;
    stack.push_bytes(text.repeat(count));
    Ok(1)
}

/// Returns the text, pattern and start offset of a `find` or `match` call.
fn search_arguments<'a>(stack: &'a Stack<'_>) -> Result<(&'a [u8], &'a [u8], usize), Exit> {
    let (text, pattern) = (stack.string_argument(1)?, stack.string_argument(2)?);
    stack.shared.charge_work(pattern.len())?;
    let from = match stack.integer_or(3, 1)? {
        position @ ..0 => text.len().saturating_sub(position.unsigned_abs() as usize),
        position => text.len().min((position as usize).saturating_sub(1)),
    };
    Ok((text, pattern, from))
}

fn find(stack: &Stack<'_>) -> Result<i32, Exit> {
    let (text, pattern, from) = search_arguments(stack)?;
    let mut matcher = Matcher::new(stack.shared, text, pattern, true);
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    let is_plain = stack.is_true(4) || !before_nul(pattern).iter().any(is_special);
    let found = if is_plain {
        find_plain(stack, text, pattern, from)?
    } else {
        matcher.find(from)?
    };
    let Some(found) = found else {
        stack.push_nil();
        return Ok(1);
    };
    stack.push_number(found.start as f64 + 1.0);
    stack.push_number(found.end as f64);
    Ok(2 + push_captures(stack, text, matcher.captures()?)?)
}

fn find_plain(
    stack: &Stack<'_>,
    text: &[u8],
    needle: &[u8],
    from: usize,
) -> Result<Option<Range<usize>>, Exit> {
    let Some(&first) = needle.first() else {
        return Ok(Some(from..from));
    };
    for start in (from..text.len()).filter(|&start| text[start] == first) {
        stack.shared.charge_work(needle.len())?;
        if text[start..].starts_with(needle) {
            return Ok(Some(start..start + needle.len()));
        }
    }
    Ok(None)
}

fn first_match(stack: &Stack<'_>) -> Result<i32, Exit> {
    let (text, pattern, from) = search_arguments(stack)?;
    let mut matcher = Matcher::new(stack.shared, text, pattern, true);
    let Some(found) = matcher.find(from)? else {
        stack.push_nil();
        return Ok(1);
    };
    push_match(stack, &matcher, &found)
}

fn gmatch(stack: &Stack<'_>) -> Result<i32, Exit> {
    stack.string_argument(1)?;
    stack.string_argument(2)?;
    stack.set_top(2);
    RegistrySlot::GmatchIterator.push(stack);
    stack.insert(1);
    stack.call(2, 1, 0).map(|()| 1)
}

/// One iteration of `gmatch`. Takes the text, pattern and offset; returns the next offset and the captures.
pub(super) fn next_match(stack: &Stack<'_>) -> Result<i32, Exit> {
    let (text, pattern) = (stack.string_argument(1)?, stack.string_argument(2)?);
    let mut matcher = Matcher::new(stack.shared, text, pattern, false);
    let Some(found) = matcher.find(stack.integer_argument(3)? as usize)? else {
        return Ok(1);
    };
    stack.push_number(next_offset(&found) as f64);
    Ok(1 + push_match(stack, &matcher, &found)?)
}

/// Returns the offset at which the search resumes after a match.
fn next_offset(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

/// Pushes the captures, or the whole match if there are none. Returns their number.
fn push_match(stack: &Stack<'_>, matcher: &Matcher<'_>, found: &Range<usize>) -> Result<i32, Exit> {
    let whole = [Capture::Text(found.start, found.end)];
    match matcher.captures()? {
        [] => push_captures(stack, matcher.text, &whole),
        captures => push_captures(stack, matcher.text, captures),
    }
}

fn push_captures(stack: &Stack<'_>, text: &[u8], captures: &[Capture]) -> Result<i32, Exit> {
    stack.reserve(MAX_CAPTURES as i32)?;
    for &capture in captures {
        match capture {
            Capture::Position(at) => stack.push_number(at as f64 + 1.0),
            Capture::Text(start, end) => stack.push_string(&text[start..end])?,
        }
    }
    Ok(captures.len() as i32)
}

fn gsub(stack: &Stack<'_>) -> Result<i32, Exit> {
    let (text, pattern) = (stack.string_argument(1)?, stack.string_argument(2)?);
    let max_count = stack.integer_or(4, i32::MAX)?;
    let template = stack.bytes(3);
    if template.is_none() && !matches!(stack.kind(3), Kind::Function | Kind::Table) {
        return Err(stack.bad_argument(3, "string/function/table expected"));
    }
    let mut matcher = Matcher::new(stack.shared, text, pattern, true);
    let mut out = Output {
        stack,
        bytes: Buffer::new(stack),
    };
    let (mut count, mut copied, mut from) = (0, 0, 0);
    while count < max_count
        && let Some(found) = matcher.find(from)?
    {
        out.bytes.put(&text[copied..found.start])?;
        match template {
            Some(template) => out.expand(template, &matcher, &found)?,
            None => out.put_replacement(&mut matcher, &found)?,
        }
        (count, copied, from) = (count + 1, found.end, next_offset(&found));
        if matcher.is_anchored {
            break;
        }
    }
    out.bytes.put(&text[copied..])?;
    out.bytes.finish()?;
    stack.push_number(count.into());
    Ok(2)
}

/// Builds the result of `gsub`.
struct Output<'a> {
    stack: &'a Stack<'a>,
    bytes: Buffer<'a>,
}

impl Output<'_> {
    /// Appends `template`, substituting the match for `%0` and the captures for `%1` to `%9`.
    fn expand(
        &mut self,
        mut template: &[u8],
        matcher: &Matcher<'_>,
        found: &Range<usize>,
    ) -> Result<(), Exit> {
        let (out, text) = (&mut self.bytes, matcher.text);
        while let Some(percent) = template.iter().position(|&byte| byte == b'%') {
            out.put(&template[..percent])?;
            match template.get(percent + 1).copied().unwrap_or(0) {
                b'0' => out.put(&text[found.clone()])?,
                digit @ b'1'..=b'9' => match matcher.captures()?.get(usize::from(digit - b'1')) {
                    Some(&Capture::Text(start, end)) => out.put(&text[start..end])?,
                    Some(&Capture::Position(at)) => out.put((at + 1).to_string().as_bytes())?,
                    None if digit == b'1' => out.put(&text[found.clone()])?,
                    None => return Err("invalid capture index".into()),
                },
                other => out.put([other])?,
            }
            template = template.get(percent + 2..).unwrap_or_default();
        }
        out.put(template)
    }

    /// Appends the replacement that the third argument of `gsub`, a function or a table, returns for the match.
    fn put_replacement(
        &mut self,
        matcher: &mut Matcher<'_>,
        found: &Range<usize>,
    ) -> Result<(), Exit> {
        let stack = self.stack;
        stack.set_top(3);
        if stack.kind(3) == Kind::Table {
            RegistrySlot::Index.push(stack);
        }
        stack.push_copy(3);
        push_match(stack, matcher, found)?;
        matcher.shrink();
        // The function may be a native one, in which the hook does not run.
        stack.shared.check_limits()?;
        stack.call(stack.top() - 4, 1, 0)?;
        match stack.bytes(-1) {
            Some(replacement) => self.bytes.put(replacement),
            None if !stack.is_true(-1) => self.bytes.put(&matcher.text[found.clone()]),
            None => Err(Exit::Message(format!(
                "invalid replacement value (a {})",
                stack.type_name(-1)
            ))),
        }
    }
}
