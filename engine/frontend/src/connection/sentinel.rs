//! Connections to the Sentinel port. They have the same users and limits as others, but must never reach the store.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::table::{Handler, find, unknown_command};
use trilith_redis::command::{Reply, SessionCommand, subcommand};
use trilith_session::Precheck;
use trilith_session::clients::ClientEntry;

use super::Connection;
use crate::{Host, Shared};

/// The subcommands of CLIENT that concern only the connection itself.
const ALLOWED_CLIENT_SUBCOMMANDS: [&str; 5] = ["getname", "id", "info", "setinfo", "setname"];

impl<H: Host> Connection<H> {
    /// Creates the connection of a client that was accepted on the Sentinel port.
    pub fn new_sentinel(
        stream: H::Stream,
        entry: Arc<ClientEntry>,
        host: H,
        shared: Arc<Shared<H>>,
    ) -> Self {
        let mut connection = Self::new(stream, entry, host, shared);
        connection.client.become_sentinel();
        connection
    }

    /// Executes a command on the Sentinel port. Neither CLIENT PAUSE nor a slow script delays it.
    pub(super) async fn dispatch_sentinel(&mut self, args: &mut [Bytes]) -> io::Result<()> {
        let session = match parse_sentinel_command(args) {
            Ok(session) => session,
            Err(reply) => {
                self.reject(reply);
                return Ok(());
            }
        };
        if self.shared.hub.prechecks.contains(Precheck::Access) && !self.is_allowed(args) {
            return Ok(());
        }
        let is_specific = matches!(
            session,
            SessionCommand::Info | SessionCommand::Role | SessionCommand::Sentinel
        );
        // In subscribed mode, the Sentinel-specific commands get the usual error.
        if !is_specific || self.client.is_in_subscribed_mode() {
            return self.run_session_command(session, args).await;
        }
        let reply = self
            .host
            .execute_sentinel(session, args, &self.cluster_session, &self.shared)
            .await;
        self.reply(reply);
        Ok(())
    }
}

/// Returns the command in `args`, if the Sentinel port supports it and its arity is valid.
fn parse_sentinel_command(args: &[Bytes]) -> Result<SessionCommand, Reply> {
    let spec = args.first().and_then(|name| find(name));
    let Some((spec, Handler::Session(session))) = spec.map(|spec| (spec, spec.handler)) else {
        return Err(unknown_command(args));
    };
    let is_supported = match session {
        SessionCommand::Client => ALLOWED_CLIENT_SUBCOMMANDS.contains(&subcommand(args)?.name),
        SessionCommand::Auth
        | SessionCommand::Hello
        | SessionCommand::Info
        | SessionCommand::Ping
        | SessionCommand::PSubscribe
        | SessionCommand::PUnsubscribe
        | SessionCommand::Quit
        | SessionCommand::Reset
        | SessionCommand::Role
        | SessionCommand::Sentinel
        | SessionCommand::Subscribe
        | SessionCommand::Unsubscribe => true,
        _ => false,
    };
    match (is_supported, spec.accepts(args.len())) {
        (false, _) => Err(unknown_command(args)),
        (true, false) => Err(Reply::wrong_arity(spec.name)),
        (true, true) => Ok(session),
    }
}
