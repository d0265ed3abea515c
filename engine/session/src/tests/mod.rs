//! A minimal host over an in-memory keyspace. Tests send it requests and compare the RESP bytes that come back.

mod access;
mod clients;
mod pubsub;
mod tracking;
mod transaction;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::Mode;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Encoder, Event, KeyspaceListener, MemoryKeyspace, Parsed, Reply, Session, WatchResult,
    WatchedKey, parse,
};
use trilith_redis::slot::{range_of_slot, slot_of};

use crate::access::{Users, UsersStatus, rules_of_default};
use crate::clients::Origin;
use crate::pubsub::{Events, KeyEvents, Notifier, PubSubMessage};
use crate::transaction::{Action, Enqueued, Exec, Outcome, Step};
use crate::{Answer, Cause, Client, CommandId, Host, Hub, Settings};

pub const SETTINGS: Settings = Settings {
    max_push_bytes: 1024,
    max_acl_log_len: 16,
    keyspace_events: Events::NONE,
};

#[derive(Debug, Default)]
pub struct TestHost {
    now_ms: Arc<AtomicU64>,
    draws: AtomicU8,
}

impl Host for TestHost {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Relaxed))
    }

    fn unix_time(&self) -> Duration {
        Duration::from_secs(1_000) + self.monotonic()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill(self.draws.fetch_add(1, Relaxed));
        true
    }
}

pub fn words(line: &str) -> Vec<Bytes> {
    let words = line.split_whitespace();
    words.map(|word| Bytes::from(word.to_owned())).collect()
}

struct Server {
    hub: Arc<Hub>,
    now_ms: Arc<AtomicU64>,
    store: Mutex<MemoryKeyspace>,
    notifier: Arc<Notifier>,
    _events: KeyEvents,
    /// Shared by all watches. This store has no leader to register them with, and checks fingerprints only.
    registration: Arc<u128>,
    /// Whether this node leads and holds all ranges, or none.
    is_leader: bool,
}

impl Server {
    fn new() -> Self {
        Self::with_role(true)
    }

    fn with_role(is_leader: bool) -> Self {
        let host = TestHost::default();
        let now_ms = Arc::clone(&host.now_ms);
        let hub = Hub::new(Box::new(host), rules_of_default(b""), SETTINGS);
        hub.set_users(UsersStatus::Current, 0, Users::new());
        let (_events, notifier) = KeyEvents::new(&hub, Mode::Cluster, move |_| is_leader);
        Self {
            hub,
            now_ms,
            store: Mutex::default(),
            notifier,
            _events,
            registration: Arc::new(7),
            is_leader,
        }
    }

    fn connect(&self) -> Connection<'_> {
        let entry = self.hub.connect(Origin::Local("test".into()), -1);
        Connection {
            server: self,
            client: Client::new(&self.hub, entry, Mode::Cluster),
            out: Vec::new(),
        }
    }

    /// Runs a command, and reports each key of a successful write as set.
    fn run(&self, command: &Command) -> Reply {
        let reply = self.store.lock().run(command, 1);
        let commands = match command {
            Command::Exec(transaction) => transaction.commands(),
            command => std::slice::from_ref(command),
        };
        let is_reported = reply != Reply::NullArray && self.notifier.is_enabled();
        for command in commands
            .iter()
            .filter(|command| is_reported && command.is_write())
        {
            for key in command.keys() {
                let event = Event {
                    author: None,
                    class: '$',
                    name: "set",
                    key,
                    database: command.split_database().0,
                    kind: None,
                };
                self.notifier
                    .on_change(range_of_slot(slot_of(key)).into(), event);
            }
        }
        reply
    }
}

struct Connection<'a> {
    server: &'a Server,
    client: Client,
    out: Vec<u8>,
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.server.hub.disconnect(&self.client.entry);
    }
}

impl Connection<'_> {
    /// Sends requests, separated by semicolons. Returns [`receive`](Self::receive) after the last one.
    fn send(&mut self, requests: &str) -> String {
        for request in requests.split(';') {
            self.out.clear();
            let words = &mut words(request);
            let id = find(&words[0]).map(|spec| CommandId::new(spec, words));
            if let Some(reply) = self.request(id, words) {
                Encoder::new(&mut self.out, self.client.protocol).reply(&reply);
            }
            self.client.end_command(id);
        }
        self.receive()
    }

    /// The pending output and messages: lines joined by spaces, without the lengths of bulk strings.
    fn receive(&mut self) -> String {
        self.client.deliver(&mut self.out);
        let text = String::from_utf8(std::mem::take(&mut self.out)).unwrap();
        let lines = text
            .lines()
            .filter(|line| !line.starts_with('$') || *line == "$-1");
        lines.collect::<Vec<_>>().join(" ")
    }

    fn is_closed(&mut self) -> bool {
        self.client.entry.outbox.is_cut() || !self.client.may_stay()
    }

    fn request(&mut self, id: Option<CommandId>, words: &mut [Bytes]) -> Option<Reply> {
        let (server, client) = (self.server, &mut self.client);
        if server.hub.attention.is_for(Cause::Access)
            && let Err(reply) = client.authorize(words)
        {
            client.abort_multi();
            return Some(client.reject(id, reply?));
        }
        if client.is_in_multi() {
            return match client.enqueue(id, words, 0, |_| None) {
                Enqueued::Queued(reply) => Some(reply),
                Enqueued::Rejected(reply) => Some(client.reject(id, reply)),
                Enqueued::Immediate(session) => self.answer(session, words),
            };
        }
        match parse(words) {
            Ok(Parsed::Store(command)) => {
                client.check_subscribed_mode(None, &words[0]).or_else(|| {
                    client.track(std::slice::from_ref(&command), |_| server.is_leader);
                    Some(server.run(&command.in_database(client.database())))
                })
            }
            Ok(Parsed::Session(session)) => client
                .check_subscribed_mode(Some(session), &words[0])
                .or_else(|| self.answer(session, words)),
            Err(reply) => Some(reply),
        }
    }

    fn answer(&mut self, session: Session, words: &mut [Bytes]) -> Option<Reply> {
        let (server, client) = (self.server, &mut self.client);
        Some(match client.answer(session, words) {
            Answer::Reply(reply) | Answer::Last(reply) => reply,
            Answer::Reset => client.reset(&mut self.out),
            Answer::Nothing => return None,
            Answer::Subscriptions => {
                client.change_subscriptions(session, words, &mut self.out);
                return None;
            }
            Answer::Monitor => {
                client.start_monitoring();
                Reply::OK
            }
            Answer::Transaction => match client.transact(session, words) {
                Action::Reply(reply) => reply,
                Action::Watch(command) => {
                    let (database, keys) = (client.database(), client.unwatched(&command));
                    let marks = server.run(&Command::Watch(keys.clone()).in_database(database));
                    let registration = server.registration.clone();
                    let watch = |keys| vec![WatchResult { keys, registration }];
                    client.add_watches(WatchedKey::from_reply(database, &keys, marks).map(watch))
                }
                Action::Exec(exec) => self.exec(exec),
            },
            Answer::EditUsers(edit) => {
                let mut users = server.hub.access.rules();
                let store = |_: &Reply| client.identity.has_changed_users();
                let edited = edit.apply(&mut users).inspect(store);
                if edited.is_ok() {
                    server.hub.set_users(UsersStatus::Current, 0, users);
                }
                edited.unwrap_or_else(|error| error)
            }
            Answer::Host if matches!(session, Session::Publish | Session::SPublish) => {
                let published = PubSubMessage::parse(session, words).unwrap();
                Reply::Int(server.hub.publish(&published) as i64)
            }
            Answer::Host | Answer::LoadUsers | Answer::SaveUsers => Reply::error("ERR unsupported"),
        })
    }

    fn exec(&mut self, exec: Exec) -> Reply {
        let server = self.server;
        let mut plan = exec.plan::<()>();
        while let Some(step) = plan.step(&self.client) {
            match step {
                Step::Answer(session, mut words) => {
                    plan.add_reply(self.answer(session, &mut words).unwrap())
                }
                Step::Script(_) => plan.add_reply(Reply::error("ERR unsupported")),
                Step::Stage(..) => {}
            }
        }
        let (transaction, pending) = plan.finish();
        let reply = transaction.map_or(Reply::Array(Vec::new()), |transaction| {
            self.client
                .track(transaction.commands(), |_| server.is_leader);
            server.run(&Command::Exec(transaction.into()))
        });
        let outcomes = match pending.conclude(reply, &mut self.client) {
            Ok(outcomes) => outcomes,
            Err(reply) => return reply,
        };
        let replies = outcomes.map(|(_, outcome)| match outcome {
            Outcome::Reply(reply) | Outcome::Script((), reply) => reply,
            Outcome::Deferred(session, mut words) => self.answer(session, &mut words).unwrap(),
        });
        Reply::Array(replies.collect())
    }
}

/// A future that is polled by hand, and records its wake-ups.
struct Task<'a>(Pin<Box<dyn Future<Output = ()> + 'a>>, Arc<Woken>);

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl<'a> Task<'a> {
    fn new(future: impl Future<Output = ()> + 'a) -> Self {
        Self(Box::pin(future), Arc::default())
    }

    /// Whether it has completed.
    fn poll(&mut self) -> bool {
        let waker = Waker::from(Arc::clone(&self.1));
        self.0
            .as_mut()
            .poll(&mut Context::from_waker(&waker))
            .is_ready()
    }

    fn is_woken(&self) -> bool {
        self.1.0.load(Relaxed)
    }
}

#[track_caller]
fn assert_starts(output: String, prefix: &str) {
    assert!(output.starts_with(prefix), "{output:?} lacks {prefix:?}");
}
