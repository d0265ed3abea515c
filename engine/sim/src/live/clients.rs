//! Clients of a ring: each request goes to a chosen node, which answers it as a server would, whichever node leads the
//! key's range.

use std::pin::Pin;

use bytes::Bytes;

use super::action::{Load, Number, Pattern};
use super::events::{Kind, Row};
use super::options::invalid;
use super::record::Part;
use super::ring::{Due, Ring};
use crate::checkers::Outcome;
use crate::digest::hash_reply;
use crate::dispatch;
use crate::requests::{Request, Requests, classify, range_of};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::{Consistency, ImportResult, Service};
use trilith_redis::command::table::{Group, find};
use trilith_redis::command::{Command, Parsed, Reply, Session, parse, parse_database};
use trilith_store::random::Random;
use trilith_store::task::Task;
use trilith_store::{Error, Result};

/// Requests that may be open; a load waits while there are more.
const MAX_OPEN_REQUESTS: usize = 2_000;
/// Answers that are kept until they are taken.
const MAX_ANSWERS: usize = 10_000;
/// Requests a second, at most.
const MAX_REQUESTS_PER_S: u32 = 10_000;
/// The longest value that a load writes.
const MAX_VALUE_BYTES: u32 = 64 << 10;

const NO_SCRIPTS: Reply = Reply::error(
    "scripts and functions need a server: the simulated cluster has no Lua interpreter",
);
const REFUSED: Reply = Reply::error("REFUSED connection refused; the command was not executed");
const BROKEN_READ: Reply = Reply::error("BROKEN connection lost before the reply arrived");
const BROKEN_WRITE: Reply =
    Reply::error("UNKNOWN connection lost; the write may or may not take effect");

/// The service of a node without Lua. A leader that has no service also rejects forwarded writes that may be large, such
/// as COPY and LREM.
pub(super) struct NoScripts;

impl Service for NoScripts {
    fn import_script(&self, _: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        Box::pin(async { ImportResult::Rejected(NO_SCRIPTS) })
    }
}

/// An answer to a request.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The request.
    pub id: u64,
    /// The node that was asked.
    pub node: Number,
    /// When it was asked, in virtual microseconds.
    pub asked_us: u64,
    /// When it was answered.
    pub answered_us: u64,
    /// The answer.
    pub reply: Reply,
}

/// What has been counted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) asked: u64,
    pub(super) acknowledged: u64,
    pub(super) answered: u64,
    pub(super) refused: u64,
    pub(super) unknown: u64,
}

/// What the ring keeps about a request until it is answered.
pub(super) struct Context {
    pub(super) asked_us: u64,
    pub(super) is_write: bool,
    range: Option<RangeId>,
    /// The answer is to be kept for [`Ring::take_answers`].
    is_wanted: bool,
    parts: Vec<Part>,
}

/// See the module.
pub(super) struct Clients {
    random: Random,
    pub(super) requests: Requests<Context>,
    /// The database of the last SELECT: it holds for what is asked of any node, but not for a load.
    database: u8,
    answers: Vec<Answer>,
    pub(super) counts: Counts,
    pub(super) load: Load,
    /// Tells this load from earlier ones.
    load_serial: u64,
    /// Requests that the load has generated.
    drawn: u64,
}

impl Clients {
    pub(super) fn new(random: Random) -> Self {
        Self {
            random,
            requests: Requests::new(),
            database: 0,
            answers: Vec::new(),
            counts: Counts::default(),
            load: Load::default(),
            load_serial: 0,
            drawn: 0,
        }
    }
}

fn is_about_scripts(name: &[u8]) -> bool {
    find(name).is_some_and(|spec| spec.group == Group::Scripting)
}

/// The error for words that are no command.
fn rejection(reply: Reply) -> Error {
    match reply {
        Reply::Error(text) => invalid("sending a command", text),
        other => invalid("sending a command", format!("{other:?}")),
    }
}

impl Ring {
    /// Sends a client's words to a machine's node. Returns the request's number.
    pub(super) fn ask(&mut self, index: usize, words: &[Bytes], how: Consistency) -> Result<u64> {
        match parse(&mut words.to_vec()).map_err(rejection)? {
            Parsed::Store(command) => {
                let command = command.in_database(self.clients.database);
                Ok(self.send_request(index, command, how, true))
            }
            Parsed::Session(Session::Select) => {
                self.clients.database = parse_database(&words[1]).map_err(rejection)?;
                let request = self.create_request(index, false, None, true);
                Ok(self.answer(request, Some(Reply::OK)))
            }
            Parsed::Session(_) if is_about_scripts(&words[0]) => Err(rejection(NO_SCRIPTS)),
            Parsed::Session(_) => Err(rejection(Reply::error(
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
        is_wanted: bool,
    ) -> Request<Context> {
        let (asked_us, node) = (self.cluster.now_us, self.cluster.machines[index].number);
        let context = Context {
            asked_us,
            is_write,
            range,
            is_wanted,
            parts: Vec::new(),
        };
        let request = self.clients.requests.create(index, context);
        let id = request.id;
        self.clients.counts.asked += 1;
        self.cluster.digest.add_all([asked_us, id, u64::from(node)]);
        let row = Row {
            node,
            range,
            id,
            detail: f64::from(u8::from(is_write)),
            ..Row::default()
        };
        self.trace(Kind::Asked, row);
        request
    }

    /// Sends a command to a machine's node. Returns the request id.
    fn send_request(
        &mut self,
        index: usize,
        command: Command,
        how: Consistency,
        is_wanted: bool,
    ) -> u64 {
        let mut request = self.create_request(
            index,
            command.is_write(),
            range_of(&command, self.cluster.mode()),
            is_wanted,
        );
        let (id, cluster) = (request.id, &self.cluster);
        let machine = &cluster.machines[index];
        if machine.node.is_none() {
            return self.answer(request, Some(REFUSED));
        }
        // A weak read may return old data, so it is not checked.
        if !how.weak {
            request.context.parts = self.record.invoke(machine.number, &command, cluster.now_us);
        }
        self.clients
            .requests
            .send(cluster, request, |node| async move {
                dispatch::execute_unencoded(&node, command, how).await
            });
        id
    }

    pub(super) fn receive_reply(&mut self, id: u64, reply: Reply) {
        if let Some(request) = self.clients.requests.open.remove(&id) {
            self.answer(request, Some(reply));
        }
    }

    /// Breaks the connections to a machine.
    pub(super) fn disconnect(&mut self, index: usize) {
        for request in self.clients.requests.disconnect(index) {
            self.answer(request, None);
        }
    }

    /// Completes a request with its reply, or with `None` if its connection broke. Returns the request id.
    fn answer(&mut self, request: Request<Context>, reply: Option<Reply>) -> u64 {
        let Request {
            id,
            machine,
            context,
        } = request;
        let (now_us, node) = (self.cluster.now_us, self.cluster.machines[machine].number);
        let result = classify(context.is_write, reply.as_ref());
        let counts = &mut self.clients.counts;
        let (count, detail) = match result {
            Ok(_) if context.is_write => (&mut counts.acknowledged, 0.0),
            Ok(_) => (&mut counts.answered, 0.0),
            Err(Outcome::Unknown) => (&mut counts.unknown, 2.0),
            Err(_) => (&mut counts.refused, 1.0),
        };
        *count += 1;
        self.record.finish(&context.parts, result, now_us);
        let reply = reply.unwrap_or(match context.is_write {
            true => BROKEN_WRITE,
            false => BROKEN_READ,
        });
        self.cluster
            .digest
            .add_all([now_us, id, hash_reply(&reply)]);
        let row = Row {
            node,
            range: context.range,
            id,
            detail,
            more: context.asked_us as f64 / 1000.0,
            ..Row::default()
        };
        self.trace(Kind::Answered, row);
        if context.is_wanted && self.clients.answers.len() < MAX_ANSWERS {
            self.clients.answers.push(Answer {
                id,
                node,
                asked_us: context.asked_us,
                answered_us: now_us,
                reply,
            });
        }
        id
    }

    /// Answers since the last call; those to a load are counted and not kept.
    pub fn take_answers(&mut self) -> Vec<Answer> {
        std::mem::take(&mut self.clients.answers)
    }

    /// Checks a load's limits.
    pub(super) fn check_load(load: &Load) -> Result<()> {
        let wrong = |detail: String| Err(invalid("setting the load", detail));
        if load.per_s == 0 {
            return Ok(());
        }
        if load.per_s > MAX_REQUESTS_PER_S {
            return wrong(format!(
                "{} requests per second exceeds the maximum of {MAX_REQUESTS_PER_S}",
                load.per_s
            ));
        }
        if load.keys == 0 {
            return wrong("the number of keys must be at least 1".into());
        }
        if load.reads_percent > 100 {
            return wrong(format!(
                "reads must be 0 to 100%, got {}%",
                load.reads_percent
            ));
        }
        if load.value_bytes > MAX_VALUE_BYTES {
            return wrong(format!(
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
        clients.drawn = 0;
        if load.per_s > 0 {
            let serial = clients.load_serial;
            self.cluster.schedule_after(1, Due::Load(serial));
        }
    }

    /// Sends the next request of the load.
    pub(super) fn send_load_request(&mut self, serial: u64) {
        if serial != self.clients.load_serial {
            return;
        }
        let Load {
            per_s,
            keys,
            pattern,
            ..
        } = self.clients.load;
        if pattern == Pattern::Sequence && self.clients.drawn >= u64::from(keys) {
            return self.set_load(Load::default());
        }
        let apart_us = (1_000_000 / u64::from(per_s.max(1))).max(1);
        let next_us = apart_us / 2 + self.clients.random.below(apart_us + 1);
        self.cluster
            .schedule_after(next_us.max(1), Due::Load(serial));
        let running = self.cluster.indexes(|machine| machine.accepts_clients());
        if running.is_empty() || self.clients.requests.open.len() >= MAX_OPEN_REQUESTS {
            return;
        }
        let index = running[self.clients.random.index(running.len())];
        let command = self.draw();
        self.send_request(index, command, Consistency::default(), false);
    }

    fn draw(&mut self) -> Command {
        let clients = &mut self.clients;
        let Load {
            keys,
            pattern,
            reads_percent,
            value_bytes,
            ..
        } = clients.load;
        let number = match pattern {
            Pattern::Sequence => clients.drawn,
            Pattern::Hot if clients.random.coin_flip() => 0,
            _ => clients.random.below(u64::from(keys)),
        };
        clients.drawn += 1;
        let key: Bytes = format!("user:{number:03}").into();
        let reads =
            pattern != Pattern::Sequence && clients.random.below(100) < u64::from(reads_percent);
        if reads {
            return Command::Get(key);
        }
        let (serial, drawn) = (clients.load_serial, clients.drawn);
        let width = value_bytes as usize;
        let value = format!("{:<width$}", format!("v{serial}.{drawn}"));
        Command::set(key, value.into(), trilith_redis::command::Expiry::Clear)
    }
}
