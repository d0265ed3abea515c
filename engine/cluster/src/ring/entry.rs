//! Log entry helpers, and the wire encoding of entries.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};

pub use trilith_store::db::{Content, Entry};

use super::ids::{Index, LogId, Term};
use super::membership::Configuration;
use super::packer::Packer;

/// Replication-specific methods of the store's [`Entry`].
pub trait EntryExt {
    /// Returns the entry's term and index.
    fn id(&self) -> LogId;

    /// Returns the entry's approximate size in bytes.
    fn bytes(&self) -> usize;

    /// Whether the entry contains a client's command.
    fn is_command(&self) -> bool;

    /// Decodes the entry's configuration, if it contains one.
    fn configuration(&self) -> Option<Configuration>;
}

impl EntryExt for Entry {
    #[inline]
    fn id(&self) -> LogId {
        LogId {
            term: self.term,
            index: self.index,
        }
    }

    #[inline]
    fn bytes(&self) -> usize {
        self.payload().len() + 64
    }

    #[inline]
    fn is_command(&self) -> bool {
        matches!(self.content, Content::Command(_))
    }

    fn configuration(&self) -> Option<Configuration> {
        match &self.content {
            Content::Configuration(encoded) => Configuration::decode(encoded).ok(),
            Content::NoOp | Content::Command(_) => None,
        }
    }
}

/// The wire format of an entry. A configuration is embedded directly, so that it is not encoded twice.
#[derive(Serialize, Deserialize)]
struct WireEntry<P> {
    term: Term,
    index: Index,
    time_ms: u64,
    seed: u64,
    content: WireContent<P>,
}

#[derive(Serialize, Deserialize)]
enum WireContent<P> {
    Empty,
    Command(P),
    Configuration(Box<Configuration>),
}

struct EntrySerializer<'a>(&'a Entry);

impl Serialize for EntrySerializer<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let content = match &self.0.content {
            Content::NoOp => WireContent::Empty,
            Content::Command(payload) => WireContent::Command(payload),
            Content::Configuration(encoded) => {
                let configuration = Configuration::decode(encoded).map_err(S::Error::custom)?;
                WireContent::Configuration(Box::new(configuration))
            }
        };
        let wire_entry = WireEntry {
            term: self.0.term,
            index: self.0.index,
            time_ms: self.0.time_ms,
            seed: self.0.seed,
            content,
        };
        wire_entry.serialize(serializer)
    }
}

impl WireEntry<&[u8]> {
    fn payload(&self) -> Option<&[u8]> {
        match self.content {
            WireContent::Command(payload) => Some(payload),
            WireContent::Empty | WireContent::Configuration(_) => None,
        }
    }

    fn to_entry(&self, packer: &mut Packer) -> Entry {
        Entry {
            term: self.term,
            index: self.index,
            time_ms: self.time_ms,
            seed: self.seed,
            content: match &self.content {
                WireContent::Empty => Content::NoOp,
                WireContent::Command(payload) => Content::Command(packer.pack(payload)),
                WireContent::Configuration(configuration) => Content::from(&**configuration),
            },
        }
    }
}

/// Serialises a list of entries, for `#[serde(with)]`.
pub(super) fn serialize<S: Serializer>(
    entries: &[Arc<Entry>],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(entries.iter().map(|entry| EntrySerializer(entry)))
}

/// Deserialises a list of entries that [`serialize`] wrote.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Arc<Entry>>, D::Error> {
    let wire = Vec::<WireEntry<&[u8]>>::deserialize(deserializer)?;
    let sizes = || wire.iter().filter_map(WireEntry::payload).map(<[u8]>::len);
    // Reject empty commands: in a WAL record, an empty command denotes a no-op entry.
    if sizes().any(|size| size == 0) {
        return Err(D::Error::custom("a command is never empty"));
    }
    let mut packer = Packer::new(sizes());
    let unpack = |entry: &WireEntry<_>| Arc::new(entry.to_entry(&mut packer));
    Ok(wire.iter().map(unpack).collect())
}
