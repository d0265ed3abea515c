//! Connects sessions to a node's driver, as the server's connections do. No other module of the simulator knows how
//! the two work together.

use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::TestRuntime;
use crate::dispatch;
use crate::scripts::from_words;
use crate::wire::Node;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::table::find;
use trilith_redis::command::{Command, Parsed, Reply, Session, parse};
use trilith_session::access::{Users, UsersStatus, default_user_rules};
use trilith_session::clients::Origin;
use trilith_session::pubsub::{EventClasses, KeyEvents};
use trilith_session::transaction::{
    Action, EnqueueResult, Exec, NO_REPLY, Outcome, PendingExec, PlanAction,
};
use trilith_session::{Client, CommandId, Host, HostAction, Hub, Settings};
use trilith_store::random::Random;

const SETTINGS: Settings = Settings {
    max_push_bytes: 1 << 20,
    max_acl_log_len: 16,
    keyspace_events: EventClasses::NONE,
};
const UNSUPPORTED: Reply = Reply::error("ERR the simulator does not support this command");

/// The runtime cannot be a session's host, as it is not `Send` on wasm32.
#[derive(Debug)]
struct VirtualHost {
    now_us: Arc<AtomicU64>,
    random: Mutex<Random>,
}

impl Host for VirtualHost {
    fn monotonic(&self) -> Duration {
        Duration::from_micros(self.now_us.load(Relaxed))
    }

    fn unix_time(&self) -> Duration {
        self.monotonic()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill_with(|| self.random.lock().next() as u8);
        true
    }
}

/// Creates the hub of a node that has just started, and lets it observe the node's writes.
pub(super) fn attach(node: &Node, now_us: Arc<AtomicU64>, random: Random) -> Arc<Hub> {
    let random = Mutex::new(random);
    let host = Box::new(VirtualHost { now_us, random });
    let hub = Hub::new(host, default_user_rules(b""), SETTINGS);
    hub.set_users(UsersStatus::Current, 0, Users::new());
    // Only keyspace notifications depend on who leads, and they are off.
    let (_, notifier) = KeyEvents::new(&hub, node.mode(), |_| false);
    node.add_listener(notifier);
    hub
}

/// The reply to a request, or what it waits for.
enum Slot {
    Known(Reply),
    Store,
    Transaction(PendingExec<()>),
}

/// The server's side of a connection.
pub(super) struct Connection {
    node: Node,
    process: TestRuntime,
    hub: Arc<Hub>,
    client: Client,
    /// Commands that have not been passed to the driver yet, and the requests that have no reply yet.
    batch: Vec<Command>,
    slots: Vec<Slot>,
    replies: Vec<Reply>,
    /// Whether some command of the batch was sent while keys were watched.
    has_watched: bool,
}

impl Connection {
    pub(super) fn new(node: Node, process: TestRuntime, hub: Arc<Hub>) -> Self {
        let entry = hub.connect(Origin::Local("simulator".into()), -1);
        Self {
            client: Client::new(&hub, entry, node.mode()),
            node,
            process,
            hub,
            batch: Vec::new(),
            slots: Vec::new(),
            replies: Vec::new(),
            has_watched: false,
        }
    }

    /// Serves requests that arrive together, and returns a reply for each.
    pub(super) async fn serve(&mut self, pipeline: Vec<Vec<Bytes>>) -> Vec<Reply> {
        for mut words in pipeline {
            let slot = self.request(&mut words).await;
            self.slots.push(slot);
        }
        self.finish_batch().await;
        take(&mut self.replies)
    }

    async fn request(&mut self, words: &mut [Bytes]) -> Slot {
        let id = find(&words[0]).map(|spec| CommandId::new(spec, words));
        if self.client.is_in_multi() {
            return match self.client.enqueue(id, words, 0, |_| None) {
                EnqueueResult::Queued(reply) => Slot::Known(reply),
                EnqueueResult::Rejected(reply) => Slot::Known(self.client.reject(id, reply)),
                EnqueueResult::Immediate(session) => self.answer(session, words).await,
            };
        }
        let command = match parse(words) {
            Ok(Parsed::Store(command)) => Ok(command),
            Ok(Parsed::Session(Session::Eval)) => self.script(words),
            Ok(Parsed::Session(session)) => return self.answer(session, words).await,
            Err(reply) => Err(reply),
        };
        command.map_or_else(Slot::Known, |command| {
            self.batch.push(command);
            Slot::Store
        })
    }

    fn script(&self, words: &[Bytes]) -> Result<Command, Reply> {
        let script = from_words(words, &self.process);
        script.map(Command::script).ok_or(UNSUPPORTED)
    }

    async fn answer(&mut self, session: Session, words: &mut [Bytes]) -> Slot {
        let HostAction::Transaction = self.client.handle(session, words) else {
            return Slot::Known(UNSUPPORTED);
        };
        match self.client.transact(session, words) {
            Action::Reply(reply) => Slot::Known(reply),
            Action::Watch(command) => Slot::Known(self.watch(command).await),
            Action::Exec(exec) => self.exec(exec),
        }
    }

    async fn watch(&mut self, command: Command) -> Reply {
        // The client's earlier writes must not count as changes.
        self.finish_batch().await;
        let keys = self.client.unwatched_keys(&command);
        let watches = self.node.watch_keys(self.client.database(), keys).await;
        self.has_watched = true;
        self.client.add_watches(watches)
    }

    fn exec(&mut self, exec: Exec) -> Slot {
        let mut plan = exec.plan();
        while let Some(step) = plan.next_action(&self.client) {
            match step {
                PlanAction::Script(words) => match self.script(&words) {
                    Ok(command) => plan.add_script(command, ()),
                    Err(reply) => plan.add_reply(reply),
                },
                PlanAction::RunNow(..) => plan.add_reply(UNSUPPORTED),
                PlanAction::Stage(..) => {}
            }
        }
        let (Some(transaction), pending) = plan.finish() else {
            return Slot::Known(Reply::Array(Vec::new()));
        };
        self.batch.push(Command::Exec(transaction.into()));
        Slot::Transaction(pending)
    }

    async fn finish_batch(&mut self) {
        let batch = take(&mut self.batch);
        let mut how = Consistency::default();
        if std::mem::replace(&mut self.has_watched, self.client.has_watches()) {
            how = how.strong();
        }
        let replies = dispatch::execute(&self.node, batch, how).await;
        let mut replies = replies.into_iter();
        for slot in take(&mut self.slots) {
            let mut next = || replies.next().unwrap_or(NO_REPLY);
            let reply = match slot {
                Slot::Known(reply) => reply,
                Slot::Store => next(),
                Slot::Transaction(pending) => self.conclude(pending, next()),
            };
            self.replies.push(reply);
        }
    }

    fn conclude(&mut self, pending: PendingExec<()>, reply: Reply) -> Reply {
        let reply_of = |(_, outcome)| match outcome {
            Outcome::Reply(reply) | Outcome::Script((), reply) => reply,
            Outcome::Deferred(..) => UNSUPPORTED,
        };
        match pending.into_outcomes(reply, &mut self.client) {
            Ok(outcomes) => Reply::Array(outcomes.map(reply_of).collect()),
            Err(reply) => reply,
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.hub.disconnect(&self.client.entry);
    }
}
