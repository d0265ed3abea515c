//! Estimates, for each candidate local, the length of the matches that gzip would find between an access and earlier code.

use std::collections::HashMap;
use std::ops::Range;

use wasm_encoder::Encode;

use crate::Result;
use crate::functions::{Code, instruction, local_of};

const WINDOW_BYTES: usize = 32_000;
/// The number of earlier accesses that are compared, for each context.
const MAX_CANDIDATES: usize = 64;
/// The number of operators that are compared in each direction.
const MAX_MATCH_OPERATORS: usize = 8;

/// The operators of all functions processed so far. The last function is the one being allocated.
#[derive(Default)]
pub struct History {
    tokens: Vec<Token>,
    /// The position of the last function's first operator.
    start: usize,
    encoding_ids: HashMap<Vec<u8>, usize>,
    /// The positions of the accesses that have each context, ascending.
    by_context: HashMap<Context, Vec<usize>>,
}

/// An operator, reduced to what match estimation needs.
struct Token {
    /// Identifies the operator's encoding, ignoring any local index.
    encoding_id: usize,
    bytes: Range<usize>,
    local: Local,
}

/// The local that an operator accesses.
#[derive(Clone, Copy)]
enum Local {
    /// The operator accesses no local, or its local is not allocated yet.
    Unknown,
    /// The local is currently being allocated.
    Allocating,
    Assigned(u32),
}

/// The encoding ids of a local access and of the two operators before or after it.
#[derive(PartialEq, Eq, Hash)]
enum Context {
    Before([Option<usize>; 3]),
    After([Option<usize>; 3]),
}

impl History {
    /// Appends a function, with none of its locals assigned.
    pub fn push(&mut self, code: &Code<'_>) -> Result<()> {
        self.start = self.tokens.len();
        let mut accesses = Vec::new();
        for mut operator in code.operators.iter().cloned() {
            if let Some(local) = local_of(&mut operator) {
                *local = 0;
                accesses.push(self.tokens.len());
            }
            let mut encoded = Vec::new();
            instruction(&operator)?.encode(&mut encoded);
            let offset = self.tokens.last().map_or(0, |last| last.bytes.end);
            let (bytes, new_shape) = (offset..offset + encoded.len(), self.encoding_ids.len());
            let encoding_id = *self.encoding_ids.entry(encoded).or_insert(new_shape);
            self.tokens.push(Token {
                encoding_id,
                bytes,
                local: Local::Unknown,
            });
        }
        for at in accesses {
            for context in self.contexts(at) {
                self.by_context.entry(context).or_default().push(at);
            }
        }
        Ok(())
    }

    /// Assigns `local` to these accesses of the last function.
    pub fn assign(&mut self, accesses: &[usize], local: u32) {
        self.mark(accesses, Local::Assigned(local));
    }

    fn mark(&mut self, accesses: &[usize], local: Local) {
        for at in accesses {
            self.tokens[self.start + at].local = local;
        }
    }

    /// Scores each local in `0..locals` for these accesses of the last function. The score grows with the length of the
    /// longest match around each access.
    pub fn scores(&mut self, accesses: &[usize], locals: usize) -> Vec<usize> {
        self.mark(accesses, Local::Allocating);
        let mut scores = vec![0; locals];
        for at in accesses.iter().map(|at| self.start + at) {
            let mut longest = vec![0; locals];
            for (other, local) in self.candidates(at) {
                if let Some(longest) = longest.get_mut(local as usize) {
                    *longest = self.match_bytes(at, other, local).max(*longest);
                }
            }
            for (score, bytes) in scores.iter_mut().zip(longest) {
                // One long match saves more than two of half its length.
                *score += bytes.pow(3).isqrt();
            }
        }
        scores
    }

    fn contexts(&self, at: usize) -> [Context; 2] {
        let encoding_id = |distance| {
            Some(
                self.tokens
                    .get(at.checked_add_signed(distance)?)?
                    .encoding_id,
            )
        };
        [
            Context::Before([-2, -1, 0].map(encoding_id)),
            Context::After([0, 1, 2].map(encoding_id)),
        ]
    }

    /// The positions and locals of the latest accesses in the window that share a context with the one at `at`.
    fn candidates(&self, at: usize) -> impl Iterator<Item = (usize, u32)> {
        let window_start = self.tokens[at].bytes.start.saturating_sub(WINDOW_BYTES);
        self.contexts(at).into_iter().flat_map(move |context| {
            let latest_first = self.by_context[&context].iter().rev();
            latest_first
                .take_while(move |&&other| self.tokens[other].bytes.start >= window_start)
                .filter_map(|&other| match self.tokens[other].local {
                    Local::Assigned(local) => Some((other, local)),
                    _ => None,
                })
                .take(MAX_CANDIDATES)
        })
    }

    /// The length of the common code around two accesses, if `local` is chosen. An unknown local matches any other.
    fn match_bytes(&self, at: usize, other: usize, local: u32) -> usize {
        let index = |token: &Token| match token.local {
            Local::Unknown => None,
            Local::Allocating => Some(local),
            Local::Assigned(index) => Some(index),
        };
        let common = |(a, b): (&Token, &Token)| {
            let same_local = index(a).zip(index(b)).is_none_or(|(a, b)| a == b);
            (a.encoding_id == b.encoding_id && same_local).then(|| a.bytes.len())
        };
        let before = |at: usize| self.tokens[..at].iter().rev().take(MAX_MATCH_OPERATORS);
        let after = |at: usize| self.tokens[at..].iter().take(MAX_MATCH_OPERATORS);
        let before = before(at).zip(before(other)).map_while(common);
        before
            .chain(after(at).zip(after(other)).map_while(common))
            .sum()
    }
}
