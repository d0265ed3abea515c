//! The arguments of one command, which its parser takes from the left.

use bytes::Bytes;

use super::Reply;
use super::number::parse_integer;

/// The words after a command's name. The table has checked their number against the arity, so the
/// arguments that the arity requires are there.
///
/// A parser either takes words ([`take`](Self::take), [`next`](Self::next), [`rest`](Self::rest)) or borrows them
/// ([`word`](Self::word), [`next_word`](Self::next_word), [`words`](Self::words)). That of a [`Call`](super::Call)
/// should borrow: the call keeps its words, so taking one costs a reference count.
#[derive(Debug)]
pub struct Args<'a> {
    name: &'static str,
    left: Words<'a>,
}

#[derive(Debug)]
enum Words<'a> {
    Exclusive(&'a mut [Bytes]),
    Shared(&'a [Bytes]),
}

/// For commands whose only argument is a key.
pub(super) fn key(args: &mut Args<'_>) -> Result<Bytes, Reply> {
    Ok(args.take())
}

/// For commands whose arguments are a key and a value.
pub(super) fn key_and_value<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a Bytes), Reply> {
    Ok((args.word(), args.word()))
}

/// Whether a word is this keyword, in any case.
pub(super) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

impl<'a> Args<'a> {
    /// Arguments that are moved out of `words` when they are taken.
    pub(super) fn new(name: &'static str, words: &'a mut [Bytes]) -> Self {
        Self {
            name,
            left: Words::Exclusive(words),
        }
    }

    /// Arguments that stay in `words`.
    pub(super) fn shared(name: &'static str, words: &'a [Bytes]) -> Self {
        Self {
            name,
            left: Words::Shared(words),
        }
    }

    /// The command's name, for error texts.
    pub(super) fn command(&self) -> &'static str {
        self.name
    }

    /// The number of words left.
    pub(super) fn len(&self) -> usize {
        match &self.left {
            Words::Exclusive(words) => words.len(),
            Words::Shared(words) => words.len(),
        }
    }

    /// Takes the next word, if one is left.
    #[inline]
    pub(super) fn next(&mut self) -> Option<Bytes> {
        match &mut self.left {
            Words::Exclusive(words) => words.split_off_first_mut().map(std::mem::take),
            Words::Shared(words) => words.split_off_first().cloned(),
        }
    }

    /// Takes the next word, which the arity guarantees.
    #[inline]
    pub(super) fn take(&mut self) -> Bytes {
        self.next().unwrap_or_default()
    }

    /// Takes all words that are left.
    pub(super) fn rest(&mut self) -> Vec<Bytes> {
        (0..self.len()).map(|_| self.take()).collect()
    }

    /// Borrows the next `count` words, if so many are left.
    #[inline]
    pub(super) fn next_words(&mut self, count: usize) -> Option<&'a [Bytes]> {
        match &mut self.left {
            Words::Exclusive(words) => words.split_off_mut(..count).map(|words| &*words),
            Words::Shared(words) => words.split_off(..count),
        }
    }

    /// Borrows the next word, if one is left.
    #[inline]
    pub(super) fn next_word(&mut self) -> Option<&'a Bytes> {
        self.next_words(1)?.first()
    }

    /// Borrows the next word, which the arity guarantees.
    #[inline]
    pub(super) fn word(&mut self) -> &'a Bytes {
        static EMPTY: Bytes = Bytes::new();
        self.next_word().unwrap_or(&EMPTY)
    }

    /// Borrows all words that are left.
    pub(super) fn words(&mut self) -> &'a [Bytes] {
        self.next_words(self.len()).unwrap_or_default()
    }

    /// The next word as a number.
    pub(super) fn integer(&mut self) -> Result<i64, Reply> {
        parse_integer(self.word()).ok_or(Reply::NOT_AN_INTEGER)
    }

    /// The next word as a number of at least `min`. `error` is the reply to anything else.
    pub(super) fn at_least(&mut self, min: u64, error: &'static str) -> Result<u64, Reply> {
        let number = parse_integer(self.word()).and_then(|number| u64::try_from(number).ok());
        number
            .filter(|&number| number >= min)
            .ok_or(Reply::error(error))
    }

    /// The number that an option needs after it.
    pub(super) fn option_integer(&mut self) -> Result<i64, Reply> {
        let word = self.next_word().ok_or(Reply::SYNTAX)?;
        parse_integer(word).ok_or(Reply::NOT_AN_INTEGER)
    }

    /// Fails if any word is left.
    pub(super) fn end(&self) -> Result<(), Reply> {
        if self.len() == 0 {
            Ok(())
        } else {
            Err(Reply::SYNTAX)
        }
    }
}
