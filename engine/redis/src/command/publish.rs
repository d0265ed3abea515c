//! Pub/Sub messages. In a standalone cluster they are logged, so that every node delivers them in the same order.
//!
//! A message changes no record. It is one of its entry's [events](super::events), and is undone with them.

use bytes::Bytes;

use super::{Reply, Session};

const TOO_LONG: Reply =
    Reply::error("ERR message is too long; channel name and message together must be under 16 MiB");

/// What a client has published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The channel's name.
    pub channel: Bytes,
    /// The message.
    pub message: Bytes,
    /// Whether it was sent by SPUBLISH, whose channels are others than those of PUBLISH.
    pub is_shard: bool,
}

impl Published {
    /// The most bytes that channel and message may have together: it has to fit a frame between nodes.
    pub const MAX_BYTES: usize = (16 << 20) - size_of::<u32>();

    /// The message in the words of PUBLISH or SPUBLISH, unless it is too long.
    pub fn parse(session: Session, words: &[Bytes]) -> Result<Self, Reply> {
        if words[1].len() + words[2].len() > Self::MAX_BYTES {
            return Err(TOO_LONG);
        }
        // What waits for slow clients must not hold on to the whole of what this one has sent.
        Ok(Self {
            channel: Bytes::copy_from_slice(&words[1]),
            message: Bytes::copy_from_slice(&words[2]),
            is_shard: session == Session::SPublish,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::events::{self, Message, Recorded};
    use super::super::testing::{Store, parse, show};
    use super::super::{Command, Transaction};
    use super::*;

    fn publish(is_shard: bool) -> Command {
        let published = Published {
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
            let mut bytes = Vec::new();
            command.encode(&mut bytes);
            assert_eq!(bytes[0], 4);
            assert_eq!(Command::decode(&bytes).unwrap(), command);
            assert!((0..bytes.len()).all(|len| Command::decode(&bytes[..len]).is_err()));
        }
    }

    #[test]
    fn a_message_keeps_its_position_among_keyspace_events() {
        let commands = vec![
            parse("SET a 1").unwrap(),
            publish(true),
            parse("DEL a").unwrap(),
        ];
        let exec = Command::Exec(Transaction::new(Vec::new(), commands).into());
        let mut store = Store::at(1_000);
        let (reply, changes) = store.keyspace.run_within(&exec, store.now_ms, store.quota);
        assert_eq!(show(&reply), "[+OK :300 :1]");
        let recorded: Vec<_> = events::decode(&changes.events).collect();
        let message = Message {
            channel: b"news",
            message: b"hello",
            is_shard: true,
        };
        assert!(matches!(
            recorded[..],
            [(_, Recorded::Change(_)), (_, Recorded::Message(found)), (_, Recorded::Change(_))] if found == message
        ));
    }
}
