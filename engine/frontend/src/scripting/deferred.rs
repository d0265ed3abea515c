//! What a run of a script does outside the store. It is held back until the script is answered.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_lua::StopReason;
use trilith_redis::command::Reply;
use trilith_session::pubsub::PubSubMessage;

use super::Caller;
use super::reads::ReadKeys;
use crate::Backpressure;
use crate::Host;
use crate::messages;

/// The reasons of a denial.
const REASONS: [&str; 3] = ["command", "key", "channel"];

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Effect {
    Publish(#[serde(with = "PublishedFields")] PubSubMessage),
    /// `redis.log`, with a level from 0, debug, to 3, warning.
    Log(u8, String),
    /// A line for MONITOR.
    Monitor(String),
    /// An entry for ACL LOG.
    Denial {
        reason: String,
        object: String,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "PubSubMessage")]
struct PublishedFields {
    channel: Bytes,
    message: Bytes,
    is_shard: bool,
}

/// The effects of one run. Those of a run on another node are sent to the node of its client.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Deferred {
    effects: Vec<Effect>,
    bytes: usize,
    /// The error that the script itself has ended with: it keeps its writes, unlike one of the store or of a limit.
    pub(super) own_error: Option<Reply>,
    /// Present if the client tracks keys. Encoded after the rest, because nodes before 0.3.0 neither send nor expect it.
    #[serde(skip)]
    pub(super) reads: Option<ReadKeys>,
}

impl Deferred {
    /// Adds an effect, unless all of them would take more than `bytes_max`.
    pub(super) fn push(&mut self, effect: Effect, bytes_max: usize) -> Result<(), StopReason> {
        let bytes = match &effect {
            Effect::Publish(published) => published.channel.len() + published.message.len(),
            Effect::Log(_, text) | Effect::Monitor(text) | Effect::Denial { object: text, .. } => {
                text.len()
            }
        };
        if self.bytes + size_of::<Effect>() + bytes > bytes_max {
            return Err(StopReason::Memory);
        }
        self.bytes += size_of::<Effect>() + bytes;
        self.effects.push(effect);
        Ok(())
    }

    pub(super) fn encode(&self) -> Bytes {
        match self.effects.is_empty() && self.reads.is_none() {
            true => Bytes::new(),
            false => (postcard::to_allocvec(&(self, &self.reads)).unwrap_or_default()).into(),
        }
    }

    pub(super) fn decode(encoded: &[u8]) -> Self {
        let (this, rest): (Self, _) = postcard::take_from_bytes(encoded).unwrap_or_default();
        Self {
            reads: postcard::from_bytes(rest).unwrap_or_default(),
            ..this
        }
    }

    /// Carries the effects out, if the script's reply shows that the run counts. `command` is EVAL or the like.
    pub(super) fn release<H: Host>(
        self,
        reply: &Reply,
        command: &[u8],
        caller: &Caller<H>,
        host: &H,
    ) -> Backpressure {
        let mut backlog = None;
        if reply.is_error() && self.own_error.as_ref() != Some(reply) {
            return backlog;
        }
        let Caller { shared, entry, .. } = caller;
        for effect in self.effects {
            match effect {
                Effect::Publish(published) => {
                    (_, backlog) = messages::publish(&published, &shared.hub, host);
                }
                Effect::Log(0 | 1, text) => tracing::debug!(text, "script log"),
                Effect::Log(2, text) => tracing::info!(text, "script log"),
                Effect::Log(_, text) => tracing::warn!(text, "script log"),
                Effect::Monitor(line) => shared.hub.feed_monitors(&line),
                Effect::Denial { reason, object } => {
                    let reason = REASONS.into_iter().find(|known| *known == reason);
                    if let Some((reason, entry)) = reason.zip(entry.as_ref()) {
                        let user = &entry.attributes().user;
                        let command = String::from_utf8_lossy(command).to_ascii_lowercase();
                        shared
                            .hub
                            .log_denial("lua", reason, object, user, entry, &command);
                    }
                }
            }
        }
        backlog
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_do_not_report_reads_still_exchange_effects() {
        let mut deferred = Deferred::default();
        deferred.push(Effect::Log(2, "text".into()), 1000).unwrap();
        deferred.reads = Some(ReadKeys::default());
        let (old, new) = (postcard::to_allocvec(&deferred).unwrap(), deferred.encode());
        let at_old_node: Deferred = postcard::from_bytes(&new).unwrap();
        assert_eq!(at_old_node.effects.len(), 1);
        for (encoded, has_reads) in [(&old[..], false), (&new[..], true)] {
            let decoded = Deferred::decode(encoded);
            assert_eq!(
                (decoded.effects.len(), decoded.reads.is_some()),
                (1, has_reads)
            );
        }
    }
}
