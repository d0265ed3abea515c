//! Clients: each has one request open at a time, looks for the leader, repeats only requests that surely had no effect,
//! and records all of them.

use super::checkers::{History, OpId, Outcome as Ended};
use super::cluster::Cluster;
use super::digest::hash_reply;
use super::keys::Keys;
use super::setup::Setup;
use super::simulation::{Event, Simulation};
use super::wire::{Node, Output};
use super::workload::{Ask, Intent, Workload};
use trilith_cluster::ring::{NodeId, RangeId, RequestId};
use trilith_redis::archive::rdb;
use trilith_redis::command::{Command, Reply};
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::{MemoryStorage, Writer};
use trilith_store::{Durability, Object, Result, Storage};

/// How long a client waits for an answer.
const PATIENCE_US: u64 = 1_200_000;
/// How long it waits before it tries again.
const AGAIN_US: u64 = 30_000;

/// A scheduled event of one client.
pub(super) enum ClientEvent {
    /// The client starts a new operation, or retries the current one.
    Send,
    Timeout,
    Answer(Box<Answer>),
}

/// The result of one attempt, as the client sees it.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Reply(Reply),
    /// This machine's node leads the range.
    Moved(usize),
    /// No process accepted the connection: the request had no effect.
    Refused,
    /// The connection broke.
    Gone,
}

fn tell(
    cluster: &mut Cluster<Simulation>,
    client: usize,
    serial: u64,
    delay_us: u64,
    answer: Answer,
) {
    let answer = ClientEvent::Answer(Box::new(answer));
    cluster.schedule_after(delay_us, Event::Client(client, serial, answer));
}

struct Client {
    random: Random,
    /// Counts its requests, so that late answers are recognised.
    serial: u64,
    asking: Option<Asking>,
}

struct Asking {
    intent: Intent,
    /// None for a request that is not judged.
    op: Option<OpId>,
    /// The open request and its machine; none while the client looks for another.
    request: Option<RequestId>,
    index: usize,
    /// The machine to ask next.
    hint: Option<usize>,
    /// The last answer.
    heard: Option<Answer>,
}

/// See the module.
pub(super) struct Clients {
    clients: Vec<Client>,
    pub(super) workload: Workload,
    pub(super) history: History,
    requests: SortedMap<RequestId, usize>,
    next_request: RequestId,
    /// The machine where the leader of a range was last found.
    leaders: SortedMap<RangeId, usize>,
    /// The commands of acknowledged writes.
    pub(super) written: SortedMap<OpId, (RangeId, Command)>,
    pub(super) operations: u64,
    pub(super) acknowledged: u64,
    /// Requests that were given up, or have an unknown outcome.
    pub(super) failed: u64,
    /// Descriptions of those.
    pub(super) failures: Vec<String>,
    /// Answers that sent a client to another node, or made it ask again.
    pub(super) redirected: u64,
    think_ms: u64,
    ended: bool,
}

impl Clients {
    pub(super) fn new(setup: &Setup, cluster: &mut Cluster<Simulation>) -> Self {
        let (keys, quorum, count) = (Keys::new(setup.arcs), setup.quorum, setup.clients);
        // A range that has fewer replicas than a request asks for is right to refuse it.
        let has_all = setup.nodes >= usize::from(quorum.replicas());
        let workload = Workload::new(keys, quorum.replicas(), setup.promises() && has_all);
        let clients = (0..count).map(|_| Client {
            random: cluster.random.fork(),
            serial: 0,
            asking: None,
        });
        let clients: Vec<Client> = clients.collect();
        for client in 0..clients.len() {
            cluster.schedule_after(200_000, Event::Client(client, 0, ClientEvent::Send));
        }
        Self {
            clients,
            workload,
            history: History::new(),
            requests: SortedMap::new(),
            next_request: 1,
            leaders: SortedMap::new(),
            written: SortedMap::new(),
            operations: 0,
            acknowledged: 0,
            failed: 0,
            failures: Vec::new(),
            redirected: 0,
            think_ms: setup.think_ms,
            ended: false,
        }
    }

    /// Ends new requests.
    pub(super) fn end(&mut self) {
        self.ended = true;
    }

    /// Whether no client waits for an answer.
    pub(super) fn are_idle(&self) -> bool {
        self.clients.iter().all(|client| client.asking.is_none())
    }

    pub(super) fn handle(
        &mut self,
        client: usize,
        serial: u64,
        event: ClientEvent,
        cluster: &mut Cluster<Simulation>,
    ) {
        match event {
            ClientEvent::Send => self.act(client, serial, cluster),
            ClientEvent::Timeout => self.time_out(client, serial, cluster),
            ClientEvent::Answer(answer) => self.take(client, serial, *answer, cluster),
        }
    }

    fn act(&mut self, client: usize, serial: u64, cluster: &mut Cluster<Simulation>) {
        let this = &mut self.clients[client];
        if this.serial != serial {
            return;
        }
        if this.asking.is_none() {
            if self.ended {
                return;
            }
            let intent = self.workload.draw(&mut this.random);
            let is_judged = !intent.how.weak;
            let op = is_judged.then(|| {
                self.history.invoke(
                    client as u32,
                    intent.slot,
                    intent.op.clone(),
                    cluster.now_us,
                )
            });
            this.serial += 1;
            self.operations += 1;
            let serial = this.serial;
            this.asking = Some(Asking {
                intent,
                op,
                request: None,
                index: 0,
                hint: None,
                heard: None,
            });
            cluster.schedule_after(
                PATIENCE_US,
                Event::Client(client, serial, ClientEvent::Timeout),
            );
        }
        self.ask(client, cluster);
    }

    fn ask(&mut self, client: usize, cluster: &mut Cluster<Simulation>) {
        let this = &mut self.clients[client];
        let serial = this.serial;
        let Some(asking) = &mut this.asking else {
            return;
        };
        assert!(asking.request.is_none(), "a client has one open request");
        let Intent { range, how, .. } = asking.intent;
        let anywhere = this.random.index(cluster.machines.len());
        // Some requests leave it to the node to find the leader.
        let is_plain = match asking.intent.is_write {
            false => this.random.coin(),
            true => this.random.below(5) == 0,
        };
        let leader = self.leaders.get(&range).copied();
        let index = match asking.hint.take().or(leader.filter(|_| !is_plain)) {
            Some(index) => index,
            None => anywhere,
        };
        asking.index = index;
        let machine = &cluster.machines[index];
        let Some(node) = machine.node.clone().filter(|_| !machine.is_draining) else {
            return tell(cluster, client, serial, 500, Answer::Refused);
        };
        let named = named(&node, range).filter(|_| !is_plain && !machine.is_paused);
        if let Some(elsewhere) = named.and_then(|node| cluster.index_of(node)) {
            return tell(cluster, client, serial, 500, Answer::Moved(elsewhere));
        }
        let request = self.next_request;
        self.next_request += 1;
        asking.request = Some(request);
        self.requests.insert(request, client);
        cluster
            .digest
            .add_all([cluster.now_us, client as u64, request, index as u64]);
        let ask = asking.intent.ask.clone();
        cluster.call(index, |node| async move {
            let reply = match ask {
                Ask::Command(command) => node.execute(vec![command], how).await.pop(),
                Ask::Scan => Some(scan(&node, range).await.unwrap_or(NOT_HERE)),
            };
            Output::Answered(request, reply.unwrap_or(Reply::Null))
        });
    }

    /// Takes a node's answer and sends it to the client.
    pub(super) fn receive(
        &mut self,
        request: RequestId,
        reply: Reply,
        cluster: &mut Cluster<Simulation>,
    ) {
        let Some(client) = self.requests.remove(&request) else {
            return;
        };
        let hash = hash_reply(&reply);
        cluster.digest.add_all([cluster.now_us, request, hash]);
        let this = &mut self.clients[client];
        let takes_us = 100 + this.random.below(600);
        tell(cluster, client, this.serial, takes_us, Answer::Reply(reply));
    }

    /// Breaks the connections to a machine.
    pub(super) fn disconnect(&mut self, index: usize, cluster: &mut Cluster<Simulation>) {
        for (client, this) in self.clients.iter_mut().enumerate() {
            if let Some(asking) = &mut this.asking
                && asking.index == index
                && let Some(request) = asking.request
                // A reply that is on its way still arrives. With both answers the client would retry twice.
                && self.requests.remove(&request).is_some()
            {
                tell(cluster, client, this.serial, 1_000, Answer::Gone);
            }
        }
    }

    /// An answer reaches its client.
    pub(super) fn take(
        &mut self,
        client: usize,
        serial: u64,
        answer: Answer,
        cluster: &mut Cluster<Simulation>,
    ) {
        let this = &mut self.clients[client];
        if this.serial != serial {
            return;
        }
        let Some(asking) = &mut this.asking else {
            return;
        };
        asking.request = None;
        asking.heard = Some(answer.clone());
        let is_write = asking.intent.is_write;
        match answer {
            Answer::Reply(reply) if !reply.is_error() => {
                if let (Some(op), true, Ask::Command(command)) =
                    (asking.op, is_write, &asking.intent.ask)
                {
                    self.written
                        .insert(op, (asking.intent.range, command.clone()));
                }
                self.done(client, &reply, cluster);
            }
            Answer::Reply(reply) if is_write && is_unknown(&reply) => {
                self.finish(client, Ended::Unknown, cluster);
            }
            Answer::Gone if is_write => self.finish(client, Ended::Unknown, cluster),
            Answer::Moved(index) => {
                self.redirected += 1;
                asking.hint = Some(index);
                self.leaders.insert(asking.intent.range, index);
                cluster.schedule_after(1_000, Event::Client(client, serial, ClientEvent::Send));
            }
            _ => {
                self.redirected += 1;
                self.leaders.remove(&asking.intent.range);
                let delay_us = 1_000 + this.random.below(AGAIN_US);
                cluster.schedule_after(delay_us, Event::Client(client, serial, ClientEvent::Send));
            }
        }
    }

    /// A client gives up waiting.
    pub(super) fn time_out(
        &mut self,
        client: usize,
        serial: u64,
        cluster: &mut Cluster<Simulation>,
    ) {
        let this = &mut self.clients[client];
        if this.serial != serial {
            return;
        }
        let Some(asking) = &this.asking else {
            return;
        };
        let is_open = asking.request.is_some() && asking.intent.is_write;
        if let Some(request) = asking.request {
            self.requests.remove(&request);
        }
        let outcome = if is_open {
            Ended::Unknown
        } else {
            Ended::Failed
        };
        self.finish(client, outcome, cluster);
    }

    fn done(&mut self, client: usize, reply: &Reply, cluster: &mut Cluster<Simulation>) {
        let Some(asking) = &self.clients[client].asking else {
            return;
        };
        let op = &asking.intent.op;
        match self.workload.seen(op, reply) {
            Some(seen) => {
                self.acknowledged += 1;
                self.finish(client, Ended::Ok(seen), cluster);
            }
            None => {
                let what = format!("{op:?} was answered with {reply:?}");
                cluster.invariants.violate(what);
                self.finish(client, Ended::Unknown, cluster);
            }
        }
    }

    fn finish(&mut self, client: usize, outcome: Ended, cluster: &mut Cluster<Simulation>) {
        let this = &mut self.clients[client];
        if let Some(asking) = &this.asking
            && !matches!(outcome, Ended::Ok(_))
        {
            self.failed += 1;
            let (intent, waits) = (&asking.intent, asking.request.is_some());
            self.failures.push(format!(
                "at {} ms: range {} at machine {}, {:?}: {outcome:?}, waiting {waits}, last heard {:?}",
                cluster.now_ms(),
                intent.range,
                asking.index,
                intent.how,
                asking.heard
            ));
        }
        if let Some(asking) = this.asking.take()
            && let Some(op) = asking.op
        {
            self.history.finish(op, outcome, cluster.now_us);
        }
        this.serial += 1;
        let think_us = this.random.below(2_000 * self.think_ms.max(1));
        let serial = this.serial;
        cluster.schedule_after(think_us, Event::Client(client, serial, ClientEvent::Send));
    }
}

const NOT_HERE: Reply = Reply::error("TRYAGAIN no copy here is known to be up to date");

pub(super) fn is_unknown(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("UNKNOWN"))
}

/// The node to which another one sends the clients of a range.
fn named(node: &Node, range: RangeId) -> Option<NodeId> {
    let (view, index) = (node.view(), range as usize);
    let is_known = view.led.get(index).copied().unwrap_or(false);
    let route = view.routes.get(index).copied();
    route.filter(|&node| is_known && node != view.me)
}

/// Every string of a range with its key, all at one moment: a backup, read back.
async fn scan(node: &Node, range: RangeId) -> Result<Reply> {
    let file = back_up(node, range).await?;
    let (storage, object) = (MemoryStorage::new(), Object::Archive("range.rdb".into()));
    let mut writer = storage.create(object.clone()).await?;
    let len = writer.append(&file)?;
    writer.settle(len, Durability::Written).await?;
    let mut reader = rdb::Reader::open(storage.open(object.clone()).await?, object).await?;
    let mut words = Vec::new();
    while let Some(item) = reader.next().await? {
        if let rdb::Item::Entry { key, value, .. } = item {
            words.extend([key, value].map(|word| Reply::Bulk(word.to_vec().into())));
        }
    }
    Ok(Reply::Array(words))
}

/// A range as an RDB file.
async fn back_up(node: &Node, range: RangeId) -> Result<Vec<u8>> {
    let mut pinned = node.backup(range).await?;
    let mut encoder = rdb::Encoder::new(rdb::EncodeOptions::default())?;
    let mut file = Vec::new();
    encoder.header(&mut file, &[], rdb::Sizes::default());
    loop {
        let part = pinned.next_rdb(1 << 10).await?;
        if part.bytes.is_empty() {
            encoder.end(&mut file);
            return Ok(file);
        }
        encoder.items(&mut file, &part.bytes);
    }
}
