//! The storage layout of a key's value, for EXPLAIN.

use bytes::Bytes;

use trilith_redis::collection::{Collection, Hash, List, Set, SortedSet, Stream, Type};
use trilith_redis::command::{State, Stop};
use trilith_store::abort::Abort;

/// The size and representation of a collection.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) value_type: Type,
    pub(super) elements: u64,
    /// The approximate total size of the collection's record and chunks.
    pub(super) bytes: u64,
    is_large: bool,
}

impl Layout {
    /// Returns `None` unless the key holds a collection. Reads no chunks.
    pub(super) fn read(key: &Bytes, state: &mut State<'_>) -> Result<Option<Self>, Abort> {
        let result = match state.meta(key)?.map(|meta| meta.kind) {
            None | Some(Type::String) => return Ok(None),
            Some(Type::List) => Self::read_as::<List>(key, state),
            Some(Type::Set) => Self::read_as::<Set>(key, state),
            Some(Type::SortedSet) => Self::read_as::<SortedSet>(key, state),
            Some(Type::Hash) => Self::read_as::<Hash>(key, state),
            Some(Type::Stream) => Self::read_as::<Stream>(key, state),
        };
        match result {
            Err(Stop::Abort(abort)) => Err(abort),
            result => Ok(result.ok()),
        }
    }

    fn read_as<C: Collection>(key: &Bytes, state: &mut State<'_>) -> Result<Self, Stop> {
        let collection = state.open::<C>(key)?;
        Ok(Self {
            value_type: C::TYPE,
            elements: collection.len(),
            bytes: collection.bytes(),
            is_large: state.get(key)?.is_some_and(|value| value.is_large),
        })
    }

    pub(super) fn name(self) -> &'static str {
        if self.is_large { "large" } else { "packed" }
    }

    pub(super) fn describe(self) -> String {
        let (bytes, elements) = (self.bytes, self.elements);
        let form = match self.is_large {
            true => format!("this record is the header; about {bytes} bytes in total"),
            false => "stored in a single record".to_owned(),
        };
        let (name, type_name) = (self.name(), self.value_type.name());
        format!("{name} {type_name} of length {elements}: {form}")
    }
}
