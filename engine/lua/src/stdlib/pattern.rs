//! Lua 5.1 pattern matching. Lua's own matcher cannot be interrupted, and its recursion is unbounded.
//!
//! This matcher keeps its backtracking stack on the heap, and charges its work to the limits.

use std::ops::Range;

use crate::interpreter::Shared;
use crate::stack::{Exit, before_nul};

pub(super) const MAX_CAPTURES: usize = 32;

/// Work units charged for each matcher step, in addition to the bytes that it examines.
const STEP_WORK: usize = 8;

#[derive(Clone, Copy)]
pub(super) enum Capture {
    /// A position capture, written `()`.
    Position(usize),
    Text(usize, usize),
}

/// The matcher's offsets in the text and the pattern, and the state of its captures.
#[derive(Clone, Copy, Default)]
struct State {
    text_offset: usize,
    pattern_offset: usize,
    capture_count: usize,
    /// Bitmask of the captures that are not yet closed.
    open_captures: u32,
}

/// A backtracking option, tried if the rest of the pattern fails to match.
enum Alternative {
    /// Shorten a greedy repetition by one byte, down to this text offset.
    Shorter(usize),
    /// Extend a lazy repetition by one byte of the character class at this range of the pattern.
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
    /// Creates a matcher. `may_anchor` is whether a leading `^` is an anchor; in `gmatch` it is not.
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

    /// Returns the first match that starts at or after `from`.
    pub(super) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>, Exit> {
        for start in from..=self.text.len() {
            if self.matches_at(start)? {
                return Ok(Some(start..self.state.text_offset));
            }
            if self.is_anchored {
                break;
            }
        }
        Ok(None)
    }

    /// The captures of the last match.
    pub(super) fn captures(&self) -> Result<&[Capture], Exit> {
        match self.state.open_captures {
            0 => Ok(&self.captures[..self.state.capture_count]),
            _ => Err("unfinished capture".into()),
        }
    }

    /// Frees the backtracking stack of a long pattern, which is not charged to the memory limit while other code runs.
    pub(super) fn shrink(&mut self) {
        self.alternatives.clear();
        self.alternatives.shrink_to(MAX_CAPTURES);
    }

    fn matches_at(&mut self, text_offset: usize) -> Result<bool, Exit> {
        self.state = State {
            text_offset,
            ..State::default()
        };
        self.alternatives.clear();
        while self.state.pattern_offset < self.pattern.len() {
            self.shared.charge_work(STEP_WORK)?;
            if !self.step()? && !self.backtrack()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Matches the next item of the pattern.
    fn step(&mut self) -> Result<bool, Exit> {
        let (start, item) = (self.state.text_offset, self.state.pattern_offset);
        let (before, rest) = self.text.split_at(start);
        let (item_len, matched) = match self.pattern[item..] {
            [b'(', b')', ..] => (2, self.open_capture(Capture::Position(start))?),
            [b'(', ..] => (1, self.open_capture(Capture::Text(start, start))?),
            [b')', ..] => (1, self.close_capture()?),
            [b'$'] => (1, rest.is_empty().then_some(0)),
            [b'%', b'b', open, close, ..] => (4, self.match_balanced(rest, open, close)?),
            [b'%', b'b', ..] => return Err("unbalanced pattern".into()),
            [b'%', b'f', b'[', ..] => {
                let set = self.parse_class(item + 2)?;
                let contains = |byte: Option<&u8>| is_in_class(set, byte.copied().unwrap_or(0));
                let is_frontier = !contains(before.last()) && contains(rest.first());
                (2 + set.len(), is_frontier.then_some(0))
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern".into()),
            [b'%', digit @ b'0'..=b'9', ..] => (2, self.match_back_reference(rest, digit)?),
            _ => return self.match_repetition(),
        };
        self.state.pattern_offset += item_len;
        self.state.text_offset += matched.unwrap_or(0);
        Ok(matched.is_some())
    }

    /// Matches a character class and its optional quantifier.
    fn match_repetition(&mut self) -> Result<bool, Exit> {
        let (start, item) = (self.state.text_offset, self.state.pattern_offset);
        let class = self.parse_class(item)?;
        let next = self.pattern.get(item + class.len());
        let quantifier = next.filter(|byte| b"?*+-".contains(byte));
        let (min, max) = match quantifier {
            None => (1, 1),
            Some(b'?') => (0, 1),
            Some(b'*') => (0, usize::MAX),
            Some(b'+') => (1, usize::MAX),
            Some(_) => (0, 0),
        };
        self.state.pattern_offset += class.len() + usize::from(quantifier.is_some());
        while self.state.text_offset - start < max && self.consume(class)? {}
        let alternative = match max {
            0 => Alternative::Longer(item..item + class.len()),
            _ if self.state.text_offset > start + min => Alternative::Shorter(start + min),
            _ => return Ok(self.state.text_offset == start + min),
        };
        // The vector doubles when it is full.
        let peak_bytes = 2 * size_of_val(&self.alternatives[..]);
        self.shared.budget.check_memory(peak_bytes)?;
        self.alternatives.push((self.state, alternative));
        Ok(true)
    }

    /// Consumes the next byte if it is in `class`.
    #[inline]
    fn consume(&mut self, class: &[u8]) -> Result<bool, Exit> {
        self.shared.charge_work(class.len())?;
        let next = self.text.get(self.state.text_offset);
        let is_match = next.is_some_and(|&byte| is_in_class(class, byte));
        self.state.text_offset += usize::from(is_match);
        Ok(is_match)
    }

    /// Resumes from the most recent alternative. Returns `false` if none is left.
    fn backtrack(&mut self) -> Result<bool, Exit> {
        while let Some((state, alternative)) = self.alternatives.pop() {
            self.state = state;
            match &alternative {
                Alternative::Shorter(min) if state.text_offset > *min => {
                    self.state.text_offset -= 1
                }
                Alternative::Longer(class) if self.consume(&self.pattern[class.clone()])? => {}
                _ => continue,
            }
            self.alternatives.push((self.state, alternative));
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns the character class that starts at pattern offset `at`: a byte, `%x` or `[set]`.
    fn parse_class(&self, at: usize) -> Result<&'a [u8], Exit> {
        let rest = &self.pattern[at..];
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
                self.shared.charge_work(len)?;
                return Ok(&rest[..=len]);
            }
        }
        Err("malformed pattern (missing ']')".into())
    }

    /// Opens a capture. Like closing one, this matches a length of 0.
    fn open_capture(&mut self, capture: Capture) -> Result<Option<usize>, Exit> {
        if self.state.capture_count == MAX_CAPTURES {
            return Err("too many captures".into());
        }
        self.captures.truncate(self.state.capture_count);
        self.captures.push(capture);
        let is_open = matches!(capture, Capture::Text(..));
        self.state.open_captures |= u32::from(is_open) << self.state.capture_count;
        self.state.capture_count += 1;
        Ok(Some(0))
    }

    fn close_capture(&mut self) -> Result<Option<usize>, Exit> {
        let open = self.state.open_captures;
        let innermost = open.checked_ilog2().ok_or("invalid pattern capture")?;
        self.state.open_captures ^= 1 << innermost;
        if let Capture::Text(_, end) = &mut self.captures[innermost as usize] {
            *end = self.state.text_offset;
        }
        Ok(Some(0))
    }

    /// Matches a back-reference (`%1` to `%9`). Returns the capture's length if `rest` starts with it.
    fn match_back_reference(&self, rest: &[u8], digit: u8) -> Result<Option<usize>, Exit> {
        let index = usize::from(digit.wrapping_sub(b'1'));
        if index >= self.state.capture_count || self.state.open_captures >> index & 1 == 1 {
            return Err("invalid capture index".into());
        }
        let Capture::Text(start, end) = self.captures[index] else {
            return Ok(None);
        };
        let captured = &self.text[start..end];
        self.shared.charge_work(captured.len())?;
        Ok(rest.starts_with(captured).then_some(captured.len()))
    }

    /// Matches `%bxy`. Returns the length of the balanced `open` ... `close` span at the start of `rest`.
    fn match_balanced(&self, rest: &[u8], open: u8, close: u8) -> Result<Option<usize>, Exit> {
        let Some(inside) = rest.strip_prefix(&[open]) else {
            return Ok(None);
        };
        let mut depth = 1_isize;
        let end = inside.iter().position(|&byte| {
            depth += match byte == close {
                true => -1,
                false => isize::from(byte == open),
            };
            depth == 0
        });
        self.shared.charge_work(end.unwrap_or(inside.len()))?;
        Ok(end.map(|end| end + 2))
    }
}

#[inline]
fn is_in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [only] => *only == byte || *only == b'.',
        [b'%', letter] => is_in_escape_class(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => false,
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_match, rest) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (is_in_escape_class(*letter, byte), rest),
            // A character range ended at the first `%` of a `%%`, so Lua reads the closing bracket as escaped.
            [b'%'] => return byte == b']',
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_match {
            return true;
        }
        set = rest;
    }
}

fn is_in_escape_class(letter: u8, byte: u8) -> bool {
    let is_match = match letter.to_ascii_lowercase() {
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
    is_match != letter.is_ascii_uppercase()
}
