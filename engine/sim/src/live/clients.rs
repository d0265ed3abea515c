//! Clients of a ring: each request goes to a chosen node, which answers it as a server would, whichever node leads the
//! key's range.

use bytes::Bytes;

use super::action::{Load, Number, Pattern};
use super::events::{Kind, Row};
use super::options::invalid;
use super::record::Part;
use super::ring::{Due, Ring};
use super::verdict::is_unknown;
use crate::digest::hash_reply;
use crate::wire::Output;
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::table::{Group, find};
use trilith_redis::command::{Command, Parsed, Reply, Session, check_database, parse};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, Result};

/// Requests that may be open; a load waits while there are more.
const OPEN_MOST: usize = 2_000;
/// Answers that are kept until they are taken.
const ANSWERS_MOST: usize = 10_000;
/// Requests a second, at most.
const PER_S_MOST: u32 = 10_000;
/// The longest value that a load writes.
const VALUE_BYTES_MOST: u32 = 64 << 10;

const NO_SCRIPTS: Reply =
    Reply::error("scripts and functions need a server: a ring in a page has no Lua");
const REFUSED: Reply = Reply::error("REFUSED nobody takes connections there: nothing was done");
const BROKEN_READ: Reply = Reply::error("BROKEN the connection broke before the answer came");
const BROKEN_WRITE: Reply =
    Reply::error("UNKNOWN the connection broke: the write may or may not take effect");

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

/// A request without an answer.
pub(super) struct Open {
    pub(super) index: usize,
    pub(super) asked_us: u64,
    pub(super) is_write: bool,
    pub(super) range: Option<RangeId>,
    /// The answer is to be kept for [`Ring::take_answers`].
    is_wanted: bool,
    parts: Vec<Part>,
}

/// See the module.
pub(super) struct Clients {
    random: Random,
    pub(super) requests: SortedMap<u64, Open>,
    next_id: u64,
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
            requests: SortedMap::new(),
            next_id: 1,
            database: 0,
            answers: Vec::new(),
            counts: Counts::default(),
            load: Load::default(),
            load_serial: 0,
            drawn: 0,
        }
    }

    pub(super) fn open(&self) -> usize {
        self.requests.len()
    }
}

fn is_about_scripts(name: &[u8]) -> bool {
    find(name).is_some_and(|spec| spec.group == Group::Scripting)
}

/// The error for words that are no command.
fn refusal(reply: Reply) -> Error {
    match reply {
        Reply::Error(text) => invalid("asking a node", text),
        other => invalid("asking a node", format!("{other:?}")),
    }
}

impl Ring {
    /// Sends a client's words to a machine's node. Returns the request's number.
    pub(super) fn ask(&mut self, index: usize, words: &[Bytes], how: Consistency) -> Result<u64> {
        match parse(&mut words.to_vec()).map_err(refusal)? {
            Parsed::Store(command) => {
                let command = command.in_database(self.clients.database);
                Ok(self.send_request(index, command, how, true))
            }
            Parsed::Session(Session::Select) => {
                self.clients.database = check_database(&words[1]).map_err(refusal)?;
                let (id, open) = self.open_request(index, false, None, true);
                self.answer_to(id, open, &Reply::OK, None);
                Ok(id)
            }
            Parsed::Session(_) if is_about_scripts(&words[0]) => Err(refusal(NO_SCRIPTS)),
            Parsed::Session(_) => Err(refusal(Reply::error(
                "this command is about a connection, and there are none",
            ))),
        }
    }

    /// Numbers, counts and traces a new request.
    fn open_request(
        &mut self,
        index: usize,
        is_write: bool,
        range: Option<RangeId>,
        is_wanted: bool,
    ) -> (u64, Open) {
        let id = self.clients.next_id;
        self.clients.next_id += 1;
        self.clients.counts.asked += 1;
        let number = self.cluster.machines[index].number;
        self.cluster
            .digest
            .add_all([self.cluster.now_us, id, u64::from(number)]);
        let row = Row {
            node: number,
            range,
            id,
            detail: f64::from(u8::from(is_write)),
            ..Row::default()
        };
        self.events.add(self.cluster.now_us, Kind::Asked, row);
        let open = Open {
            index,
            asked_us: self.cluster.now_us,
            is_write,
            range,
            is_wanted,
            parts: Vec::new(),
        };
        (id, open)
    }

    /// Sends a request to a machine's node. Returns the request's number.
    fn send_request(
        &mut self,
        index: usize,
        command: Command,
        how: Consistency,
        is_wanted: bool,
    ) -> u64 {
        let range = command
            .keys()
            .next()
            .map(|key| RangeId::from(range_of_slot(slot_of(key))));
        let (id, mut open) = self.open_request(index, command.is_write(), range, is_wanted);
        let machine = &self.cluster.machines[index];
        if machine.node.is_none() {
            self.answer_to(id, open, &REFUSED, None);
            return id;
        }
        // A weak read may return old data, so it is not judged.
        if !how.weak {
            open.parts = self
                .record
                .invoke(machine.number, &command, self.cluster.now_us);
        }
        self.clients.requests.insert(id, open);
        self.cluster.call(index, |node| async move {
            let reply = node
                .execute_blocking(command, how, std::future::pending())
                .await;
            Output::Answered(id, reply)
        });
        id
    }

    /// Takes the answer to a request.
    pub(super) fn take_answer(&mut self, id: u64, reply: Reply) {
        if let Some(open) = self.clients.requests.remove(&id) {
            self.answer_to(id, open, &reply, Some(&reply));
        }
    }

    /// Breaks the connections to a machine.
    pub(super) fn disconnect(&mut self, index: usize) {
        let requests = &mut self.clients.requests;
        let broken = requests.extract_if(|_, open| open.index == index);
        for (id, open) in broken {
            let reply = match open.is_write {
                true => &BROKEN_WRITE,
                false => &BROKEN_READ,
            };
            self.answer_to(id, open, reply, None);
        }
    }

    fn answer_to(&mut self, id: u64, open: Open, told: &Reply, heard: Option<&Reply>) {
        let counts = &mut self.clients.counts;
        let outcome = match (told.is_error(), open.is_write) {
            (false, true) => {
                counts.acknowledged += 1;
                0
            }
            (false, false) => {
                counts.answered += 1;
                0
            }
            (true, true) if is_unknown(told) => {
                counts.unknown += 1;
                2
            }
            (true, _) => {
                counts.refused += 1;
                1
            }
        };
        self.record.finish(open.parts, heard, self.cluster.now_us);
        let hash = hash_reply(told);
        self.cluster.digest.add_all([self.cluster.now_us, id, hash]);
        let node = self.cluster.machines[open.index].number;
        let row = Row {
            node,
            range: open.range,
            id,
            detail: f64::from(outcome),
            more: open.asked_us as f64 / 1000.0,
            ..Row::default()
        };
        self.events.add(self.cluster.now_us, Kind::Answered, row);
        if open.is_wanted && self.clients.answers.len() < ANSWERS_MOST {
            self.clients.answers.push(Answer {
                id,
                node,
                asked_us: open.asked_us,
                answered_us: self.cluster.now_us,
                reply: told.clone(),
            });
        }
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
        if load.per_s > PER_S_MOST {
            return wrong(format!(
                "{} requests a second: {PER_S_MOST} at most",
                load.per_s
            ));
        }
        if load.keys == 0 {
            return wrong("no keys".into());
        }
        if load.reads_percent > 100 {
            return wrong(format!("{} % reads", load.reads_percent));
        }
        if load.value_bytes > VALUE_BYTES_MOST {
            return wrong(format!(
                "values of {} bytes: {VALUE_BYTES_MOST} at most",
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
    pub(super) fn load_on(&mut self, serial: u64) {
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
        if running.is_empty() || self.clients.requests.len() >= OPEN_MOST {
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
            Pattern::Hot if clients.random.coin() => 0,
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
