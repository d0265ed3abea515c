//! A placeholder for a [built](super::build) value among the AOF's commands.
//!
//! The commands that create the value would be as large as the value itself. The archive therefore pins the state in which
//! the value was linked, and expands the placeholder while it writes.
//!
//! ```text
//! VALUE key descriptor      descriptor = range u16 · database u8 · type u8 · record
//! ```

use std::ops::Range;

use bytes::Bytes;
use trilith_store::record::ValueType;

use crate::archive::aof::encode;
use crate::collection::{Namespace, StoredValue, Type};

const COMMAND_NAME: &[u8] = b"VALUE";

/// A reference to a built value's record, which the archive expands into commands.
#[derive(PartialEq, Eq)]
pub(crate) struct Placeholder {
    pub key: Bytes,
    pub namespace: Namespace,
    pub kind: Type,
    pub record: StoredValue,
}

impl Placeholder {
    pub fn encode(&self) -> Vec<u8> {
        let [low, high] = self.namespace.range.to_le_bytes();
        let kind = self.kind.encode(self.record.is_large).number();
        let header = [low, high, self.namespace.database, kind];
        let descriptor = [&header, &self.record.bytes[..]].concat();
        let mut out = Vec::new();
        encode::command(&mut out, &[COMMAND_NAME, &self.key, &descriptor]);
        out
    }

    /// Finds the placeholders in encoded commands, and returns them with their byte ranges.
    pub fn find_all(commands: &[u8]) -> impl Iterator<Item = (Range<usize>, Self)> {
        encode::commands_in(commands).filter_map(|(position, args)| {
            let [COMMAND_NAME, key, descriptor] = args[..] else {
                return None;
            };
            let (&[low, high, database, kind], bytes) = descriptor.split_first_chunk()?;
            let (kind, is_large) = Type::decode(ValueType::new(kind)?).ok()?;
            let namespace = Namespace {
                range: u16::from_le_bytes([low, high]),
                database,
            };
            let record = StoredValue {
                bytes: Bytes::copy_from_slice(bytes),
                is_large,
            };
            let placeholder = Self {
                key: Bytes::copy_from_slice(key),
                namespace,
                kind,
                record,
            };
            Some((position, placeholder))
        })
    }
}
