//! Entries as the ring uses them, and their encoding between nodes.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};

pub use trilith_store::db::{Content, Entry};

use super::ids::{Index, LogId, Term};
use super::membership::Configuration;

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
    Configuration(Configuration),
}

struct Sending<'a>(&'a Entry);

impl Serialize for Sending<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let content = match &self.0.content {
            Content::Empty => SentContent::Empty,
            Content::Command(payload) => SentContent::Command(payload),
            Content::Configuration(encoded) => {
                let configuration = Configuration::decode(encoded).map_err(S::Error::custom)?;
                SentContent::Configuration(configuration)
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

struct Received(Entry);

impl<'de> Deserialize<'de> for Received {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let sent = Sent::<Bytes>::deserialize(deserializer)?;
        let content = match sent.content {
            SentContent::Empty => Content::Empty,
            // In a log record an empty command stands for an empty entry.
            SentContent::Command(payload) if payload.is_empty() => {
                return Err(D::Error::custom("a command is never empty"));
            }
            SentContent::Command(payload) => Content::Command(payload),
            SentContent::Configuration(configuration) => Content::from(&configuration),
        };
        Ok(Self(Entry {
            term: sent.term,
            index: sent.index,
            time_ms: sent.time_ms,
            seed: sent.seed,
            content,
        }))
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
    let entries = Vec::<Received>::deserialize(deserializer)?.into_iter();
    Ok(entries.map(|Received(entry)| Arc::new(entry)).collect())
}
