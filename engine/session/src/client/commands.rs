//! Dispatches the commands that do not go to the store.

use bytes::Bytes;
use trilith_redis::command::{Reply, Session, command_reply, parse_database, subcommand};

use super::Client;
use crate::access::{self, UserEdit};
use crate::{clients, databases, pubsub};

/// The action that the host must perform to complete a command.
pub enum HostAction {
    /// Send a reply.
    Reply(Reply),
    /// Send a reply, and close the connection.
    ReplyAndClose(Reply),
    /// Reset the host's own connection state, and call [`Client::reset`].
    Reset,
    /// Send nothing.
    NoReply,
    /// Call [`Client::transact`].
    Transaction,
    /// Call [`Client::change_subscriptions`].
    ChangeSubscriptions,
    /// Call [`Client::start_monitoring`], and reply OK.
    Monitor,
    /// Apply the edit, store the users, and pass them to [`Hub::set_users`](crate::Hub::set_users).
    EditUsers(UserEdit),
    /// Load the ACL file.
    LoadUsers,
    /// Save the ACL file.
    SaveUsers,
    /// Execute the command in the host: it needs the store, the cluster, scripts or the server's configuration.
    Execute,
}

/// Whether earlier pipelined commands must complete before `session` runs, because it observes their effects or changes how
/// replies are encoded.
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
    /// Handles a command whose arity has been checked. `args` includes the command name, and its elements may be moved out.
    pub fn handle(&mut self, session: Session, args: &mut [Bytes]) -> HostAction {
        HostAction::Reply(match session {
            Session::Acl => {
                return access::handle(args, &self.identity, &self.hub)
                    .unwrap_or_else(HostAction::Reply);
            }
            Session::Auth => self.auth(&args[1..]),
            Session::Ping => self.ping(args),
            Session::Echo => Reply::Bulk(std::mem::take(&mut args[1])),
            Session::Select => match parse_database(&args[1]) {
                Ok(database) => {
                    self.select(database);
                    Reply::OK
                }
                Err(reply) => reply,
            },
            Session::SwapDb => databases::swap(&args[1], &args[2]),
            Session::Discard
            | Session::Exec
            | Session::Multi
            | Session::Unwatch
            | Session::Watch => return HostAction::Transaction,
            Session::Reset => return HostAction::Reset,
            Session::Quit => return HostAction::ReplyAndClose(Reply::OK),
            Session::Command => command_reply(args),
            Session::Hello => self.hello(args),
            Session::Client => return clients::handle(args, self),
            Session::Monitor => return HostAction::Monitor,
            Session::PubSub => pubsub::introspect(args, &self.hub.channels),
            Session::Subscribe
            | Session::PSubscribe
            | Session::Unsubscribe
            | Session::SSubscribe
            | Session::SUnsubscribe
            | Session::PUnsubscribe => return HostAction::ChangeSubscriptions,
            Session::Module => match subcommand(args) {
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
            | Session::WaitAof => return HostAction::Execute,
        })
    }

    fn ping(&self, args: &mut [Bytes]) -> Reply {
        let message = match args {
            [_] => None,
            [_, message] => Some(std::mem::take(message)),
            _ => return Reply::wrong_arity("ping"),
        };
        // In RESP2, a subscriber receives only arrays.
        if self.is_in_subscribed_mode() {
            let message = Reply::Bulk(message.unwrap_or_default());
            return Reply::Array(vec![Reply::fixed("pong"), message]);
        }
        message.map_or(Reply::Simple("PONG".into()), Reply::Bulk)
    }
}
