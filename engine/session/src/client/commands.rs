//! Dispatches the commands that do not go to the store.

use bytes::Bytes;
use trilith_redis::command::{Reply, SessionCommand, command_reply, parse_database, subcommand};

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
pub fn waits_for_replies(session: SessionCommand) -> bool {
    matches!(
        session,
        SessionCommand::Acl
            | SessionCommand::BgRewriteAof
            | SessionCommand::BgSave
            | SessionCommand::Compact
            | SessionCommand::Client
            | SessionCommand::Cluster
            | SessionCommand::Config
            | SessionCommand::Consistency
            | SessionCommand::Debug
            | SessionCommand::Hello
            | SessionCommand::Info
            | SessionCommand::LastSave
            | SessionCommand::Latency
            | SessionCommand::Memory
            | SessionCommand::Monitor
            | SessionCommand::PSubscribe
            | SessionCommand::PubSub
            | SessionCommand::Publish
            | SessionCommand::PUnsubscribe
            | SessionCommand::ReplConf
            | SessionCommand::Reset
            | SessionCommand::Ring
            | SessionCommand::Save
            | SessionCommand::Shutdown
            | SessionCommand::SlowLog
            | SessionCommand::SPublish
            | SessionCommand::SSubscribe
            | SessionCommand::SUnsubscribe
            | SessionCommand::Subscribe
            | SessionCommand::Sync
            | SessionCommand::Unsubscribe
            | SessionCommand::Wait
            | SessionCommand::WaitAof
    )
}

impl Client {
    /// Handles a command whose arity has been checked. `args` includes the command name, and its elements may be moved out.
    pub fn handle(&mut self, session: SessionCommand, args: &mut [Bytes]) -> HostAction {
        HostAction::Reply(match session {
            SessionCommand::Acl => {
                return access::handle(args, &self.identity, &self.hub)
                    .unwrap_or_else(HostAction::Reply);
            }
            SessionCommand::Auth => self.auth(&args[1..]),
            SessionCommand::Ping => self.ping(args),
            SessionCommand::Echo => Reply::Bulk(std::mem::take(&mut args[1])),
            SessionCommand::Select => match parse_database(&args[1]) {
                Ok(database) => {
                    self.select(database);
                    Reply::OK
                }
                Err(reply) => reply,
            },
            SessionCommand::SwapDb => databases::swap_reply(&args[1], &args[2]),
            SessionCommand::Discard
            | SessionCommand::Exec
            | SessionCommand::Multi
            | SessionCommand::Unwatch
            | SessionCommand::Watch => return HostAction::Transaction,
            SessionCommand::Reset => return HostAction::Reset,
            SessionCommand::Quit => return HostAction::ReplyAndClose(Reply::OK),
            SessionCommand::Command => command_reply(args),
            SessionCommand::Hello => self.hello(args),
            SessionCommand::Client => return clients::handle(args, self),
            SessionCommand::Monitor => return HostAction::Monitor,
            SessionCommand::PubSub => pubsub::introspect(args, &self.hub.channels),
            SessionCommand::Subscribe
            | SessionCommand::PSubscribe
            | SessionCommand::Unsubscribe
            | SessionCommand::SSubscribe
            | SessionCommand::SUnsubscribe
            | SessionCommand::PUnsubscribe => return HostAction::ChangeSubscriptions,
            SessionCommand::Module => match subcommand(args) {
                Ok(row) if row.name == "list" => Reply::Array(Vec::new()),
                Ok(row) => row.help(),
                Err(reply) => reply,
            },
            SessionCommand::Time => self.hub.time(),
            SessionCommand::Asking
            | SessionCommand::BgRewriteAof
            | SessionCommand::BgSave
            | SessionCommand::Compact
            | SessionCommand::Cluster
            | SessionCommand::Config
            | SessionCommand::Consistency
            | SessionCommand::Debug
            | SessionCommand::Eval
            | SessionCommand::Function
            | SessionCommand::Info
            | SessionCommand::LastSave
            | SessionCommand::Latency
            | SessionCommand::Lolwut
            | SessionCommand::Memory
            | SessionCommand::Publish
            | SessionCommand::ReadOnly
            | SessionCommand::ReadWrite
            | SessionCommand::ReplConf
            | SessionCommand::Ring
            | SessionCommand::Role
            | SessionCommand::Save
            | SessionCommand::Script
            | SessionCommand::Sentinel
            | SessionCommand::Shutdown
            | SessionCommand::SlowLog
            | SessionCommand::SPublish
            | SessionCommand::Sync
            | SessionCommand::Wait
            | SessionCommand::WaitAof => return HostAction::Execute,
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
