//! One client's connection: read what is there, run all complete commands as one batch, write the replies.

mod admit;
mod batch;
mod blocking;
mod dispatch;
mod exec;
mod own;
mod pubsub;
mod replica;
mod scripts;
mod sentinel;
mod transaction;
mod wait;
mod wire;
mod writer;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_lite::future::or;
use trilith_cluster::ring::driver::{CommandBatch, View};
use trilith_redis::command::table::find;
use trilith_redis::command::{Command, Flag, Protocol, Reply};
use trilith_redis::resp::{ProtocolError, RequestLimits, RequestReader, Requests};
use trilith_session::clients::{BUFFER_RELEASE_IDLE_S, ClientEntry};
use trilith_session::{Client, CommandId, Precheck};
use trilith_store::Runtime as _;

use super::fence::FENCED;
use super::live::Setting;
use super::replicas::Handshake;
use super::scripting::{Caller, Invocation};
use super::shared::Shared;
use super::watch::Round;
use crate::Host;
use crate::consistency::Quorums;
use crate::wait::unless;

use exec::Pending;
use wire::Wire;

/// The most commands in a batch: others get their turn, and replies begin to flow.
const BATCH_MAX: usize = 1024;

/// How many keys of a pipeline of reads are prefetched together.
const PREFETCH_KEYS: usize = 32;

/// One client's connection.
pub struct Connection<H: Host> {
    host: H,
    client: Client,
    /// What the client has said about the cluster.
    cluster_session: H::ClusterSession,
    quorums: Quorums,
    wire: Wire<H>,
    reader: RequestReader,
    /// Commands that wait to be run.
    batch: CommandBatch,
    /// Where their replies go, and the replies of others among them.
    slots: Vec<Slot<H>>,
    /// The cluster as it was when the first command of the batch was looked at.
    view: Option<Arc<View>>,
    /// Which request is being taken, and which one the batch began with.
    request: usize,
    first: usize,
    /// What took long.
    slow: Vec<Slow>,
    /// How long the last blocking command has taken, which the slow log leaves out.
    waited: Duration,
    /// What was sent in one piece, to be counted.
    round: Round,
    /// The last command.
    last: Option<CommandId>,
    /// The bytes of the requests that are being answered.
    query_bytes: usize,
    shared: Arc<Shared<H>>,
    /// What its scripts share, from the first one on.
    caller: Option<Arc<Caller<H>>>,
    closing: bool,
    /// Whether some command of the batch was sent while keys were watched.
    has_watched: bool,
    /// Whether RING FENCE has to wait for the batch.
    is_writer: bool,
    /// What it has said with REPLCONF.
    handshake: Option<Box<Handshake>>,
}

/// A batch that took long.
struct Slow {
    took: Duration,
    /// How many commands it had.
    commands: usize,
    /// The request that it began with.
    first: usize,
}

/// The place of one reply.
enum Slot<H: Host> {
    /// The next reply of the batch, to this command.
    Batch(Option<CommandId>),
    /// Likewise, to a script.
    Script(Option<CommandId>, Arc<Invocation<H>>),
    /// A reply that is known already.
    Known(Reply),
    /// This reply to a RESTORE, unless the next one of the batch says that its key is there.
    Unless(Option<CommandId>, Reply),
    /// The next reply of the batch, which is EXEC's.
    Transaction(Pending<H>),
}

impl<H: Host> Connection<H> {
    /// For a client that has just connected.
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
            wire: Wire::new(stream, Arc::clone(&shared), entry),
            reader: RequestReader::default(),
            slots: Vec::new(),
            view: None,
            request: 0,
            first: 0,
            slow: Vec::new(),
            waited: Duration::ZERO,
            round: Round::default(),
            last: None,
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

    /// Serves the client until one side ends it.
    pub async fn run(mut self) -> io::Result<()> {
        let mut requests = Requests::default();
        let mut words = Vec::new();
        // It may have begun before this connection was there to be woken.
        self.closing = self.shared.is_stopping();
        while !self.closing {
            let most = self.read();
            let more = self.reader.complete_count() == most;
            let before = self.wire.input.len();
            self.reader.take(&mut self.wire.input, &mut requests);
            self.query_bytes = before - self.wire.input.len();
            let commands = requests.len() as u64;
            if commands > 0 {
                self.round.begin(self.shared.now());
            }
            while !self.closing && requests.next_into(&mut words) {
                self.request = requests.consumed() - 1;
                self.prefetch(&requests);
                if self.shared.hub.prechecks.contains(Precheck::SlowLog) {
                    self.take_timed(&mut words).await?;
                } else {
                    self.take(&mut words).await?;
                }
                self.client.end_command(self.last);
                self.note_slow(&requests);
            }
            if commands > 0 {
                self.client.record_activity(self.last, 0, 0);
            }
            words.clear();
            self.finish_batch().await?;
            self.round.end(&self.shared.calls, self.shared.now());
            self.note_slow(&requests);
            // Let go of the input, so that its room can be used again.
            requests.clear();
            self.close_on_protocol_error();
            if !self.client.may_stay_open() {
                return Ok(());
            }
            self.client.deliver(&mut self.wire.out);
            if commands > 1 {
                // Other connections prepare their replies first, so that all are sent in a burst. A client that gets
                // them one by one sleeps in between, and waking it costs more than a small pipeline.
                self.host.store().db().runtime().let_others_go().await;
            }
            self.wire.send().await?;
            self.count(commands);
            if self.client.entry.outbox.is_closed() || self.shared.is_stopping() {
                return Ok(());
            }
            if more || std::mem::take(&mut self.wire.unread) {
                continue;
            }
            if self.wire.ended {
                return Ok(());
            }
            if !self.closing {
                self.wait().await?;
            }
        }
        Ok(())
    }

    /// Replies with the reader's error, if it has one, and has the connection end.
    fn close_on_protocol_error(&mut self) {
        let Some(error) = self.reader.error() else {
            return;
        };
        match error {
            ProtocolError::Foreign(spoke) => {
                H::report_foreign(&self.shared, &self.client.entry.origin, *spoke)
            }
            ProtocolError::TooLarge => self.count_query_overflow(),
            ProtocolError::Malformed(_) => {}
        }
        let reply = Reply::Error(format!("ERR {error}").into());
        self.wire.encoder(self.client.protocol).reply(&reply);
        self.closing = true;
    }

    fn count_query_overflow(&self) {
        (self.shared.counters.query_limit_disconnections).fetch_add(1, Relaxed);
    }

    /// Prefetches the keys of a pipeline's next reads. Those after a write run much later, and are prefetched then.
    fn prefetch(&self, requests: &Requests) {
        if self.request.is_multiple_of(PREFETCH_KEYS)
            && !requests.is_empty()
            && !self.batch.begins_with_write()
        {
            let next = self.request..self.request + PREFETCH_KEYS.min(1 + requests.len());
            let keys = next
                .filter_map(|request| requests.first_two_args(request))
                .filter_map(|[name, key]| Some((find(name)?, key)))
                .take_while(|(spec, _)| !spec.has_flag(Flag::Write))
                .filter(|(spec, _)| spec.has_flag(Flag::ReadOnly))
                .map(|(_, key)| (self.client.database(), key));
            self.host.store().prefetch(keys);
        }
    }

    /// Reads what has come, up to so many requests as it says.
    fn read(&mut self) -> usize {
        let live = &self.shared.live;
        let is_stranger = self.client.needs_authentication();
        self.reader.limits = RequestLimits {
            max_arg_bytes: live.size(Setting::ProtoMaxBulkLen),
            max_request_bytes: live.size(Setting::QueryBufferLimit),
            is_unauthenticated: is_stranger,
        };
        // What follows a password may be longer than what comes before it.
        let most = if is_stranger { 1 } else { BATCH_MAX };
        self.reader.read(&self.wire.input, most);
        most
    }

    /// Waits for input, or for messages to this client.
    async fn wait(&mut self) -> io::Result<()> {
        let wanted = self.reader.bytes_needed(self.wire.input.len());
        let idle_s = self.client.entry.idle_s(self.shared.hub.clients.now_s());
        let rests = idle_s >= BUFFER_RELEASE_IDLE_S && self.wire.input.is_empty();
        if rests {
            self.wire.rest();
        }
        let wire = &mut self.wire;
        let received = async {
            match rests {
                true => wire.receive_at_rest().await,
                false => wire.receive(wanted).await,
            }
        };
        let woken = or(
            self.client.entry.outbox.woken(),
            H::lapse(&mut self.cluster_session),
        );
        unless(woken, received).await.unwrap_or(Ok(()))
    }

    fn count(&mut self, commands: u64) {
        (self.client.entry).add_to_totals(commands, self.wire.bytes_in, self.wire.bytes_out);
        let counters = &self.shared.counters;
        counters.commands.fetch_add(commands, Relaxed);
        let wire = &mut self.wire;
        for (total, own) in [
            (&counters.bytes_in, &mut wire.bytes_in),
            (&counters.bytes_out, &mut wire.bytes_out),
            (&counters.reads, &mut wire.reads),
            (&counters.writes, &mut wire.writes),
        ] {
            total.fetch_add(std::mem::take(own), Relaxed);
        }
    }

    /// Adds a command to the batch, whose reply belongs into `slot`.
    fn push(&mut self, command: Command, slot: Slot<H>) {
        if !self.passes_fence(&command) {
            return self.refuse(FENCED);
        }
        if self.batch.is_empty() {
            self.first = self.request;
        }
        self.batch.push(command);
        self.slots.push(slot);
    }

    /// In a cluster, the reply to a command that is for another node to run.
    fn redirect(&mut self, command: &Command) -> Option<Reply> {
        redirect(
            command,
            &self.host,
            &self.cluster_session,
            &mut self.quorums,
            &mut self.view,
        )
    }

    /// Remembers what the client reads, if it wants to hear when that changes.
    #[cold]
    fn track(&mut self, commands: &[Command]) {
        let sees = |range| {
            self.shared
                .stale_ranges
                .is_current(range, &self.host, &self.shared.hub)
        };
        self.client.track(commands, sees);
    }

    /// Answers a command that is not run.
    fn refuse(&mut self, reply: Reply) {
        let reply = self.client.reject(self.last, reply);
        self.round.reject();
        self.reply(reply);
    }

    /// Puts a reply behind those that wait.
    fn reply(&mut self, reply: Reply) {
        if reply.is_error() {
            self.shared.note_reply(&reply);
            self.round.fail(self.round.which());
        }
        if self.slots.is_empty() && !reply.has_long() {
            self.wire.encoder(self.client.protocol).reply(&reply);
        } else {
            self.slots.push(Slot::Known(reply));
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
        quorums.writes();
    }
    reply
}
