//! Pub/Sub messages. In a standalone cluster they are logged, so that every node delivers them in the same order.
//!
//! A message modifies no record. It is one of its entry's [events](super::keyspace::events), and is rolled back with them.

use bytes::Bytes;

use super::{Reply, SessionCommand};

const TOO_LONG: Reply =
    Reply::error("ERR message is too long; channel name and message together must be under 16 MiB");

/// A message that a client has published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PubSubMessage {
    /// The channel's name.
    pub channel: Bytes,
    /// The message body.
    pub message: Bytes,
    /// Whether the command was SPUBLISH. Shard channels are separate from those of PUBLISH.
    pub is_shard: bool,
}

impl PubSubMessage {
    /// The maximum combined size of the channel and the message, which must fit in one cluster bus frame.
    pub const MAX_BYTES: usize = (16 << 20) - size_of::<u32>();

    /// Parses the arguments of PUBLISH or SPUBLISH, and rejects a message that is too long.
    pub fn parse(session: SessionCommand, args: &[Bytes]) -> Result<Self, Reply> {
        if args[1].len() + args[2].len() > Self::MAX_BYTES {
            return Err(TOO_LONG);
        }
        // Copy, so that a message queued for slow subscribers does not retain the publisher's whole input buffer.
        Ok(Self {
            channel: Bytes::copy_from_slice(&args[1]),
            message: Bytes::copy_from_slice(&args[2]),
            is_shard: session == SessionCommand::SPublish,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::keyspace::events::{self, Message, RecordedEvent};
    use crate::command::testing::{Store, encoded, format_reply, parse};
    use crate::command::{Command, Transaction};

    fn publish(is_shard: bool) -> Command {
        let published = PubSubMessage {
            channel: "news".into(),
            message: "hello".into(),
            is_shard,
        };
        Command::Publish {
            published,
            receivers: 300,
        }
    }

    #[test]
    fn a_message_round_trips_under_semantics_4() {
        for command in [publish(false), publish(true)] {
            let bytes = encoded(&command);
            assert_eq!(bytes[0], 4);
            assert_eq!(Command::decode(&bytes).unwrap(), command);
            assert!((0..bytes.len()).all(|len| Command::decode(&bytes[..len]).is_err()));
        }
    }

    #[test]
    fn a_message_keeps_its_position_among_keyspace_events() {
        let [set, del] = ["SET a 1", "DEL a"].map(|line| parse(line).unwrap());
        let commands = vec![set, publish(true), del];
        let exec = Command::Exec(Transaction::new(Vec::new(), commands).into());
        let mut store = Store::at(1_000);
        let (reply, changes) = store
            .keyspace
            .run_with_quota(&exec, store.now_ms, store.quota);
        assert_eq!(format_reply(&reply), "[+OK :300 :1]");
        let recorded: Vec<_> = events::decode(&changes.events).collect();
        let message = Message {
            channel: b"news",
            message: b"hello",
            is_shard: true,
        };
        assert!(matches!(
            recorded[..],
            [(_, RecordedEvent::Change(_)), (_, RecordedEvent::Message(found)), (_, RecordedEvent::Change(_))] if found == message
        ));
    }
}
