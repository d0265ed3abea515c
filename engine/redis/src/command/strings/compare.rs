//! Writes that are conditional on a string's value or digest: SET with IFEQ and its variants, DELEX and DELIFEQ.

use bytes::Bytes;

use super::digest::{DIGEST_BYTES, digest_of};
use crate::collection::{ByteString, Chunks};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::{Condition, Reply, Set, State, Stop, Type, strings};

/// The arguments of a SET that compares the old value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetIf {
    /// The SET to run if the comparison holds.
    pub set: Set,
    pub(crate) comparison: Comparison,
    /// The value or digest to compare with.
    pub(crate) operand: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Comparison {
    pub(crate) fn from_name(arg: &[u8]) -> Option<Self> {
        use Comparison::{DigestEqual, DigestNotEqual, Equal, NotEqual};
        [Equal, NotEqual, DigestEqual, DigestNotEqual]
            .into_iter()
            .find(|comparison| is_keyword(arg, comparison.name()))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Equal => "IFEQ",
            Self::NotEqual => "IFNE",
            Self::DigestEqual => "IFDEQ",
            Self::DigestNotEqual => "IFDNE",
        }
    }

    /// Evaluates the comparison. A missing key does not equal any operand, including the empty string.
    fn evaluate(self, key: &[u8], operand: &[u8], state: &mut State<'_>) -> Result<bool, Stop> {
        let string = state.open_string(key)?;
        let is_equal = match self {
            _ if !string.exists() => false,
            Self::Equal | Self::NotEqual => has_value(&string, state, operand)?,
            _ if operand.len() != DIGEST_BYTES => {
                return Err(Reply::error("ERR must be exactly 16 hexadecimal characters").into());
            }
            _ => is_keyword(operand, &digest_of(&string, state)?),
        };
        Ok(is_equal == matches!(self, Self::Equal | Self::DigestEqual))
    }
}

fn has_value(string: &ByteString, chunks: &dyn Chunks, value: &[u8]) -> Result<bool, Stop> {
    let mismatch = |offset: usize, part: &[u8]| (!value[offset..].starts_with(part)).then_some(());
    Ok(string.size() == value.len() && string.search(chunks, 0..value.len(), mismatch)?.is_none())
}

pub(crate) fn set_if(command: &SetIf, state: &mut State<'_>) -> Result<Reply, Stop> {
    let (set, comparison) = (&command.set, command.comparison);
    // Redis checks NX before the key's type.
    let fails_nx = set.condition == Condition::Absent && state.meta(&set.key)?.is_some();
    if !fails_nx && comparison.evaluate(&set.key, &command.operand, state)? {
        strings::set(set, state)
    } else if set.get {
        strings::get(&set.key, state)
    } else {
        Ok(Reply::Null)
    }
}

/// Parses the key and the optional comparison name and operand. Redis checks the key before it validates that name.
pub(crate) fn parse_delex<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a [Bytes]), Reply> {
    match args.len() {
        1 | 3 => Ok((args.take_ref(), args.rest_ref())),
        _ => Err(Reply::wrong_arity(args.command())),
    }
}

pub(crate) fn delex(
    (key, condition): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    const NOT_A_STRING: Reply =
        Reply::error("ERR Key should be of string type if conditions are specified");
    const INVALID_CONDITION: Reply =
        Reply::error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    let should_delete = match (state.meta(key)?, condition) {
        (Some(meta), [_, _]) if meta.kind != Type::String => return Ok(NOT_A_STRING),
        (Some(_), [name, operand]) => Comparison::from_name(name)
            .ok_or(INVALID_CONDITION)?
            .evaluate(key, operand, state)?,
        (meta, _) => meta.is_some(),
    };
    delete_if(should_delete, key, state)
}

pub(crate) fn delifeq(
    (key, value): (&Bytes, &Bytes),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    delete_if(Comparison::Equal.evaluate(key, value, state)?, key, state)
}

fn delete_if(should_delete: bool, key: &[u8], state: &mut State<'_>) -> Result<Reply, Stop> {
    if should_delete {
        state.delete(key)?;
    }
    Ok(Reply::Int(should_delete.into()))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn long_values_are_compared_to_their_end() {
        let mut store = Store::at(1);
        let long = "x".repeat(300_000);
        store.run(&format!("SET k {long}a"));
        assert_eq!(store.run(&format!("DELIFEQ k {long}b")), ":0");
        assert_eq!(store.run(&format!("DELEX k IFEQ {long}")), ":0");
        assert_eq!(store.run(&format!("SET k v IFEQ {long}a")), "+OK");
    }

    #[test]
    fn a_malformed_digest_is_the_only_reply_to_set_with_get() {
        let mut store = Store::at(1);
        store.run("SET k v");
        assert!(store.run("SET k w IFDNE f7 GET").contains("16 hexadecimal"));
        assert_eq!(store.run("SET k w IFDEQ F7042BE43FB80714 GET"), "$v");
        assert_eq!(store.run("GET k"), "$w");
    }
}
