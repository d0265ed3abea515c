//! One client's state.

mod auth;
mod commands;

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::command::{Author, Command, Encoder, Protocol, Reply, SessionCommand};

use crate::access::Identity;
use crate::clients::{Activity, Attributes, ClientEntry};
use crate::pubsub::{self, Subscriptions};
use crate::tracking::Tracking;
use crate::transaction::Multi;
use crate::{CommandId, Hub};

pub use commands::{HostAction, waits_for_replies};

/// The state of one connection. Dropping it ends its subscriptions, watches and tracking.
pub struct Client {
    /// The state that is shared with other tasks.
    pub entry: Arc<ClientEntry>,
    /// The client's user and authentication state.
    pub identity: Identity,
    /// The negotiated RESP version.
    pub protocol: Protocol,
    /// The CLIENT REPLY mode.
    pub reply_mode: ReplyMode,
    pub(crate) hub: Arc<Hub>,
    pub(crate) multi: Multi,
    pub(crate) tracking: Option<Tracking>,
    subscriptions: Subscriptions,
    database: u8,
    pub(crate) mode: Mode,
}

/// The CLIENT REPLY mode of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyMode {
    /// Send all replies.
    On,
    /// Send no replies until CLIENT REPLY ON.
    Off,
    /// Skip the reply to the next command.
    SkipNext,
    /// Skip the reply to the current command.
    Skip,
}

impl Client {
    /// Creates the state for a connection registered with [`Hub::connect`].
    pub fn new(hub: &Arc<Hub>, entry: Arc<ClientEntry>, mode: Mode) -> Self {
        Self {
            identity: hub.access.anonymous_identity(),
            protocol: Protocol::Resp2,
            reply_mode: ReplyMode::On,
            hub: Arc::clone(hub),
            multi: Multi::default(),
            tracking: None,
            subscriptions: Subscriptions::new(Arc::clone(hub), Arc::clone(&entry)),
            database: 0,
            entry,
            mode,
        }
    }

    /// Marks a new connection as a Sentinel client, which subscribes to Sentinel events instead of published messages.
    pub fn become_sentinel(&mut self) {
        self.subscriptions.is_sentinel = true;
    }

    /// Whether the connection is a Sentinel client.
    #[inline]
    pub fn is_sentinel(&self) -> bool {
        self.subscriptions.is_sentinel
    }

    /// The selected database.
    #[inline]
    pub fn database(&self) -> u8 {
        self.database
    }

    pub(crate) fn select(&mut self, database: u8) {
        self.database = database;
        self.entry.update(|client| client.database = database);
    }

    pub(crate) fn id(&self) -> Reply {
        Reply::Int(i64::try_from(self.entry.id).unwrap_or(i64::MAX))
    }

    /// Runs RESET, and returns its reply. Messages that are still pending are appended to `out`, to precede it.
    pub fn reset(&mut self, out: &mut Vec<u8>) -> Reply {
        let was_subscribed = self.subscriptions.count() > 0;
        self.subscriptions.clear();
        self.tracking = None;
        self.hub.stop_monitoring(&self.entry);
        let out = &mut Encoder::new(out, self.protocol);
        flush(&self.entry, self.protocol, was_subscribed, out);
        self.identity = self.hub.access.anonymous_identity();
        self.protocol = Protocol::Resp2;
        self.database = 0;
        self.multi = Multi::default();
        self.reply_mode = ReplyMode::On;
        let user = self.identity.name().to_owned();
        self.entry.update(|attributes| {
            *attributes = Attributes {
                user,
                library: std::mem::take(&mut attributes.library),
                library_version: std::mem::take(&mut attributes.library_version),
                ..Attributes::default()
            };
        });
        Reply::Simple("RESET".into())
    }

    /// Records activity for CLIENT LIST and the idle timeout: the last command, the size of the requests in progress, and
    /// the size of the current request's arguments.
    pub fn record_activity(
        &self,
        last_command: Option<CommandId>,
        query_bytes: usize,
        args_bytes: usize,
    ) {
        let activity = Activity {
            last_command,
            queued: self.multi.queued(),
            watches: self.multi.watch_count(),
            query_bytes,
            args_bytes,
        };
        self.entry
            .record_activity(activity, self.hub.clients.now_s());
    }

    /// Whether the client uses RESP2 and has subscriptions, so that ordinary replies could be mistaken for messages.
    #[inline]
    pub fn is_in_subscribed_mode(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.subscriptions.count() > 0
    }

    /// The error for a command that is not allowed in subscribed mode. `session` is `None` for a store command.
    pub fn check_subscribed_mode(
        &self,
        session: Option<SessionCommand>,
        name: &[u8],
    ) -> Option<Reply> {
        if !self.is_in_subscribed_mode() || session.is_some_and(pubsub::is_allowed_while_subscribed)
        {
            return None;
        }
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        let text = format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        );
        Some(Reply::Error(text.into()))
    }

    /// Runs a command for which [`HostAction::ChangeSubscriptions`] was returned, and appends its confirmations to `out`.
    pub fn change_subscriptions(
        &mut self,
        session: SessionCommand,
        args: &[Bytes],
        out: &mut Vec<u8>,
    ) {
        let out = &mut Encoder::new(out, self.protocol);
        let was_subscribed = self.subscriptions.count() > 0;
        let flush = |out: &mut Encoder<'_>| flush(&self.entry, self.protocol, was_subscribed, out);
        pubsub::change_subscriptions(session, args, &mut self.subscriptions, out, flush);
    }

    /// Runs MONITOR.
    pub fn start_monitoring(&mut self) {
        self.entry.update(|client| client.is_monitor = true);
        let hub = &self.hub;
        hub.clients.start_monitoring(&self.entry, &hub.prechecks);
    }

    /// Appends the pending messages, invalidations and MONITOR lines to `out`.
    #[inline]
    pub fn deliver(&mut self, out: &mut Vec<u8>) {
        let out = &mut Encoder::new(out, self.protocol);
        let is_subscribed = self.subscriptions.count() > 0;
        flush(&self.entry, self.protocol, is_subscribed, out);
    }

    /// Whether CLIENT TRACKING is on.
    #[inline]
    pub fn is_tracking(&self) -> bool {
        self.tracking.is_some()
    }

    /// The author ID that the host must log with the client's writes, if the client tracks with NOLOOP.
    #[inline]
    pub fn author(&self) -> Option<Author> {
        self.tracking.as_ref()?.author
    }

    /// Tracks the keys that `commands` are about to read. `has_replica` reports whether this node receives a range's
    /// changes.
    pub fn track(&mut self, commands: &[Command], has_replica: impl Fn(u32) -> bool) {
        if let Some(tracking) = &mut self.tracking {
            let has_replica = |key: &[u8]| has_replica(self.mode.range_of(key));
            tracking.track_reads(commands, has_replica, self.hub.max_push_bytes());
        }
    }

    /// Called after each command. CLIENT CACHING applies to the next command or transaction other than CLIENT, whether
    /// or not that reads a key.
    #[inline]
    pub fn end_command(&mut self, id: Option<CommandId>) {
        let is_client = || (id.and_then(CommandId::spec)).is_some_and(|spec| spec.name == "client");
        if self.is_tracking() && !self.is_in_multi() && !is_client() {
            self.track(&[], |_| true);
        }
    }
}

#[inline]
fn flush(entry: &ClientEntry, protocol: Protocol, is_subscribed: bool, out: &mut Encoder<'_>) {
    for push in entry.outbox.take() {
        push.write(protocol, is_subscribed, out);
    }
}
