//! Transactions that read and append to several lists, recorded for the [checker](serializable).

use std::ops::Range;

use parking_lot::Mutex;

use super::client::Client;
use super::request::{Method, Outcome, Request};
use super::{KeyNames, ReadFinal};
use crate::apps::numbers_in;
use crate::checkers::overtaking::UnknownCause;
use crate::checkers::serializable::{self, Access, Anomaly, Status, Transaction, TransactionId};
use crate::checkers::{self, History, Key, Op, Reply, Value};
use crate::verify::late_writes;
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;

/// The number of lists in use at a time: few, so that transactions conflict.
const LIVE_KEYS: usize = 4;
/// A list is replaced by a new one after this many appends, which bounds the size of a read.
const MAX_APPENDS: u32 = 24;
const MAX_ACCESSES: u64 = 5;
const MAX_PIPELINE: u64 = 4;

/// A set of lists that may be accessed in one transaction, and their history.
pub(super) struct Lists {
    names: KeyNames,
    /// The keys in use, each with the number of appends generated for it.
    live: [(Key, u32); LIVE_KEYS],
    next_key: Key,
    last_element: u64,
    pub(super) history: Vec<Transaction>,
}

/// A transaction that is about to be sent. Its reads have no results yet.
struct PlannedTransaction {
    method: Method,
    accesses: Vec<Access>,
    /// Earlier reads of watched keys, which must still hold at commit.
    watched_reads: Vec<Access>,
}

impl PlannedTransaction {
    fn new(method: Method, accesses: Vec<Access>) -> Self {
        Self {
            method,
            accesses,
            watched_reads: Vec::new(),
        }
    }
}

impl Lists {
    pub(super) fn new(names: KeyNames) -> Self {
        Self {
            names,
            live: std::array::from_fn(|key| (key as Key, 0)),
            next_key: LIVE_KEYS as Key,
            last_element: 0,
            history: Vec::new(),
        }
    }

    fn name(&self, key: Key) -> String {
        self.names.key("k", key as usize)
    }

    fn command(&self, access: &Access) -> String {
        match access {
            Access::Append(key, element) => format!("RPUSH {} {element}", self.name(*key)),
            Access::Read(key, _) => format!("LRANGE {} 0 -1", self.name(*key)),
        }
    }

    fn random_access(&mut self, appends: bool, random: &mut Random) -> Access {
        let (key, count) = &mut self.live[random.index(LIVE_KEYS)];
        if !appends {
            return Access::Read(*key, Vec::new());
        }
        if *count == MAX_APPENDS {
            (*key, *count) = (self.next_key, 0);
            self.next_key += 1;
        }
        *count += 1;
        self.last_element += 1;
        Access::Append(*key, self.last_element)
    }

    fn random_transaction(&mut self, method: Method, random: &mut Random) -> PlannedTransaction {
        let len = match method {
            Method::Plain => 1,
            _ => 2 + random.below(MAX_ACCESSES - 1),
        };
        // Make some transactions read-only: they are not logged, and so take a different code path.
        let may_append = random.below(4) > 0;
        let accesses =
            (0..len).map(|_| self.random_access(may_append && random.coin_flip(), random));
        PlannedTransaction::new(method, accesses.collect())
    }

    fn request(&self, draft: &PlannedTransaction) -> Request {
        let accesses = || draft.accesses.iter();
        Request {
            method: draft.method,
            keys: accesses().map(|access| self.name(access.key())).collect(),
            commands: accesses().map(|access| self.command(access)).collect(),
        }
    }

    /// Records transactions before they are sent, because the client's process may end before the reply.
    fn begin(&mut self, drafts: &[PlannedTransaction], client: &Client) -> Range<TransactionId> {
        let first = self.history.len();
        for draft in drafts {
            let is_append = |access: &&Access| matches!(access, Access::Append(..));
            let appends = draft.accesses.iter().filter(is_append);
            self.history.push(Transaction {
                origin: client.origin(draft.method),
                start_us: client.now_us(),
                end_us: client.now_us(),
                status: Status::Unknown,
                accesses: draft.watched_reads.iter().chain(appends).cloned().collect(),
                predecessor: None,
            });
        }
        first..self.history.len()
    }

    /// Runs the checker, after adding a read of all lists in the final state.
    pub(super) fn final_checks(&mut self, read: ReadFinal<'_>, now_us: u64) -> Vec<Anomaly> {
        let accesses = (0..self.next_key).filter_map(|key| {
            let reply = read(&self.command(&Access::Read(key, Vec::new())))?;
            Some(Access::Read(key, numbers_in(&reply)))
        });
        let accesses = accesses.collect();
        self.history.push(Transaction {
            origin: "the final state".into(),
            start_us: now_us + 1,
            end_us: now_us + 1,
            status: Status::Committed,
            accesses,
            predecessor: None,
        });
        serializable::check(&self.history)
    }

    /// Describes the transactions that got an `UNKNOWN` reply and took effect after one that was sent later. Call this after
    /// [`final_checks`](Self::final_checks).
    pub(super) fn late_writes(&self, since_us: u64) -> Vec<String> {
        let (mut history, mut unknown_writes) = (History::new(), SortedMap::new());
        let Some((last, transactions)) = self.history.split_last() else {
            return Vec::new();
        };
        // The checker needs calls and replies in chronological order.
        let mut replies: Vec<(u64, TransactionId)> = Vec::new();
        for (id, transaction) in transactions.iter().enumerate() {
            for (end_us, id) in replies.extract_if(.., |reply| reply.0 < transaction.start_us) {
                history.finish(id, checkers::Outcome::Unknown, end_us);
            }
            let accesses = transaction.accesses.iter();
            let appends = accesses.filter_map(|access| match *access {
                Access::Append(key, element) => Some(Op::Append(key, element)),
                Access::Read(..) => None,
            });
            history.invoke(0, 0, Op::Multi(appends.collect()), transaction.start_us);
            // Skip transactions that got no reply because their process ended.
            if transaction.status == Status::Unknown && transaction.end_us > transaction.start_us {
                replies.push((transaction.end_us, id));
                unknown_writes.insert(id, UnknownCause::RepliedUnknown);
            }
        }
        for access in &last.accesses {
            if let Access::Read(key, elements) = access {
                let read = history.invoke(0, 0, Op::Get(*key), last.start_us);
                let list = Reply::Value(Some(Value::List(elements.clone())));
                history.finish(read, checkers::Outcome::Ok(list), last.end_us);
            }
        }
        late_writes(&history, &unknown_writes, since_us, false)
    }
}

/// Runs one connection: a transaction with watches, or a pipeline.
pub(super) async fn run(lists: &Mutex<Lists>, client: &mut Client) {
    if client.random.below(3) == 0 {
        return run_watched(lists, client).await;
    }
    let len = 1 + client.random.below(MAX_PIPELINE);
    let generate = |_| {
        let method = match client.random.below(4) {
            0 => Method::Plain,
            _ => client.random_method(),
        };
        lists.lock().random_transaction(method, &mut client.random)
    };
    let drafts = (0..len).map(generate).collect();
    send(lists, client, drafts).await;
}

async fn run_watched(lists: &Mutex<Lists>, client: &mut Client) {
    let len = 1 + client.random.below(2);
    let generate = |_| lists.lock().random_access(false, &mut client.random);
    let reads: Vec<Access> = (0..len).map(generate).collect();
    let name = |read: &Access| lists.lock().name(read.key());
    if !client.watch(&Vec::from_iter(reads.iter().map(name))).await {
        return;
    }
    let mut results = Vec::new();
    for read in reads {
        client.pause().await;
        results.extend(
            send(
                lists,
                client,
                vec![PlannedTransaction::new(Method::Plain, vec![read])],
            )
            .await,
        );
    }
    client.pause().await;
    let method = client.random_method();
    let mut draft = lists.lock().random_transaction(method, &mut client.random);
    if client.has_strong_reads {
        draft.watched_reads = results;
    }
    send(lists, client, vec![draft]).await;
}

/// Sends transactions as one pipeline, and records them. Returns the operations of the acknowledged ones.
async fn send(
    lists: &Mutex<Lists>,
    client: &mut Client,
    drafts: Vec<PlannedTransaction>,
) -> Vec<Access> {
    let request = |draft| lists.lock().request(draft);
    let requests: Vec<Request> = drafts.iter().map(request).collect();
    let ids = lists.lock().begin(&drafts, client);
    let outcomes = client.send(&requests).await;
    let (mut lists, mut previous, mut acknowledged) = (lists.lock(), None, Vec::new());
    for ((id, mut draft), outcome) in ids.zip(drafts).zip(outcomes) {
        let transaction = &mut lists.history[id];
        (transaction.end_us, transaction.predecessor) = (client.now_us(), previous);
        match outcome {
            Outcome::Committed(replies) => {
                for (access, reply) in draft.accesses.iter_mut().zip(&replies) {
                    if let Access::Read(_, list) = access {
                        *list = numbers_in(reply);
                    }
                }
                transaction.status = Status::Committed;
                transaction.accesses = [draft.watched_reads, draft.accesses].concat();
                acknowledged.extend_from_slice(&transaction.accesses);
                previous = Some(id);
            }
            Outcome::Aborted | Outcome::Rejected(_) => transaction.status = Status::Aborted,
            Outcome::Unknown => {}
        }
    }
    acknowledged
}
