//! A client connection: reads the available input, runs all complete commands as one batch, and writes the replies.

mod admission;
mod batch;
mod blocking;
mod dispatch;
mod exec;
mod fence;
mod pubsub;
mod replica;
mod scripts;
mod sentinel;
mod session_commands;
mod socket;
mod transaction;
mod wait;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_channel::oneshot;
use futures_lite::future::or;
use trilith_cluster::ring::driver::{CommandBatch, View};
use trilith_redis::command::table::find;
use trilith_redis::command::{Command, Flag, Protocol, Reply};
use trilith_redis::resp::{ProtocolError, RequestLimits, RequestReader, Requests};
use trilith_session::clients::{BUFFER_RELEASE_IDLE_S, ClientEntry};
use trilith_session::{Client, CommandId, Precheck};
use trilith_store::Runtime as _;

use super::command_stats::PipelineStats;
use super::fence::FENCED;
use super::live_settings::Setting;
use super::replicas::Handshake;
use super::scripting::{Caller, Invocation};
use crate::consistency::Quorums;
use crate::wait::interruptible;
use crate::{Host, Shared};

use exec::PendingExec;
use socket::BufferedSocket;

/// Limits a batch, so that other connections can run and the first replies are sent early.
const MAX_BATCH_COMMANDS: usize = 1024;

/// The number of keys that are prefetched together in a pipeline of reads.
const PREFETCH_KEYS: usize = 32;

/// One client's connection.
pub struct Connection<H: Host> {
    host: H,
    client: Client,
    /// The client's state for cluster commands, such as ASKING and READONLY.
    cluster_session: H::ClusterSession,
    quorums: Quorums,
    socket: BufferedSocket<H>,
    reader: RequestReader,
    /// Commands waiting to be executed.
    batch: CommandBatch,
    /// One slot for each pending reply, in request order, including those of commands outside the batch.
    slots: Vec<ReplySlot<H>>,
    /// The cluster view from when the batch's first command was routed.
    view: Option<Arc<View>>,
    /// The pipeline indexes of the current request and of the batch's first request.
    request_index: usize,
    batch_start: usize,
    /// Slow batches that have yet to be recorded in the slow log and the latency monitor.
    slow_batches: Vec<SlowBatch>,
    /// The time for which the last blocking command waited, which the slow log excludes.
    blocked_time: Duration,
    /// Command statistics of the current pipeline, not yet added to the shared counters.
    stats: PipelineStats,
    last_command: Option<CommandId>,
    /// The size of the requests that are being processed.
    query_bytes: usize,
    shared: Arc<Shared<H>>,
    /// State shared by the connection's scripts; created for the first script.
    caller: Option<Arc<Caller<H>>>,
    closing: bool,
    /// Whether some command of the batch was sent while WATCH was in effect.
    has_watched: bool,
    /// Whether the connection is registered as a writer, so that RING FENCE waits for its batch to finish.
    is_writer: bool,
    /// The options that the client has set with REPLCONF.
    handshake: Option<Box<Handshake>>,
}

/// A batch that exceeded the threshold of the slow log or the latency monitor.
struct SlowBatch {
    elapsed: Duration,
    commands: usize,
    /// The pipeline index of the batch's first request.
    first_request: usize,
}

/// A pending reply, at its position in the request order.
enum ReplySlot<H: Host> {
    /// Filled by the batch's next reply, which is to this command.
    Batch(Option<CommandId>),
    /// Filled by the batch's next reply, which is to this script.
    Script(Option<CommandId>, Arc<Invocation<H>>),
    /// A reply that is already available.
    Ready(Reply),
    /// The error for a RESTORE with invalid arguments. An EXISTS takes its place in the batch: if the key exists, the
    /// client gets BUSYKEY instead.
    RestoreError(Option<CommandId>, Reply),
    /// Filled by the batch's next reply, which is to EXEC.
    Transaction(PendingExec<H>),
    /// The batch's next reply is to a blocking pop. It is passed on instead of written, because a null means "block".
    PopAttempt(oneshot::Sender<Reply>),
}

impl<H: Host> Connection<H> {
    /// Creates the connection of a newly accepted client.
    pub fn new(
        stream: H::Stream,
        entry: Arc<ClientEntry>,
        host: H,
        shared: Arc<Shared<H>>,
    ) -> Self {
        Self {
            client: Client::new(&shared.hub, Arc::clone(&entry), host.mode()),
            batch: host.new_batch(),
            host,
            cluster_session: H::cluster_session(&shared, &entry.origin),
            quorums: Quorums::default(),
            socket: BufferedSocket::new(stream, Arc::clone(&shared), entry),
            reader: RequestReader::default(),
            slots: Vec::new(),
            view: None,
            request_index: 0,
            batch_start: 0,
            slow_batches: Vec::new(),
            blocked_time: Duration::ZERO,
            stats: PipelineStats::default(),
            last_command: None,
            query_bytes: 0,
            shared,
            caller: None,
            closing: false,
            has_watched: false,
            is_writer: false,
            handshake: None,
        }
    }

    /// Starts with RESP3, for a client in the same process that may not be allowed to send HELLO.
    pub fn use_resp3(&mut self) {
        self.client.set_protocol(Protocol::Resp3);
    }

    /// Serves the client until either side closes the connection.
    pub async fn run(mut self) -> io::Result<()> {
        let mut requests = Requests::default();
        let mut args = Vec::new();
        // Shutdown may have begun before this connection was registered for wake-ups.
        self.closing = self.shared.is_stopping();
        while !self.closing {
            let limit = self.parse_input();
            let has_more = self.reader.complete_count() == limit;
            let before = self.socket.input.len();
            self.reader.take(&mut self.socket.input, &mut requests);
            self.query_bytes = before - self.socket.input.len();
            let commands = requests.len() as u64;
            if commands > 0 {
                self.stats.begin(self.shared.now());
            }
            while !self.closing && requests.next_into(&mut args) {
                self.request_index = requests.consumed() - 1;
                self.prefetch(&requests);
                if self.shared.hub.prechecks.contains(Precheck::SlowLog) {
                    self.dispatch_timed(&mut args).await?;
                } else {
                    self.dispatch(&mut args).await?;
                }
                self.client.end_command(self.last_command);
                self.record_slow(&requests);
            }
            if commands > 0 {
                self.client.record_activity(self.last_command, 0, 0);
            }
            args.clear();
            self.finish_batch().await?;
            self.stats
                .end(&self.shared.command_stats, self.shared.now());
            self.record_slow(&requests);
            // Release the references to the input buffer, so that its memory can be reused.
            requests.clear();
            self.close_on_protocol_error();
            if !self.client.may_stay_open() {
                return Ok(());
            }
            self.client.deliver(&mut self.socket.out);
            if commands > 1 {
                // Let other connections prepare their replies first, so that all are sent in a burst. A client that
                // receives them one by one sleeps in between, and waking it costs more than a small pipeline.
                self.host.store().db().runtime().let_others_go().await;
            }
            self.socket.send().await?;
            self.flush_counters(commands);
            if self.client.entry.outbox.is_closed() || self.shared.is_stopping() {
                return Ok(());
            }
            if has_more || std::mem::take(&mut self.socket.has_unparsed) {
                continue;
            }
            if self.socket.is_eof {
                return Ok(());
            }
            if !self.closing {
                self.await_input().await?;
            }
        }
        Ok(())
    }

    /// If the reader has a protocol error, replies with it and marks the connection for closing.
    fn close_on_protocol_error(&mut self) {
        let Some(error) = self.reader.error() else {
            return;
        };
        match error {
            ProtocolError::Foreign(protocol) => {
                H::on_foreign_protocol(&self.shared, &self.client.entry.origin, *protocol)
            }
            ProtocolError::TooLarge => self.count_query_overflow(),
            ProtocolError::Malformed(_) => {}
        }
        let reply = Reply::Error(format!("ERR {error}").into());
        self.socket.encoder(self.client.protocol).reply(&reply);
        self.closing = true;
    }

    fn count_query_overflow(&self) {
        (self.shared.counters.query_limit_disconnections).fetch_add(1, Relaxed);
    }

    /// Prefetches the keys of a pipeline's next reads. Reads that follow a write run much later, and are prefetched then.
    fn prefetch(&self, requests: &Requests) {
        if self.request_index.is_multiple_of(PREFETCH_KEYS)
            && !requests.is_empty()
            && !self.batch.begins_with_write()
        {
            let count = PREFETCH_KEYS.min(1 + requests.len());
            let keys = (self.request_index..self.request_index + count)
                .filter_map(|request| requests.first_two_args(request))
                .filter_map(|[name, key]| Some((find(name)?, key)))
                .take_while(|(spec, _)| !spec.has_flag(Flag::Write))
                .filter(|(spec, _)| spec.has_flag(Flag::ReadOnly))
                .map(|(_, key)| (self.client.database(), key));
            self.host.prefetch_for_sync_reads(keys);
        }
    }

    /// Parses the buffered input, and returns the limit that it applied to the number of requests.
    fn parse_input(&mut self) -> usize {
        let settings = &self.shared.settings;
        let is_unauthenticated = self.client.needs_authentication();
        self.reader.limits = RequestLimits {
            max_arg_bytes: settings.get_usize(Setting::ProtoMaxBulkLen),
            max_request_bytes: settings.get_usize(Setting::QueryBufferLimit),
            is_unauthenticated,
        };
        // Parse one request at a time until authentication, because the size limits rise after it.
        let limit = match is_unauthenticated {
            true => 1,
            false => MAX_BATCH_COMMANDS,
        };
        self.reader.read(&self.socket.input, limit);
        limit
    }

    /// Waits for input, or for messages to this client.
    async fn await_input(&mut self) -> io::Result<()> {
        let needed_bytes = self.reader.bytes_needed(self.socket.input.len());
        let idle_s = self.client.entry.idle_s(self.shared.hub.clients.now_s());
        let is_idle = idle_s >= BUFFER_RELEASE_IDLE_S && self.socket.input.is_empty();
        if is_idle {
            self.socket.release_buffers();
        }
        let socket = &mut self.socket;
        let received = async {
            match is_idle {
                true => socket.receive_idle().await,
                false => socket.receive(needed_bytes).await,
            }
        };
        let expired = H::expire_idle(&mut self.cluster_session);
        let woken = or(self.client.entry.outbox.woken(), expired);
        interruptible(woken, received).await.unwrap_or(Ok(()))
    }

    fn flush_counters(&mut self, commands: u64) {
        (self.client.entry).add_to_totals(commands, self.socket.bytes_in, self.socket.bytes_out);
        let counters = &self.shared.counters;
        counters.commands.fetch_add(commands, Relaxed);
        let socket = &mut self.socket;
        for (total, local) in [
            (&counters.bytes_in, &mut socket.bytes_in),
            (&counters.bytes_out, &mut socket.bytes_out),
            (&counters.reads, &mut socket.reads),
            (&counters.writes, &mut socket.writes),
        ] {
            total.fetch_add(std::mem::take(local), Relaxed);
        }
    }

    /// Adds a command to the batch, with `slot` for its reply.
    fn push(&mut self, command: Command, slot: ReplySlot<H>) {
        if !self.passes_fence(&command) {
            return self.reject(FENCED);
        }
        if self.batch.is_empty() {
            self.batch_start = self.request_index;
        }
        self.batch.push(command);
        self.slots.push(slot);
    }

    /// In a cluster, returns the redirection for a command that another node must run.
    fn redirect(&mut self, command: &Command) -> Option<Reply> {
        redirect(
            command,
            &self.host,
            &self.cluster_session,
            &mut self.quorums,
            &mut self.view,
        )
    }

    /// Records the keys that the commands read, if client tracking is enabled.
    #[cold]
    fn track(&mut self, commands: &[Command]) {
        let (stale_ranges, hub) = (&self.shared.stale_ranges, &self.shared.hub);
        let is_current = |range| stale_ranges.is_current(range, &self.host, hub);
        self.client.track(commands, is_current);
    }

    /// Rejects a command without executing it.
    fn reject(&mut self, reply: Reply) {
        let reply = self.client.reject(self.last_command, reply);
        self.stats.reject();
        self.reply(reply);
    }

    /// Writes a reply, or queues it behind the pending ones.
    fn reply(&mut self, reply: Reply) {
        if reply.is_error() {
            self.shared.record_reply(&reply);
            self.stats.record_failure(self.stats.current_command());
        }
        if self.slots.is_empty() && !reply.has_long() {
            self.socket.encoder(self.client.protocol).reply(&reply);
        } else {
            self.slots.push(ReplySlot::Ready(reply));
        }
    }
}

/// [`Connection::redirect`], for callers that have borrowed other fields of the connection.
fn redirect<H: Host>(
    command: &Command,
    host: &H,
    cluster_session: &H::ClusterSession,
    quorums: &mut Quorums,
    view: &mut Option<Arc<View>>,
) -> Option<Reply> {
    let reply = host.redirect(command, cluster_session, view);
    if reply.is_none() && command.is_write() {
        quorums.record_write();
    }
    reply
}
