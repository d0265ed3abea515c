//! What the front end needs from the program that it runs in.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use trilith_cluster::ring::driver::{Client, View};
use trilith_redis::command::table::unknown_command;
use trilith_redis::command::{Command, Reply, Session, Task};
use trilith_redis::resp::ForeignProtocol;
use trilith_session::access::Users;
use trilith_session::clients::Origin;
use trilith_session::pubsub::PubSubMessage;

use crate::stats::{ClusterInfo, Lines, Process, Stats};
use crate::{Platform, Shared};

/// What a publisher has to wait for before it publishes again, if anything.
pub type Backpressure = Option<Pin<Box<dyn Task>>>;

/// The transport of one connection.
pub trait Stream {
    /// Tells the driver whether the client has hung up. Only members of a cluster ask.
    fn client(&self) -> impl Client {}

    /// Appends input to the spare capacity of `input`. Returns its length, which is 0 at the end of the stream.
    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        input: &mut BytesMut,
    ) -> Poll<io::Result<usize>>;

    /// Ready when input may have arrived, so that an idle connection needs no buffer.
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Sends a prefix of `bytes`, and returns its length.
    fn poll_send(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>>;

    /// Whether sent bytes may be held back until [`poll_flush`](Self::poll_flush).
    fn is_buffered(&self) -> bool {
        false
    }

    /// Sends what is held back.
    fn poll_flush(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The hooks by which a program extends the front end. The defaults suit a single node without configuration files.
#[expect(
    async_fn_in_trait,
    reason = "hosts spawn the tasks, and know their concrete types"
)]
pub trait Host: Platform {
    /// The transport of a connection.
    type Stream: Stream;
    /// The host's own part of a connection's state.
    type ClusterSession;

    // The cluster

    /// The state of a connection that is new, or has been reset.
    fn cluster_session(shared: &Shared<Self>, origin: &Origin) -> Self::ClusterSession;

    /// Answers RING and, in cluster mode, CLUSTER, ASKING, READONLY and READWRITE.
    async fn answer_cluster(
        &self,
        session: Session,
        words: &[Bytes],
        state: &mut Self::ClusterSession,
    ) -> Reply;

    /// Answers INFO, ROLE and SENTINEL on a Sentinel port.
    async fn answer_sentinel(
        &self,
        _session: Session,
        words: &[Bytes],
        _state: &Self::ClusterSession,
        _shared: &Shared<Self>,
    ) -> Reply {
        unknown_command(words)
    }

    /// Answers [`Broadcast::Host`](crate::broadcast::Broadcast::Host).
    fn answer_peer(&self, _request: &[u8], _shared: &Shared<Self>) -> Reply {
        Reply::Null
    }

    /// The redirection for a command that the client should send to another node. `view` is kept for one batch.
    fn redirect(
        &self,
        _command: &Command,
        _state: &Self::ClusterSession,
        _view: &mut Option<Arc<View>>,
    ) -> Option<Reply> {
        None
    }

    /// Likewise, even for a client that has not asked for the cluster's map.
    fn force_redirect(
        &self,
        _command: &Command,
        _state: &Self::ClusterSession,
        _view: &mut Option<Arc<View>>,
    ) -> Option<Reply> {
        None
    }

    /// Waits until something that an idle connection holds has timed out, and releases it.
    async fn lapse(_state: &mut Self::ClusterSession) {
        std::future::pending().await
    }

    /// Sends a message to the subscribers on other nodes.
    fn relay(&self, _published: &PubSubMessage) -> Backpressure {
        None
    }

    // Settings

    /// The settings that CONFIG SET cannot change.
    fn fixed_settings(&self, shared: &Shared<Self>) -> Lines;

    /// Applies the settings that concern the process. Calls do not overlap.
    fn apply_settings(_shared: &Shared<Self>) {}

    /// Called after CONFIG SET requirepass.
    fn record_password(_shared: &Shared<Self>, _password: &[u8]) {}

    /// Answers CONFIG REWRITE; `None` without a configuration file.
    fn rewrite_config(&self, _shared: &Shared<Self>) -> Option<Reply> {
        None
    }

    /// Reads the ACL file; `None` without one.
    fn read_acl_file(_shared: &Shared<Self>) -> Option<Result<Users, String>> {
        None
    }

    /// Writes the ACL file; `None` without one.
    fn write_acl_file(_shared: &Shared<Self>, _users: &Users) -> Option<io::Result<()>> {
        None
    }

    // Reporting

    /// Describes the process, for INFO.
    fn process(shared: &Shared<Self>) -> Process;

    /// Describes the other nodes, for INFO.
    fn cluster_info(&self) -> ClusterInfo {
        ClusterInfo::default()
    }

    /// Adds what only the host knows to the statistics of the store.
    async fn complete_stats(&self, _stats: &mut Stats) {}

    /// Called when a connection is closed because it spoke another protocol.
    fn report_foreign(_shared: &Shared<Self>, _origin: &Origin, _spoke: ForeignProtocol) {}
}
