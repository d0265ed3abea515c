//! A connection to the Sentinel port. It has the users and limits of any other, but must never reach the store.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::table::{Handler, find, unknown_command};
use trilith_redis::command::{Reply, Session, subcommand};
use trilith_session::Precheck;
use trilith_session::clients::ClientEntry;

use super::Connection;
use crate::Host;
use crate::shared::Shared;

/// The subcommands of CLIENT that concern only the connection itself.
const ABOUT_ITSELF: [&str; 5] = ["getname", "id", "info", "setinfo", "setname"];

impl<H: Host> Connection<H> {
    /// For a client that has just connected to the Sentinel port.
    pub fn of_sentinel(
        stream: H::Stream,
        entry: Arc<ClientEntry>,
        host: H,
        shared: Arc<Shared<H>>,
    ) -> Self {
        let mut connection = Self::new(stream, entry, host, shared);
        connection.client.become_sentinel();
        connection
    }

    /// Answers a command. Neither CLIENT PAUSE nor a slow script delays it.
    pub(super) async fn take_for_sentinel(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        let session = match served(words) {
            Ok(session) => session,
            Err(reply) => {
                self.refuse(reply);
                return Ok(());
            }
        };
        if self.shared.hub.prechecks.contains(Precheck::Access) && !self.is_allowed(words) {
            return Ok(());
        }
        let is_own = matches!(session, Session::Info | Session::Role | Session::Sentinel);
        // A subscriber gets the usual error for these.
        if !is_own || self.client.is_in_subscribed_mode() {
            return self.take_own(session, words).await;
        }
        let reply = self
            .host
            .answer_sentinel(session, words, &self.cluster_session, &self.shared)
            .await;
        self.reply(reply);
        Ok(())
    }
}

/// The command in `words`, if the Sentinel port has it and its arity is right.
fn served(words: &[Bytes]) -> Result<Session, Reply> {
    let spec = words.first().and_then(|name| find(name));
    let Some((spec, Handler::Session(session))) = spec.map(|spec| (spec, spec.handler)) else {
        return Err(unknown_command(words));
    };
    let is_served = match session {
        Session::Client => ABOUT_ITSELF.contains(&subcommand(words)?.name),
        Session::Auth
        | Session::Hello
        | Session::Info
        | Session::Ping
        | Session::PSubscribe
        | Session::PUnsubscribe
        | Session::Quit
        | Session::Reset
        | Session::Role
        | Session::Sentinel
        | Session::Subscribe
        | Session::Unsubscribe => true,
        _ => false,
    };
    match (is_served, spec.accepts(words.len())) {
        (false, _) => Err(unknown_command(words)),
        (true, false) => Err(Reply::wrong_arity(spec.name)),
        (true, true) => Ok(session),
    }
}
