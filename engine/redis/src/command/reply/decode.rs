//! Deserialises replies that another node has encoded. The sender controls how deeply lists are nested, so the depth is
//! limited to prevent a stack overflow.

use std::fmt;

use serde::de::{DeserializeSeed, EnumAccess, Error, SeqAccess, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::Reply;

/// A script's reply may have 128 levels of nesting, and be part of a transaction's reply.
pub(super) const MAX_DEPTH: usize = 130;

/// RESP2 sends pairs as an array of twice their number, which must not overflow.
const MAX_PAGED_LEN: u64 = usize::MAX as u64 / 2;

/// Limits the capacity that is allocated for a list before its elements are read.
const MAX_PREALLOCATED_ELEMENTS: usize = 1024;

/// The variants of [`Reply`], in the same order.
#[derive(Deserialize)]
#[serde(variant_identifier)]
enum Kind {
    Simple,
    Error,
    Int,
    Bulk,
    Null,
    NullArray,
    Array,
    Map,
    Set,
    Verbatim,
    Double,
    Pairs,
    Keyed,
    Bool,
    BigNumber,
    Formatted,
    Paged,
}

const KINDS: &[&str] = &[
    "Simple",
    "Error",
    "Int",
    "Bulk",
    "Null",
    "NullArray",
    "Array",
    "Map",
    "Set",
    "Verbatim",
    "Double",
    "Pairs",
    "Keyed",
    "Bool",
    "BigNumber",
    "Formatted",
    "Paged",
];

impl<'de> Deserialize<'de> for Reply {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        ReplySeed { depth: 0 }.deserialize(deserializer)
    }
}

/// Deserialises one reply at a given nesting depth.
#[derive(Clone, Copy)]
struct ReplySeed {
    depth: usize,
}

impl ReplySeed {
    fn nested<E: Error>(self) -> Result<Self, E> {
        if self.depth == MAX_DEPTH {
            return Err(E::custom("reply is nested too deeply"));
        }
        Ok(Self {
            depth: self.depth + 1,
        })
    }
}

impl<'de> DeserializeSeed<'de> for ReplySeed {
    type Value = Reply;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Reply, D::Error> {
        deserializer.deserialize_enum("Reply", KINDS, self)
    }
}

impl<'de> Visitor<'de> for ReplySeed {
    type Value = Reply;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a reply")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Reply, A::Error> {
        let (kind, content) = data.variant::<Kind>()?;
        let items = |content: A::Variant| content.newtype_variant_seed(ListSeed(self.nested()?));
        let pairs =
            |content: A::Variant| content.newtype_variant_seed(ListSeed(PairSeed(self.nested()?)));
        Ok(match kind {
            Kind::Simple => Reply::Simple(content.newtype_variant()?),
            Kind::Error => Reply::Error(content.newtype_variant()?),
            Kind::Int => Reply::Int(content.newtype_variant()?),
            Kind::Bulk => Reply::Bulk(content.newtype_variant()?),
            Kind::Null => content.unit_variant().map(|()| Reply::Null)?,
            Kind::NullArray => content.unit_variant().map(|()| Reply::NullArray)?,
            Kind::Array => Reply::Array(items(content)?),
            Kind::Set => Reply::Set(items(content)?),
            Kind::Map => Reply::Map(pairs(content)?),
            Kind::Pairs => Reply::Pairs(pairs(content)?),
            Kind::Keyed => Reply::Keyed(pairs(content)?),
            Kind::Paged => match content.newtype_variant::<(_, u64, _)>()? {
                paged @ (_, ..=MAX_PAGED_LEN, _) => Reply::Paged(paged),
                _ => return Err(Error::custom("a paged reply is too long")),
            },
            Kind::Bool => Reply::Bool(content.newtype_variant()?),
            Kind::BigNumber => Reply::BigNumber(content.newtype_variant()?),
            Kind::Formatted => Reply::Formatted(content.newtype_variant()?),
            Kind::Double => Reply::Double(content.newtype_variant()?),
            Kind::Verbatim => Reply::Verbatim(content.newtype_variant()?),
        })
    }
}

/// Deserialises a key-value pair.
#[derive(Clone, Copy)]
struct PairSeed(ReplySeed);

impl<'de> DeserializeSeed<'de> for PairSeed {
    type Value = (Reply, Reply);

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_tuple(2, self)
    }
}

impl<'de> Visitor<'de> for PairSeed {
    type Value = (Reply, Reply);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a pair of replies")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let mut next = |index| {
            let found = elements.next_element_seed(self.0)?;
            found.ok_or_else(|| A::Error::invalid_length(index, &self))
        };
        Ok((next(0)?, next(1)?))
    }
}

/// Deserialises a list, using the same seed for every element.
struct ListSeed<S>(S);

impl<'de, S: DeserializeSeed<'de> + Copy> DeserializeSeed<'de> for ListSeed<S> {
    type Value = Vec<S::Value>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de, S: DeserializeSeed<'de> + Copy> Visitor<'de> for ListSeed<S> {
    type Value = Vec<S::Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of replies")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let declared_len = elements.size_hint().unwrap_or(0);
        let mut list = Vec::with_capacity(declared_len.min(MAX_PREALLOCATED_ELEMENTS));
        while let Some(element) = elements.next_element_seed(self.0)? {
            list.push(element);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(reply: &Reply) -> Result<Reply, postcard::Error> {
        postcard::from_bytes(&postcard::to_allocvec(reply).unwrap())
    }

    #[test]
    fn replies_round_trip() {
        let flat = vec![
            Reply::OK,
            Reply::SYNTAX,
            Reply::Int(-7),
            Reply::text("some"),
            Reply::Null,
            Reply::NullArray,
            Reply::Verbatim("text".to_owned()),
        ];
        let pairs = vec![(Reply::Int(1), Reply::Array(flat.clone()))];
        let set = Reply::Set(flat.clone());
        for reply in flat.into_iter().chain([Reply::Map(pairs), set]) {
            assert_eq!(round_trip(&reply).unwrap(), reply);
        }
    }

    #[test]
    fn nesting_depth_is_limited() {
        let mut reply = Reply::Null;
        for _ in 0..MAX_DEPTH {
            reply = Reply::Array(vec![reply]);
        }
        assert_eq!(round_trip(&reply).unwrap(), reply);
        assert!(round_trip(&Reply::Array(vec![reply.clone()])).is_err());
        assert!(round_trip(&Reply::Map(vec![(Reply::Null, reply)])).is_err());
    }

    #[test]
    fn deep_nesting_does_not_overflow_the_stack() {
        // Single-element arrays, nested a million levels deep.
        let bytes = [6, 1].repeat(1 << 20);
        assert!(postcard::from_bytes::<Reply>(&bytes).is_err());
        // Maps whose keys are maps, nested equally deeply.
        let bytes = [7, 1].repeat(1 << 20);
        assert!(postcard::from_bytes::<Reply>(&bytes).is_err());
    }

    #[test]
    fn a_huge_declared_length_is_not_preallocated() {
        // An array of 2^60 elements, none of which follows.
        let bytes = [6, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10];
        assert!(postcard::from_bytes::<Reply>(&bytes).is_err());
    }
}
