//! Lua 5.1's patterns. Lua's own matcher cannot be interrupted, and recurses without a bound.
//!
//! This one backtracks with a stack on the heap, and reports its steps to the limits.

use std::ops::Range;

use crate::interpreter::Shared;
use crate::stack::{Exit, before_nul};

pub(super) const CAPTURES_MAX: usize = 32;

/// The work of one step, besides the bytes that it looks at.
const STEP_WORK: usize = 8;

#[derive(Clone, Copy)]
pub(super) enum Capture {
    /// `()`.
    Position(usize),
    Text(usize, usize),
}

/// Where a match is in the text and the pattern, and which captures it has passed.
#[derive(Clone, Copy, Default)]
struct State {
    at: usize,
    item: usize,
    captures: usize,
    /// A bit for each capture that is not closed yet.
    open: u32,
}

/// Another way to go on from a state, if the way taken fails.
enum Alternative {
    /// A greedy repetition gives back a byte, down to this offset.
    Shorter(usize),
    /// A lazy repetition takes one more byte of the class in this part of the pattern.
    Longer(Range<usize>),
}

pub(super) struct Matcher<'a> {
    shared: &'a Shared,
    pub(super) text: &'a [u8],
    pattern: &'a [u8],
    pub(super) is_anchored: bool,
    state: State,
    captures: Vec<Capture>,
    alternatives: Vec<(State, Alternative)>,
}

impl<'a> Matcher<'a> {
    /// `may_anchor`: whether a leading `^` is an anchor, which it is not in `gmatch`.
    pub(super) fn new(
        shared: &'a Shared,
        text: &'a [u8],
        pattern: &'a [u8],
        may_anchor: bool,
    ) -> Self {
        let is_anchored = may_anchor && pattern.starts_with(b"^");
        Self {
            shared,
            text,
            pattern: before_nul(&pattern[usize::from(is_anchored)..]),
            is_anchored,
            state: State::default(),
            captures: Vec::new(),
            alternatives: Vec::new(),
        }
    }

    /// The first match that starts at `from` or later.
    pub(super) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>, Exit> {
        for start in from..=self.text.len() {
            if self.matches_at(start)? {
                return Ok(Some(start..self.state.at));
            }
            if self.is_anchored {
                break;
            }
        }
        Ok(None)
    }

    /// The captures of the last match.
    pub(super) fn captures(&self) -> Result<&[Capture], Exit> {
        match self.state.open {
            0 => Ok(&self.captures[..self.state.captures]),
            _ => Err("unfinished capture".into()),
        }
    }

    /// Frees what a long pattern has needed. The limits do not see that memory while other code runs.
    pub(super) fn shrink(&mut self) {
        self.alternatives.clear();
        self.alternatives.shrink_to(CAPTURES_MAX);
    }

    fn matches_at(&mut self, at: usize) -> Result<bool, Exit> {
        self.state = State {
            at,
            ..State::default()
        };
        self.alternatives.clear();
        while self.state.item < self.pattern.len() {
            self.shared.work(STEP_WORK)?;
            if !self.step()? && !self.backtrack()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Matches the next item of the pattern.
    fn step(&mut self) -> Result<bool, Exit> {
        let State { at, item, .. } = self.state;
        let rest = &self.text[at..];
        let (item_len, matched) = match self.pattern[item..] {
            [b'(', b')', ..] => (2, self.open(Capture::Position(at)).map(|()| Some(0))?),
            [b'(', ..] => (1, self.open(Capture::Text(at, at)).map(|()| Some(0))?),
            [b')', ..] => (1, self.close().map(|()| Some(0))?),
            [b'$'] => (1, rest.is_empty().then_some(0)),
            [b'%', b'b', open, close, ..] => (4, self.balanced(rest, open, close)?),
            [b'%', b'b', ..] => return Err("unbalanced pattern".into()),
            [b'%', b'f', b'[', ..] => {
                let set = self.class(item + 2)?;
                let has = |byte: Option<&u8>| is_in_class(set, byte.copied().unwrap_or(0));
                (
                    2 + set.len(),
                    (!has(self.text[..at].last()) && has(rest.first())).then_some(0),
                )
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern".into()),
            [b'%', digit @ b'0'..=b'9', ..] => (2, self.back_reference(rest, digit)?),
            _ => return self.repetition(),
        };
        self.state.item += item_len;
        self.state.at += matched.unwrap_or(0);
        Ok(matched.is_some())
    }

    /// Matches a class with its quantifier, if it has one.
    fn repetition(&mut self) -> Result<bool, Exit> {
        let State { at, item, .. } = self.state;
        let class = self.class(item)?;
        let quantifier = self
            .pattern
            .get(item + class.len())
            .filter(|byte| b"?*+-".contains(byte));
        let (least, most) = match quantifier {
            None => (1, 1),
            Some(b'?') => (0, 1),
            Some(b'*') => (0, usize::MAX),
            Some(b'+') => (1, usize::MAX),
            Some(_) => (0, 0),
        };
        self.state.item += class.len() + usize::from(quantifier.is_some());
        while self.state.at - at < most && self.take(class)? {}
        let alternative = match most {
            0 => Alternative::Longer(item..item + class.len()),
            _ if self.state.at > at + least => Alternative::Shorter(at + least),
            _ => return Ok(self.state.at == at + least),
        };
        // The vector doubles when it is full.
        self.shared
            .budget
            .afford(2 * size_of_val(&self.alternatives[..]))?;
        self.alternatives.push((self.state, alternative));
        Ok(true)
    }

    /// Advances over the next byte if it is of `class`.
    #[inline]
    fn take(&mut self, class: &[u8]) -> Result<bool, Exit> {
        self.shared.work(class.len())?;
        let is_taken = self
            .text
            .get(self.state.at)
            .is_some_and(|&byte| is_in_class(class, byte));
        self.state.at += usize::from(is_taken);
        Ok(is_taken)
    }

    /// Takes the latest alternative. Returns whether there is one.
    fn backtrack(&mut self) -> Result<bool, Exit> {
        while let Some((state, alternative)) = self.alternatives.pop() {
            self.state = state;
            match &alternative {
                Alternative::Shorter(least) if state.at > *least => self.state.at -= 1,
                Alternative::Longer(class) if self.take(&self.pattern[class.clone()])? => {}
                _ => continue,
            }
            self.alternatives.push((self.state, alternative));
            return Ok(true);
        }
        Ok(false)
    }

    /// The class that begins at `item`: a byte, `%x` or `[set]`.
    fn class(&self, item: usize) -> Result<&'a [u8], Exit> {
        let rest = &self.pattern[item..];
        let mut len = match rest {
            [b'%'] => return Err("malformed pattern (ends with '%')".into()),
            [b'%', ..] => return Ok(&rest[..2]),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(&rest[..1]),
        };
        // The first member may be `]`.
        while let Some(&member) = rest.get(len) {
            len += 1 + usize::from(member == b'%');
            if rest.get(len) == Some(&b']') {
                self.shared.work(len)?;
                return Ok(&rest[..=len]);
            }
        }
        Err("malformed pattern (missing ']')".into())
    }

    fn open(&mut self, capture: Capture) -> Result<(), Exit> {
        if self.state.captures == CAPTURES_MAX {
            return Err("too many captures".into());
        }
        self.captures.truncate(self.state.captures);
        self.captures.push(capture);
        self.state.open |= u32::from(matches!(capture, Capture::Text(..))) << self.state.captures;
        self.state.captures += 1;
        Ok(())
    }

    fn close(&mut self) -> Result<(), Exit> {
        let innermost = self
            .state
            .open
            .checked_ilog2()
            .ok_or("invalid pattern capture")?;
        self.state.open ^= 1 << innermost;
        if let Capture::Text(_, end) = &mut self.captures[innermost as usize] {
            *end = self.state.at;
        }
        Ok(())
    }

    /// `%1` to `%9`: the length of that capture, if `rest` begins with it.
    fn back_reference(&self, rest: &[u8], digit: u8) -> Result<Option<usize>, Exit> {
        let index = usize::from(digit.wrapping_sub(b'1'));
        if index >= self.state.captures || self.state.open >> index & 1 == 1 {
            return Err("invalid capture index".into());
        }
        let Capture::Text(start, end) = self.captures[index] else {
            return Ok(None);
        };
        self.shared.work(end - start)?;
        Ok(rest
            .starts_with(&self.text[start..end])
            .then_some(end - start))
    }

    /// `%bxy`: the length up to the `close` that belongs to the `open` with which `rest` begins.
    fn balanced(&self, rest: &[u8], open: u8, close: u8) -> Result<Option<usize>, Exit> {
        let Some(inside) = rest.strip_prefix(&[open]) else {
            return Ok(None);
        };
        let mut depth = 1_isize;
        let end = inside.iter().position(|&byte| {
            depth += if byte == close {
                -1
            } else {
                isize::from(byte == open)
            };
            depth == 0
        });
        self.shared.work(end.unwrap_or(inside.len()))?;
        Ok(end.map(|end| end + 2))
    }
}

#[inline]
fn is_in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [only] => *only == byte || *only == b'.',
        [b'%', letter] => is_in_escape(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => false,
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_in, rest) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (is_in_escape(*letter, byte), rest),
            // A range has taken the first half of a `%%`. Lua then reads the closing bracket as escaped.
            [b'%'] => return byte == b']',
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_in {
            return true;
        }
        set = rest;
    }
}

fn is_in_escape(letter: u8, byte: u8) -> bool {
    let is_in = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_in != letter.is_ascii_uppercase()
}
