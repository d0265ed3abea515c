//! The traits that the program hosting the front end implements.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use trilith_cluster::ring::driver::{Client, View};
use trilith_redis::command::table::unknown_command;
use trilith_redis::command::{Command, Reply, SessionCommand, Task};
use trilith_redis::resp::ForeignProtocol;
use trilith_session::access::Users;
use trilith_session::clients::Origin;
use trilith_session::pubsub::PubSubMessage;

use crate::stats::{ClusterInfo, InfoFields, Process, Stats};
use crate::{Platform, Shared};

/// A future that a publisher must await before it publishes again, if any.
pub type Backpressure = Option<Pin<Box<dyn Task>>>;

/// The transport of one connection.
pub trait Stream {
    /// Returns the handle by which the driver checks whether the client has disconnected. Only cluster members check.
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

    /// Whether sent bytes may be buffered until [`poll_flush`](Self::poll_flush).
    fn is_buffered(&self) -> bool {
        false
    }

    /// Flushes buffered output.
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

    /// Creates the state of a new or reset connection.
    fn cluster_session(shared: &Shared<Self>, origin: &Origin) -> Self::ClusterSession;

    /// Executes RING and, in cluster mode, CLUSTER, ASKING, READONLY and READWRITE.
    async fn execute_cluster(
        &self,
        session: SessionCommand,
        args: &[Bytes],
        state: &mut Self::ClusterSession,
    ) -> Reply;

    /// Executes INFO, ROLE and SENTINEL on a Sentinel port.
    async fn execute_sentinel(
        &self,
        _session: SessionCommand,
        args: &[Bytes],
        _state: &Self::ClusterSession,
        _shared: &Shared<Self>,
    ) -> Reply {
        unknown_command(args)
    }

    /// Handles [`Broadcast::Host`](crate::broadcast::Broadcast::Host).
    fn handle_peer_request(&self, _request: &[u8], _shared: &Shared<Self>) -> Reply {
        Reply::Null
    }

    /// Returns the redirection for a command that the client should send to another node. `view` caches the cluster view
    /// for one batch.
    fn redirect(
        &self,
        _command: &Command,
        _state: &Self::ClusterSession,
        _view: &mut Option<Arc<View>>,
    ) -> Option<Reply> {
        None
    }

    /// Like [`redirect`](Self::redirect), even for a client that has never requested the cluster map.
    fn force_redirect(
        &self,
        _command: &Command,
        _state: &Self::ClusterSession,
        _view: &mut Option<Arc<View>>,
    ) -> Option<Reply> {
        None
    }

    /// Waits until an idle connection's resource, such as an open backup, has timed out, and releases it.
    async fn expire_idle(_state: &mut Self::ClusterSession) {
        std::future::pending().await
    }

    /// Sends a message to the subscribers on other nodes.
    fn relay(&self, _message: &PubSubMessage) -> Backpressure {
        None
    }

    // Settings

    /// Returns the settings that CONFIG SET cannot change.
    fn fixed_settings(&self, shared: &Shared<Self>) -> InfoFields;

    /// Applies the settings that concern the process. Calls do not overlap.
    fn apply_settings(_shared: &Shared<Self>) {}

    /// Called after CONFIG SET requirepass.
    fn record_password(_shared: &Shared<Self>, _password: &[u8]) {}

    /// Executes CONFIG REWRITE; `None` without a configuration file.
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

    /// Adds the host's own statistics to those of the store.
    async fn complete_stats(&self, _stats: &mut Stats) {}

    /// Called when a connection is closed because the client used another protocol.
    fn on_foreign_protocol(_shared: &Shared<Self>, _origin: &Origin, _protocol: ForeignProtocol) {}
}
