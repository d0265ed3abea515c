//! A ring's clients. Each request goes to a chosen node, which replies as a server would, whether or not it leads the key's
//! range.

use std::pin::Pin;

use bytes::Bytes;

use super::action::{Load, NodeNumber, Pattern};
use super::events::{Kind, Row};
use super::options::invalid;
use super::recorder::KeyOp;
use super::ring::{Ring, ScheduledEvent};
use crate::checkers::Outcome;
use crate::digest::hash_reply;
use crate::dispatch::execute_unencoded;
use crate::requests::{Request, Requests, classify, range_of};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::{Consistency, ImportResult, Service};
use trilith_redis::command::table::{Group, find};
use trilith_redis::command::{
    Command, Expiry, Parsed, Reply, SessionCommand, parse, parse_database,
};
use trilith_store::random::Random;
use trilith_store::task::Task;
use trilith_store::{Error, Result};

/// A load sends no requests while this many are outstanding.
const MAX_OPEN_REQUESTS: usize = 2_000;
/// The capacity of the buffer for [`Ring::take_replies`].
const MAX_REPLIES: usize = 10_000;
const MAX_REQUESTS_PER_S: u32 = 10_000;
/// The longest value that a load writes.
const MAX_VALUE_BYTES: u32 = 64 << 10;

const NO_SCRIPTS: Reply = Reply::error(
    "scripts and functions need a server: the simulated cluster has no Lua interpreter",
);
const REFUSED: Reply = Reply::error("REFUSED connection refused; the command was not executed");
const READ_INTERRUPTED: Reply = Reply::error("BROKEN connection lost before the reply arrived");
const WRITE_INTERRUPTED: Reply =
    Reply::error("UNKNOWN connection lost; the write may or may not take effect");

/// A [`Service`] that rejects all scripts, for a node without Lua. It is needed because a leader without any service also
/// rejects forwarded writes that may be large, such as COPY and LREM.
pub(super) struct NoScripts;

impl Service for NoScripts {
    fn import_script(&self, _: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        Box::pin(async { ImportResult::Rejected(NO_SCRIPTS) })
    }
}

/// The reply to a client's request, with its timing.
#[derive(Clone, Debug)]
pub struct ClientReply {
    /// The id of the request.
    pub id: u64,
    /// The node that received the request.
    pub node: NodeNumber,
    /// The virtual time at which the request was sent.
    pub sent_us: u64,
    /// The virtual time at which the reply arrived.
    pub replied_us: u64,
    /// The node's reply, or an error if the connection failed.
    pub reply: Reply,
}

/// The number of requests sent, and of completed requests by outcome.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequestCounts {
    pub(super) sent: u64,
    pub(super) acknowledged_writes: u64,
    pub(super) completed_reads: u64,
    pub(super) rejected: u64,
    pub(super) unknown: u64,
}

pub(super) struct RequestState {
    pub(super) sent_us: u64,
    pub(super) is_write: bool,
    range: Option<RangeId>,
    /// Whether to buffer the reply for [`Ring::take_replies`].
    keeps_reply: bool,
    key_ops: Vec<KeyOp>,
}

pub(super) struct Clients {
    random: Random,
    pub(super) requests: Requests<RequestState>,
    /// The database of the last SELECT. It applies to requests to any node, but not to a load.
    database: u8,
    replies: Vec<ClientReply>,
    pub(super) counts: RequestCounts,
    pub(super) load: Load,
    /// Distinguishes the current load from earlier ones.
    load_serial: u64,
    /// The number of requests that the current load has generated.
    generated: u64,
}

impl Clients {
    pub(super) fn new(random: Random) -> Self {
        Self {
            random,
            requests: Requests::new(),
            database: 0,
            replies: Vec::new(),
            counts: RequestCounts::default(),
            load: Load::default(),
            load_serial: 0,
            generated: 0,
        }
    }
}

fn is_scripting_command(name: &[u8]) -> bool {
    find(name).is_some_and(|spec| spec.group == Group::Scripting)
}

/// Converts the error reply to an invalid command into an [`Error`].
fn to_error(reply: Reply) -> Error {
    match reply {
        Reply::Error(text) => invalid("sending a command", text),
        other => invalid("sending a command", format!("{other:?}")),
    }
}

impl Ring {
    /// Parses a command and sends it to a machine's node. Returns the request id.
    pub(super) fn send_command(
        &mut self,
        index: usize,
        args: &[Bytes],
        consistency: Consistency,
    ) -> Result<u64> {
        match parse(&mut args.to_vec()).map_err(to_error)? {
            Parsed::Store(command) => {
                let command = command.in_database(self.clients.database);
                Ok(self.send_request(index, command, consistency, true))
            }
            Parsed::Session(SessionCommand::Select) => {
                self.clients.database = parse_database(&args[1]).map_err(to_error)?;
                let request = self.create_request(index, false, None, true);
                Ok(self.complete_request(request, Some(Reply::OK)))
            }
            Parsed::Session(_) if is_scripting_command(&args[0]) => Err(to_error(NO_SCRIPTS)),
            Parsed::Session(_) => Err(to_error(Reply::error(
                "this command needs a server connection and is not available in the simulated cluster",
            ))),
        }
    }

    /// Creates a request, counts it and adds it to the trace.
    fn create_request(
        &mut self,
        index: usize,
        is_write: bool,
        range: Option<RangeId>,
        keeps_reply: bool,
    ) -> Request<RequestState> {
        let (sent_us, node) = (self.cluster.now_us, self.cluster.machines[index].number);
        let context = RequestState {
            sent_us,
            is_write,
            range,
            keeps_reply,
            key_ops: Vec::new(),
        };
        let request = self.clients.requests.create(index, context);
        let id = request.id;
        self.clients.counts.sent += 1;
        self.cluster.digest.add_all([sent_us, id, u64::from(node)]);
        let row = Row {
            node,
            range,
            id,
            detail: f64::from(u8::from(is_write)),
            ..Row::default()
        };
        self.trace(Kind::Requested, row);
        request
    }

    /// Sends a command to a machine's node. Returns the request id.
    fn send_request(
        &mut self,
        index: usize,
        command: Command,
        consistency: Consistency,
        keeps_reply: bool,
    ) -> u64 {
        let range = range_of(&command, self.cluster.mode());
        let mut request = self.create_request(index, command.is_write(), range, keeps_reply);
        let (id, cluster) = (request.id, &self.cluster);
        let machine = &cluster.machines[index];
        if machine.node.is_none() {
            return self.complete_request(request, Some(REFUSED));
        }
        // A weak read may return old data, so it is not checked.
        if !consistency.weak {
            let (node, now_us) = (machine.number, cluster.now_us);
            request.context.key_ops = self.recorder.invoke(node, &command, now_us);
        }
        let execute = |node| async move { execute_unencoded(&node, command, consistency).await };
        self.clients.requests.send(cluster, request, execute);
        id
    }

    pub(super) fn receive_reply(&mut self, id: u64, reply: Reply) {
        if let Some(request) = self.clients.requests.in_flight.remove(&id) {
            self.complete_request(request, Some(reply));
        }
    }

    /// Breaks the connections to a machine.
    pub(super) fn disconnect(&mut self, index: usize) {
        for request in self.clients.requests.disconnect(index) {
            self.complete_request(request, None);
        }
    }

    /// Completes a request with its reply, or with `None` if its connection broke. Returns the request id.
    fn complete_request(&mut self, request: Request<RequestState>, reply: Option<Reply>) -> u64 {
        let (id, context) = (request.id, request.context);
        let node = self.cluster.machines[request.machine].number;
        let now_us = self.cluster.now_us;
        let result = classify(context.is_write, reply.as_ref());
        let counts = &mut self.clients.counts;
        let (count, detail) = match result {
            Ok(_) if context.is_write => (&mut counts.acknowledged_writes, 0.0),
            Ok(_) => (&mut counts.completed_reads, 0.0),
            Err(Outcome::Unknown) => (&mut counts.unknown, 2.0),
            Err(_) => (&mut counts.rejected, 1.0),
        };
        *count += 1;
        self.recorder.finish(&context.key_ops, result, now_us);
        let reply = reply.unwrap_or(match context.is_write {
            true => WRITE_INTERRUPTED,
            false => READ_INTERRUPTED,
        });
        let digest_input = [now_us, id, hash_reply(&reply)];
        self.cluster.digest.add_all(digest_input);
        let row = Row {
            node,
            range: context.range,
            id,
            detail,
            detail2: context.sent_us as f64 / 1000.0,
            ..Row::default()
        };
        self.trace(Kind::Replied, row);
        if context.keeps_reply && self.clients.replies.len() < MAX_REPLIES {
            self.clients.replies.push(ClientReply {
                id,
                node,
                sent_us: context.sent_us,
                replied_us: now_us,
                reply,
            });
        }
        id
    }

    /// Returns the replies since the last call. Replies to a load are only counted.
    pub fn take_replies(&mut self) -> Vec<ClientReply> {
        std::mem::take(&mut self.clients.replies)
    }

    pub(super) fn check_load(load: &Load) -> Result<()> {
        let reject = |detail: String| Err(invalid("setting the load", detail));
        if load.per_s == 0 {
            return Ok(());
        }
        if load.per_s > MAX_REQUESTS_PER_S {
            return reject(format!(
                "{} requests per second exceeds the maximum of {MAX_REQUESTS_PER_S}",
                load.per_s
            ));
        }
        if load.keys == 0 {
            return reject("the number of keys must be at least 1".into());
        }
        if load.reads_percent > 100 {
            let percent = load.reads_percent;
            return reject(format!("reads must be 0 to 100%, got {percent}%"));
        }
        if load.value_bytes > MAX_VALUE_BYTES {
            return reject(format!(
                "value size of {} bytes exceeds the maximum of {MAX_VALUE_BYTES}",
                load.value_bytes
            ));
        }
        Ok(())
    }

    pub(super) fn set_load(&mut self, load: Load) {
        let clients = &mut self.clients;
        clients.load = load;
        clients.load_serial += 1;
        clients.generated = 0;
        if load.per_s > 0 {
            let serial = clients.load_serial;
            self.cluster.schedule_after(1, ScheduledEvent::Load(serial));
        }
    }

    pub(super) fn send_load_request(&mut self, serial: u64) {
        if serial != self.clients.load_serial {
            return;
        }
        let load = self.clients.load;
        if load.pattern == Pattern::Sequence && self.clients.generated >= u64::from(load.keys) {
            return self.set_load(Load::default());
        }
        let interval_us = (1_000_000 / u64::from(load.per_s.max(1))).max(1);
        let next_us = interval_us / 2 + self.clients.random.below(interval_us + 1);
        let next = ScheduledEvent::Load(serial);
        self.cluster.schedule_after(next_us.max(1), next);
        let running = self.cluster.indexes(|machine| machine.accepts_clients());
        if running.is_empty() || self.clients.requests.in_flight.len() >= MAX_OPEN_REQUESTS {
            return;
        }
        let index = running[self.clients.random.index(running.len())];
        let command = self.generate_command();
        self.send_request(index, command, Consistency::default(), false);
    }

    fn generate_command(&mut self) -> Command {
        let clients = &mut self.clients;
        let load = clients.load;
        let number = match load.pattern {
            Pattern::Sequence => clients.generated,
            Pattern::Hot if clients.random.coin_flip() => 0,
            _ => clients.random.below(u64::from(load.keys)),
        };
        clients.generated += 1;
        let key: Bytes = format!("user:{number:03}").into();
        let may_read = load.pattern != Pattern::Sequence;
        if may_read && clients.random.below(100) < u64::from(load.reads_percent) {
            return Command::Get(key);
        }
        let (serial, generated) = (clients.load_serial, clients.generated);
        let width = load.value_bytes as usize;
        let value = format!("{:<width$}", format!("v{serial}.{generated}"));
        Command::set(key, value.into(), Expiry::Clear)
    }
}
