//! Entries as the ring uses them, and their encoding between nodes.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};

pub use trilith_store::db::{Content, Entry};

use super::ids::{Index, LogId, Term};
use super::membership::Configuration;
use super::packer::Packer;

/// What the ring knows of an [`Entry`] beyond what the store does.
pub trait EntryExt {
    /// Its identity.
    fn id(&self) -> LogId;

    /// Bytes that it takes, about.
    fn bytes(&self) -> usize;

    /// Whether it holds a client's command.
    fn is_command(&self) -> bool;

    /// The configuration that it holds, if any.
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
            Content::Empty | Content::Command(_) => None,
        }
    }
}

/// An entry as nodes send it: a configuration is not encoded twice.
#[derive(Serialize, Deserialize)]
struct Sent<P> {
    term: Term,
    index: Index,
    time_ms: u64,
    seed: u64,
    content: SentContent<P>,
}

#[derive(Serialize, Deserialize)]
enum SentContent<P> {
    Empty,
    Command(P),
    Configuration(Box<Configuration>),
}

struct Sending<'a>(&'a Entry);

impl Serialize for Sending<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let content = match &self.0.content {
            Content::Empty => SentContent::Empty,
            Content::Command(payload) => SentContent::Command(payload),
            Content::Configuration(encoded) => {
                let configuration = Configuration::decode(encoded).map_err(S::Error::custom)?;
                SentContent::Configuration(Box::new(configuration))
            }
        };
        let sent = Sent {
            term: self.0.term,
            index: self.0.index,
            time_ms: self.0.time_ms,
            seed: self.0.seed,
            content,
        };
        sent.serialize(serializer)
    }
}

impl Sent<&[u8]> {
    fn payload(&self) -> Option<&[u8]> {
        match self.content {
            SentContent::Command(payload) => Some(payload),
            SentContent::Empty | SentContent::Configuration(_) => None,
        }
    }

    fn to_entry(&self, packer: &mut Packer) -> Entry {
        Entry {
            term: self.term,
            index: self.index,
            time_ms: self.time_ms,
            seed: self.seed,
            content: match &self.content {
                SentContent::Empty => Content::Empty,
                SentContent::Command(payload) => Content::Command(packer.pack(payload)),
                SentContent::Configuration(configuration) => Content::from(&**configuration),
            },
        }
    }
}

/// For `#[serde(with)]` on a list of entries.
pub(super) fn serialize<S: Serializer>(
    entries: &[Arc<Entry>],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(entries.iter().map(|entry| Sending(entry)))
}

/// See [`serialize`].
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Arc<Entry>>, D::Error> {
    let all = Vec::<Sent<&[u8]>>::deserialize(deserializer)?;
    let sizes = || all.iter().filter_map(Sent::payload).map(<[u8]>::len);
    // In a log record an empty command stands for an empty entry.
    if sizes().any(|size| size == 0) {
        return Err(D::Error::custom("a command is never empty"));
    }
    let mut packer = Packer::new(sizes());
    let entries = all.iter().map(|sent| Arc::new(sent.to_entry(&mut packer)));
    Ok(entries.collect())
}
