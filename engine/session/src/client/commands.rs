//! Dispatches the commands that do not go to the store.

use bytes::Bytes;
use trilith_redis::command::{Reply, Session, command_reply, parse_database, subcommand};

use super::Client;
use crate::access::{self, UserEdit};
use crate::{clients, databases, pubsub};

/// What the host has to do about a command.
pub enum Answer {
    /// Send a reply.
    Reply(Reply),
    /// Send a reply, and close the connection.
    Last(Reply),
    /// Reset its own state for the connection, and call [`Client::reset`].
    Reset,
    /// Send nothing.
    Nothing,
    /// Call [`Client::transact`].
    Transaction,
    /// Call [`Client::change_subscriptions`].
    Subscriptions,
    /// Call [`Client::start_monitoring`], and reply OK.
    Monitor,
    /// Apply the edit, store the users, and pass them to [`Hub::set_users`](crate::Hub::set_users).
    EditUsers(UserEdit),
    /// Load the ACL file.
    LoadUsers,
    /// Save the ACL file.
    SaveUsers,
    /// Run the command itself: it needs the store, the cluster, scripts or the server's configuration.
    Host,
}

/// Whether what was sent before has to be answered before `session` is looked at: it asks about the
/// effect, or changes how replies are written.
#[inline]
pub fn waits_for_replies(session: Session) -> bool {
    matches!(
        session,
        Session::Acl
            | Session::BgRewriteAof
            | Session::BgSave
            | Session::Compact
            | Session::Client
            | Session::Cluster
            | Session::Config
            | Session::Consistency
            | Session::Debug
            | Session::Hello
            | Session::Info
            | Session::LastSave
            | Session::Latency
            | Session::Memory
            | Session::Monitor
            | Session::PSubscribe
            | Session::PubSub
            | Session::Publish
            | Session::PUnsubscribe
            | Session::ReplConf
            | Session::Reset
            | Session::Ring
            | Session::Save
            | Session::Shutdown
            | Session::SlowLog
            | Session::SPublish
            | Session::SSubscribe
            | Session::SUnsubscribe
            | Session::Subscribe
            | Session::Sync
            | Session::Unsubscribe
            | Session::Wait
            | Session::WaitAof
    )
}

impl Client {
    /// Answers a command whose arity has been checked. `words` include its name, and may be taken.
    pub fn answer(&mut self, session: Session, words: &mut [Bytes]) -> Answer {
        Answer::Reply(match session {
            Session::Acl => {
                return access::answer(words, &self.identity, &self.hub)
                    .unwrap_or_else(Answer::Reply);
            }
            Session::Auth => self.auth(&words[1..]),
            Session::Ping => self.ping(words),
            Session::Echo => Reply::Bulk(std::mem::take(&mut words[1])),
            Session::Select => match parse_database(&words[1]) {
                Ok(database) => {
                    self.select(database);
                    Reply::OK
                }
                Err(reply) => reply,
            },
            Session::SwapDb => databases::swap(&words[1], &words[2]),
            Session::Discard
            | Session::Exec
            | Session::Multi
            | Session::Unwatch
            | Session::Watch => return Answer::Transaction,
            Session::Reset => return Answer::Reset,
            Session::Quit => return Answer::Last(Reply::OK),
            Session::Command => command_reply(words),
            Session::Hello => self.hello(words),
            Session::Client => return clients::answer(words, self),
            Session::Monitor => return Answer::Monitor,
            Session::PubSub => pubsub::introspect(words, &self.hub.channels),
            Session::Subscribe
            | Session::PSubscribe
            | Session::Unsubscribe
            | Session::SSubscribe
            | Session::SUnsubscribe
            | Session::PUnsubscribe => return Answer::Subscriptions,
            Session::Module => match subcommand(words) {
                Ok(row) if row.name == "list" => Reply::Array(Vec::new()),
                Ok(row) => row.help(),
                Err(reply) => reply,
            },
            Session::Time => self.hub.time(),
            Session::Asking
            | Session::BgRewriteAof
            | Session::BgSave
            | Session::Compact
            | Session::Cluster
            | Session::Config
            | Session::Consistency
            | Session::Debug
            | Session::Eval
            | Session::Function
            | Session::Info
            | Session::LastSave
            | Session::Latency
            | Session::Lolwut
            | Session::Memory
            | Session::Publish
            | Session::ReadOnly
            | Session::ReadWrite
            | Session::ReplConf
            | Session::Ring
            | Session::Role
            | Session::Save
            | Session::Script
            | Session::Sentinel
            | Session::Shutdown
            | Session::SlowLog
            | Session::SPublish
            | Session::Sync
            | Session::Wait
            | Session::WaitAof => return Answer::Host,
        })
    }

    fn ping(&self, words: &mut [Bytes]) -> Reply {
        let message = match words {
            [_] => None,
            [_, message] => Some(std::mem::take(message)),
            _ => return Reply::wrong_arity("ping"),
        };
        // In the old protocol a subscriber is sent lists alone.
        if self.is_in_subscribed_mode() {
            let message = Reply::Bulk(message.unwrap_or_default());
            return Reply::Array(vec![Reply::fixed("pong"), message]);
        }
        message.map_or(Reply::Simple("PONG".into()), Reply::Bulk)
    }
}
