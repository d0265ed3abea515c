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
pub use trilith_redis::command::testing::split_args;
use trilith_redis::command::{
    Command, Encoder, Event, KeyspaceListener, MemoryKeyspace, Parsed, Reply, SessionCommand,
    WatchResult, WatchedKey, parse,
};
use trilith_redis::slot::{range_of_slot, slot_of};

use crate::access::{Users, UsersStatus, default_user_rules};
use crate::clients::Origin;
use crate::pubsub::{EventClasses, KeyEvents, Notifier, PubSubMessage};
use crate::transaction::{Action, EnqueueResult, Exec, Outcome, PlanAction};
use crate::{Client, CommandId, Host, HostAction, Hub, Precheck, Settings};

pub const SETTINGS: Settings = Settings {
    max_push_bytes: 1024,
    max_acl_log_len: 16,
    keyspace_events: EventClasses::NONE,
};

#[derive(Debug, Default)]
pub struct TestHost {
    now_ms: Arc<AtomicU64>,
    random_calls: AtomicU8,
}

impl Host for TestHost {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Relaxed))
    }

    fn unix_time(&self) -> Duration {
        Duration::from_secs(1_000) + self.monotonic()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill(self.random_calls.fetch_add(1, Relaxed));
        true
    }
}

fn range_of(key: &[u8]) -> u32 {
    range_of_slot(slot_of(key)).into()
}

struct Server {
    hub: Arc<Hub>,
    now_ms: Arc<AtomicU64>,
    store: Mutex<MemoryKeyspace>,
    notifier: Arc<Notifier>,
    _events: KeyEvents,
    /// Shared by all watches. This store has no leader to register them with, and checks fingerprints only.
    registration: Arc<u128>,
    /// Whether this node leads and replicates all ranges, or none.
    is_leader: bool,
}

impl Server {
    fn new() -> Self {
        Self::with_role(true)
    }

    fn with_role(is_leader: bool) -> Self {
        let host = TestHost::default();
        let now_ms = Arc::clone(&host.now_ms);
        let hub = Hub::new(Box::new(host), default_user_rules(b""), SETTINGS);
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

    /// Runs a command, and emits a `set` event for each key of a successful write.
    fn run(&self, command: &Command) -> Reply {
        let reply = self.store.lock().run(command, 1);
        let commands = match command {
            Command::Exec(transaction) => transaction.commands(),
            command => std::slice::from_ref(command),
        };
        let is_reported = reply != Reply::NullArray && self.notifier.is_enabled();
        let writes = commands.iter().filter(|command| command.is_write());
        for command in writes.filter(|_| is_reported) {
            for key in command.keys() {
                let event = Event {
                    author: None,
                    class: '$',
                    name: "set",
                    key,
                    database: command.split_database().0,
                    kind: None,
                };
                self.notifier.on_change(range_of(key), event);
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
            let args = &mut split_args(request);
            let id = find(&args[0]).map(|spec| CommandId::new(spec, args));
            if let Some(reply) = self.request(id, args) {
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
        self.client.entry.outbox.is_closed() || !self.client.may_stay_open()
    }

    fn request(&mut self, id: Option<CommandId>, args: &mut [Bytes]) -> Option<Reply> {
        let (server, client) = (self.server, &mut self.client);
        if server.hub.prechecks.contains(Precheck::Access)
            && let Err(reply) = client.authorize(args)
        {
            client.abort_multi();
            return Some(client.reject(id, reply?));
        }
        if client.is_in_multi() {
            return match client.enqueue(id, args, 0, |_| None) {
                EnqueueResult::Queued(reply) => Some(reply),
                EnqueueResult::Rejected(reply) => Some(client.reject(id, reply)),
                EnqueueResult::Immediate(session) => self.handle(session, args),
            };
        }
        match parse(args) {
            Ok(Parsed::Store(command)) => {
                client.check_subscribed_mode(None, &args[0]).or_else(|| {
                    client.track(std::slice::from_ref(&command), |_| server.is_leader);
                    Some(server.run(&command.in_database(client.database())))
                })
            }
            Ok(Parsed::Session(session)) => client
                .check_subscribed_mode(Some(session), &args[0])
                .or_else(|| self.handle(session, args)),
            Err(reply) => Some(reply),
        }
    }

    fn handle(&mut self, session: SessionCommand, args: &mut [Bytes]) -> Option<Reply> {
        let (server, client) = (self.server, &mut self.client);
        Some(match client.handle(session, args) {
            HostAction::Reply(reply) | HostAction::ReplyAndClose(reply) => reply,
            HostAction::Reset => client.reset(&mut self.out),
            HostAction::NoReply => return None,
            HostAction::ChangeSubscriptions => {
                client.change_subscriptions(session, args, &mut self.out);
                return None;
            }
            HostAction::Monitor => {
                client.start_monitoring();
                Reply::OK
            }
            HostAction::Transaction => match client.transact(session, args) {
                Action::Reply(reply) => reply,
                Action::Watch(command) => {
                    let (database, keys) = (client.database(), client.unwatched_keys(&command));
                    let read = Command::Watch(keys.clone()).in_database(database);
                    let watched = WatchedKey::from_reply(database, &keys, server.run(&read));
                    let registration = server.registration.clone();
                    client.add_watches(watched.map(|keys| vec![WatchResult { keys, registration }]))
                }
                Action::Exec(exec) => self.exec(exec),
            },
            HostAction::EditUsers(edit) => {
                let mut users = server.hub.access.rules();
                let keep_authenticated = |_: &Reply| client.identity.keep_authenticated();
                let edited = edit.apply(&mut users).inspect(keep_authenticated);
                if edited.is_ok() {
                    server.hub.set_users(UsersStatus::Current, 0, users);
                }
                edited.unwrap_or_else(|error| error)
            }
            HostAction::Execute
                if matches!(session, SessionCommand::Publish | SessionCommand::SPublish) =>
            {
                let published = PubSubMessage::parse(session, args).unwrap();
                Reply::Int(server.hub.publish(&published) as i64)
            }
            HostAction::Execute | HostAction::LoadUsers | HostAction::SaveUsers => {
                Reply::error("ERR unsupported")
            }
        })
    }

    fn exec(&mut self, exec: Exec) -> Reply {
        let server = self.server;
        let mut plan = exec.plan::<()>();
        while let Some(action) = plan.next_action(&self.client) {
            match action {
                PlanAction::RunNow(session, mut args) => {
                    plan.add_reply(self.handle(session, &mut args).unwrap())
                }
                PlanAction::Script(_) => plan.add_reply(Reply::error("ERR unsupported")),
                PlanAction::Stage(..) => {}
            }
        }
        let (transaction, pending) = plan.finish();
        let reply = transaction.map_or(Reply::Array(Vec::new()), |transaction| {
            self.client
                .track(transaction.commands(), |_| server.is_leader);
            server.run(&Command::Exec(transaction.into()))
        });
        let outcomes = match pending.into_outcomes(reply, &mut self.client) {
            Ok(outcomes) => outcomes,
            Err(reply) => return reply,
        };
        let replies = outcomes.map(|(_, outcome)| match outcome {
            Outcome::Reply(reply) | Outcome::Script((), reply) => reply,
            Outcome::Deferred(session, mut args) => self.handle(session, &mut args).unwrap(),
        });
        Reply::Array(replies.collect())
    }
}

/// A manually polled future that records its wake-ups.
struct Task<'a>(Pin<Box<dyn Future<Output = ()> + 'a>>, Arc<WakeFlag>);

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl<'a> Task<'a> {
    fn new(future: impl Future<Output = ()> + 'a) -> Self {
        Self(Box::pin(future), Arc::default())
    }

    /// Polls the future, and returns whether it has completed.
    fn poll(&mut self) -> bool {
        let waker = Waker::from(Arc::clone(&self.1));
        let context = &mut Context::from_waker(&waker);
        self.0.as_mut().poll(context).is_ready()
    }

    fn is_woken(&self) -> bool {
        self.1.0.load(Relaxed)
    }
}

#[track_caller]
fn assert_starts(output: String, prefix: &str) {
    assert!(output.starts_with(prefix), "{output:?} lacks {prefix:?}");
}
