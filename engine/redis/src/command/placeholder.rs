//! The placeholder for a [built](super::build) value among the commands for the AOF.
//!
//! The commands that create the value would be as large as the value. So the archive pins the state in which it was
//! linked, and replaces the placeholder while it writes.
//!
//! ```text
//! VALUE key descriptor      descriptor = range u16 · database u8 · type u8 · record
//! ```

use std::ops::Range;

use bytes::Bytes;
use trilith_store::record::ValueType;

use crate::archive::aof::encode;
use crate::collection::{Home, Stored, Type};

const NAME: &[u8] = b"VALUE";

/// See the module.
#[derive(PartialEq, Eq)]
pub(crate) struct Placeholder {
    pub key: Bytes,
    pub home: Home,
    pub of: Type,
    pub record: Stored,
}

impl Placeholder {
    pub fn encode(&self) -> Vec<u8> {
        let [low, high] = self.home.range.to_le_bytes();
        let head = [
            low,
            high,
            self.home.database,
            self.of.stored(self.record.is_large).number(),
        ];
        let mut out = Vec::new();
        encode::command(
            &mut out,
            &[NAME, &self.key, &[&head, &self.record.bytes[..]].concat()],
        );
        out
    }

    /// The placeholders among commands, with their positions.
    pub fn all_in(commands: &[u8]) -> impl Iterator<Item = (Range<usize>, Self)> {
        encode::commands_in(commands).filter_map(|(position, words)| {
            let [NAME, key, &[low, high, database, of, ref bytes @ ..]] = words[..] else {
                return None;
            };
            let (of, is_large) = Type::of(ValueType::new(of)?).ok()?;
            let home = Home {
                range: u16::from_le_bytes([low, high]),
                database,
            };
            let record = Stored {
                bytes: Bytes::copy_from_slice(bytes),
                is_large,
            };
            Some((
                position,
                Self {
                    key: Bytes::copy_from_slice(key),
                    home,
                    of,
                    record,
                },
            ))
        })
    }
}
