//! Connects sessions to a node's driver, as the server's connections do. No other module of the simulator depends on how
//! the two interact.

use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::TestRuntime;
use crate::dispatch;
use crate::output::Node;
use crate::scripts::from_args;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::table::find;
use trilith_redis::command::{Command, Parsed, Reply, SessionCommand, parse};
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

/// The host of a session hub. The runtime cannot serve as one, because it is not `Send` on wasm32.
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
    // Only keyspace notifications depend on leadership, and they are disabled.
    let (_, notifier) = KeyEvents::new(&hub, node.mode(), |_| false);
    node.add_listener(notifier);
    hub
}

/// The reply to a request, or a placeholder until its batch has run.
enum ReplySlot {
    Ready(Reply),
    FromStore,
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
    slots: Vec<ReplySlot>,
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
        for mut args in pipeline {
            let slot = self.handle_request(&mut args).await;
            self.slots.push(slot);
        }
        self.finish_batch().await;
        take(&mut self.replies)
    }

    async fn handle_request(&mut self, args: &mut [Bytes]) -> ReplySlot {
        let id = find(&args[0]).map(|spec| CommandId::new(spec, args));
        if self.client.is_in_multi() {
            return match self.client.enqueue(id, args, 0, |_| None) {
                EnqueueResult::Queued(reply) => ReplySlot::Ready(reply),
                EnqueueResult::Rejected(reply) => ReplySlot::Ready(self.client.reject(id, reply)),
                EnqueueResult::Immediate(session) => self.handle_session(session, args).await,
            };
        }
        let command = match parse(args) {
            Ok(Parsed::Store(command)) => Ok(command),
            Ok(Parsed::Session(SessionCommand::Eval)) => self.script(args),
            Ok(Parsed::Session(session)) => {
                return self.handle_session(session, args).await;
            }
            Err(reply) => Err(reply),
        };
        command.map_or_else(ReplySlot::Ready, |command| {
            self.batch.push(command);
            ReplySlot::FromStore
        })
    }

    fn script(&self, args: &[Bytes]) -> Result<Command, Reply> {
        let script = from_args(args, &self.process);
        script.map(Command::script).ok_or(UNSUPPORTED)
    }

    async fn handle_session(&mut self, session: SessionCommand, args: &mut [Bytes]) -> ReplySlot {
        let HostAction::Transaction = self.client.handle(session, args) else {
            return ReplySlot::Ready(UNSUPPORTED);
        };
        match self.client.transact(session, args) {
            Action::Reply(reply) => ReplySlot::Ready(reply),
            Action::Watch(command) => ReplySlot::Ready(self.watch(command).await),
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

    fn exec(&mut self, exec: Exec) -> ReplySlot {
        let mut plan = exec.plan();
        while let Some(step) = plan.next_action(&self.client) {
            match step {
                PlanAction::Script(args) => match self.script(&args) {
                    Ok(command) => plan.add_script(command, ()),
                    Err(reply) => plan.add_reply(reply),
                },
                PlanAction::RunNow(..) => plan.add_reply(UNSUPPORTED),
                PlanAction::Stage(..) => {}
            }
        }
        let (Some(transaction), pending) = plan.finish() else {
            return ReplySlot::Ready(Reply::Array(Vec::new()));
        };
        self.batch.push(Command::Exec(transaction.into()));
        ReplySlot::Transaction(pending)
    }

    async fn finish_batch(&mut self) {
        let batch = take(&mut self.batch);
        let mut consistency = Consistency::default();
        if std::mem::replace(&mut self.has_watched, self.client.has_watches()) {
            consistency = consistency.strong();
        }
        let replies = dispatch::execute(&self.node, batch, consistency).await;
        let mut replies = replies.into_iter();
        for slot in take(&mut self.slots) {
            let mut next = || replies.next().unwrap_or(NO_REPLY);
            let reply = match slot {
                ReplySlot::Ready(reply) => reply,
                ReplySlot::FromStore => next(),
                ReplySlot::Transaction(pending) => self.finish_transaction(pending, next()),
            };
            self.replies.push(reply);
        }
    }

    fn finish_transaction(&mut self, pending: PendingExec<()>, reply: Reply) -> Reply {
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
