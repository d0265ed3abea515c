//! The effects of a script outside the store, which are deferred until the script has a reply.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_lua::StopReason;
use trilith_redis::command::Reply;
use trilith_session::pubsub::PubSubMessage;

use super::Caller;
use super::reads::ReadKeys;
use crate::{Backpressure, Host, messages};

/// The reasons that ACL LOG can record for a denial.
const DENIAL_REASONS: [&str; 3] = ["command", "key", "channel"];

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Effect {
    Publish(#[serde(with = "MessageFields")] PubSubMessage),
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
struct MessageFields {
    channel: Bytes,
    message: Bytes,
    is_shard: bool,
}

/// The deferred effects of one run. If the script ran on another node, they are sent to its client's node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct DeferredEffects {
    effects: Vec<Effect>,
    bytes: usize,
    /// The error that the script itself returned. Its writes are kept, unlike after an error of the store or an exceeded
    /// limit.
    pub(super) script_error: Option<Reply>,
    /// Present if the client tracks keys. Encoded after the rest, because nodes before 0.3.0 neither send nor expect it.
    #[serde(skip)]
    pub(super) reads: Option<ReadKeys>,
}

impl DeferredEffects {
    /// Adds an effect, unless the total size would exceed `max_bytes`.
    pub(super) fn push(&mut self, effect: Effect, max_bytes: usize) -> Result<(), StopReason> {
        let bytes = match &effect {
            Effect::Publish(published) => published.channel.len() + published.message.len(),
            Effect::Log(_, text) | Effect::Monitor(text) | Effect::Denial { object: text, .. } => {
                text.len()
            }
        };
        if self.bytes + size_of::<Effect>() + bytes > max_bytes {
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

    /// Performs the effects, if the script's reply shows that the run committed. `command` is the name of the client's
    /// command.
    pub(super) fn perform<H: Host>(
        self,
        reply: &Reply,
        command: &[u8],
        caller: &Caller<H>,
        host: &H,
    ) -> Backpressure {
        let mut backpressure = None;
        if reply.is_error() && self.script_error.as_ref() != Some(reply) {
            return backpressure;
        }
        let (hub, entry) = (&caller.shared.hub, &caller.entry);
        for effect in self.effects {
            match effect {
                Effect::Publish(message) => {
                    (_, backpressure) = messages::publish(&message, hub, host);
                }
                Effect::Log(0 | 1, text) => tracing::debug!(text, "script log"),
                Effect::Log(2, text) => tracing::info!(text, "script log"),
                Effect::Log(_, text) => tracing::warn!(text, "script log"),
                Effect::Monitor(line) => hub.feed_monitors(&line),
                Effect::Denial { reason, object } => {
                    let reason = DENIAL_REASONS.into_iter().find(|known| *known == reason);
                    if let Some((reason, entry)) = reason.zip(entry.as_ref()) {
                        let user = &entry.attributes().user;
                        let command = String::from_utf8_lossy(command).to_ascii_lowercase();
                        hub.log_denial("lua", reason, object, user, entry, &command);
                    }
                }
            }
        }
        backpressure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_do_not_report_reads_still_exchange_effects() {
        let mut deferred = DeferredEffects::default();
        deferred.push(Effect::Log(2, "text".into()), 1000).unwrap();
        deferred.reads = Some(ReadKeys::default());
        let (old, new) = (postcard::to_allocvec(&deferred).unwrap(), deferred.encode());
        let at_old_node: DeferredEffects = postcard::from_bytes(&new).unwrap();
        assert_eq!(at_old_node.effects.len(), 1);
        for (encoded, has_reads) in [(&old[..], false), (&new[..], true)] {
            let decoded = DeferredEffects::decode(encoded);
            assert_eq!(decoded.effects.len(), 1);
            assert_eq!(decoded.reads.is_some(), has_reads);
        }
    }
}
