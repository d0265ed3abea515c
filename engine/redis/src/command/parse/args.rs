//! A cursor over a command's arguments, for its parser.

use bytes::Bytes;

use crate::command::{Reply, parse_integer};

/// The unparsed arguments of a command, after its name. The command table has checked their number against the arity, so
/// the required arguments are present.
///
/// A parser either takes arguments ([`take`](Self::take), [`next`](Self::next), [`rest`](Self::rest)) or borrows them
/// ([`take_ref`](Self::take_ref), [`next_ref`](Self::next_ref), [`rest_ref`](Self::rest_ref)). The parser of a
/// [`Call`](crate::command::Call) should borrow: the call keeps its arguments, so taking one costs a reference count
/// increment.
#[derive(Debug)]
pub struct Args<'a> {
    name: &'static str,
    remaining: ArgSlice<'a>,
}

#[derive(Debug)]
enum ArgSlice<'a> {
    Exclusive(&'a mut [Bytes]),
    Shared(&'a [Bytes]),
}

/// The parser for commands whose only argument is a key.
pub(crate) fn key(args: &mut Args<'_>) -> Result<Bytes, Reply> {
    Ok(args.take())
}

/// The parser for commands whose arguments are a key and a value.
pub(crate) fn key_and_value<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a Bytes), Reply> {
    Ok((args.take_ref(), args.take_ref()))
}

/// Whether an argument equals `keyword`, ignoring case.
pub(crate) fn is_keyword(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

impl<'a> Args<'a> {
    /// Creates a cursor that moves arguments out of `args` when they are taken.
    pub(crate) fn new(name: &'static str, args: &'a mut [Bytes]) -> Self {
        Self {
            name,
            remaining: ArgSlice::Exclusive(args),
        }
    }

    /// Creates a cursor that clones arguments when they are taken.
    pub(crate) fn shared(name: &'static str, args: &'a [Bytes]) -> Self {
        Self {
            name,
            remaining: ArgSlice::Shared(args),
        }
    }

    /// The command's name, for error messages.
    pub(crate) fn command(&self) -> &'static str {
        self.name
    }

    /// The number of remaining arguments.
    pub(crate) fn len(&self) -> usize {
        match &self.remaining {
            ArgSlice::Exclusive(args) => args.len(),
            ArgSlice::Shared(args) => args.len(),
        }
    }

    /// Takes the next argument, if any.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<Bytes> {
        match &mut self.remaining {
            ArgSlice::Exclusive(args) => args.split_off_first_mut().map(std::mem::take),
            ArgSlice::Shared(args) => args.split_off_first().cloned(),
        }
    }

    /// Takes the next argument, whose presence the arity guarantees.
    #[inline]
    pub(crate) fn take(&mut self) -> Bytes {
        self.next().unwrap_or_default()
    }

    /// Takes all remaining arguments.
    pub(crate) fn rest(&mut self) -> Vec<Bytes> {
        (0..self.len()).map(|_| self.take()).collect()
    }

    /// Borrows the next `count` arguments, or returns `None` if fewer remain.
    #[inline]
    pub(crate) fn next_refs(&mut self, count: usize) -> Option<&'a [Bytes]> {
        match &mut self.remaining {
            ArgSlice::Exclusive(args) => args.split_off_mut(..count).map(|args| &*args),
            ArgSlice::Shared(args) => args.split_off(..count),
        }
    }

    /// Borrows the next argument, if any.
    #[inline]
    pub(crate) fn next_ref(&mut self) -> Option<&'a Bytes> {
        self.next_refs(1)?.first()
    }

    /// Borrows the next argument, whose presence the arity guarantees.
    #[inline]
    pub(crate) fn take_ref(&mut self) -> &'a Bytes {
        static EMPTY: Bytes = Bytes::new();
        self.next_ref().unwrap_or(&EMPTY)
    }

    /// Borrows all remaining arguments.
    pub(crate) fn rest_ref(&mut self) -> &'a [Bytes] {
        self.next_refs(self.len()).unwrap_or_default()
    }

    /// Parses the next argument as an integer.
    pub(crate) fn integer(&mut self) -> Result<i64, Reply> {
        parse_integer(self.take_ref()).ok_or(Reply::NOT_AN_INTEGER)
    }

    /// Parses the next argument as an integer of at least `min`. Otherwise fails with the reply `error`.
    pub(crate) fn integer_at_least(&mut self, min: u64, error: &'static str) -> Result<u64, Reply> {
        let number = parse_integer(self.take_ref()).and_then(|number| u64::try_from(number).ok());
        number
            .filter(|&number| number >= min)
            .ok_or(Reply::error(error))
    }

    /// Parses the integer value of an option. A missing value is a syntax error.
    pub(crate) fn option_integer(&mut self) -> Result<i64, Reply> {
        let arg = self.next_ref().ok_or(Reply::SYNTAX)?;
        parse_integer(arg).ok_or(Reply::NOT_AN_INTEGER)
    }

    /// Fails with a syntax error if any argument remains.
    pub(crate) fn end(&self) -> Result<(), Reply> {
        match self.len() {
            0 => Ok(()),
            _ => Err(Reply::SYNTAX),
        }
    }
}
