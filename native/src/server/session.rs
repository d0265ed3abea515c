//! Commands about the connection and the server, which the connection answers itself.

use std::sync::Arc;

use bytes::Bytes;
use trilith::command::{
    Protocol, Reply, Session, answer_command, check_database, parse_integer, subcommand,
};

use super::access::{Pass, WRONG_PASSWORD};
use super::archive::Asked;
use super::clients::{Entry, Origin};
use super::cluster::{ClusterSession, Reached};
use super::connection::Multi;
use super::databases;
use super::live::Setting;
use super::messages::{self, Subscriptions};
use super::shared::{Shared, unix_time_us};
use super::tracking::Tracking;
use super::{clients, lolwut};
use crate::resp::REDIS_VERSION;

/// What the server knows of one client.
pub struct Client {
    /// What others know of it.
    pub entry: Arc<Entry>,
    /// Its user, as far as it is authenticated.
    pub pass: Pass,
    /// The protocol it asked for.
    pub protocol: Protocol,
    /// The database it has selected.
    database: u8,
    /// What it has said about the cluster.
    pub cluster_session: ClusterSession,
    /// What it has watched, and gathered since MULTI.
    pub multi: Multi,
    /// What it is subscribed to.
    pub subscriptions: Subscriptions,
    /// How it hears of changes of what it has read, if it does.
    pub tracking: Option<Tracking>,
    /// Which replies it wants.
    pub replies: Replies,
    /// `standalone` or `cluster`, for HELLO.
    mode: &'static str,
}

/// Which replies a client wants: CLIENT REPLY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replies {
    /// All.
    On,
    /// None until it says otherwise.
    Off,
    /// Not the next one.
    SkipNext,
}

/// What a connection does about a command of its own.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    /// Answers about users.
    Access,
    /// Sends a reply.
    Reply(Reply),
    /// Sends a reply and closes.
    Last(Reply),
    /// Answers CONFIG.
    Settings,
    /// Sends INFO of these sections.
    Info(Vec<Bytes>),
    /// Runs a script or a function.
    Eval,
    /// Answers FUNCTION.
    Function,
    /// Answers SCRIPT.
    Script,
    /// Answers MEMORY.
    Memory,
    /// Changes subscriptions.
    Subscriptions,
    /// Publishes a message.
    Publish,
    /// Sends every command from now on.
    Monitor,
    /// Sends nothing.
    Nothing,
    /// Stops the server, without a reply.
    Shutdown,
    /// Answers about the cluster.
    Cluster,
    /// Begins a transaction, ends it, or watches keys for one.
    Transaction,
    /// Does what a test suite asks for.
    Debug,
    /// Asks the archive.
    Archive(Asked),
}

/// Whether what was sent before has to be answered before `session` is looked at: it asks about the
/// effect, or changes how replies are written.
pub fn waits_for_replies(session: Session) -> bool {
    matches!(
        session,
        Session::Acl
            | Session::BgRewriteAof
            | Session::BgSave
            | Session::Client
            | Session::Cluster
            | Session::Config
            | Session::Consistency
            | Session::Debug
            | Session::Hello
            | Session::Info
            | Session::LastSave
            | Session::Latency
            | Session::Memory
            | Session::Monitor
            | Session::PSubscribe
            | Session::PubSub
            | Session::Publish
            | Session::PUnsubscribe
            | Session::Reset
            | Session::Ring
            | Session::Save
            | Session::Shutdown
            | Session::SlowLog
            | Session::SPublish
            | Session::SSubscribe
            | Session::SUnsubscribe
            | Session::Subscribe
            | Session::Unsubscribe
            | Session::Wait
    )
}

impl Client {
    /// A client that has just connected, to a server that runs in `mode`: `standalone` or `cluster`.
    pub fn new(entry: Arc<Entry>, mode: &'static str, shared: &Arc<Shared>) -> Self {
        let to = match &entry.origin {
            Origin::Network { to, .. } => Some(*to),
            Origin::Local(_) => None,
        };
        let reached = Reached::new(to, shared.config.membership.client_host.as_deref());
        Self {
            pass: shared.access.stranger(),
            protocol: Protocol::Resp2,
            database: 0,
            cluster_session: ClusterSession::new(reached),
            multi: Multi::default(),
            subscriptions: Subscriptions::new(Arc::clone(shared), Arc::clone(&entry)),
            tracking: None,
            replies: Replies::On,
            entry,
            mode,
        }
    }

    /// Answers a command; `words` are all of it, their number checked against the table.
    pub fn answer(&mut self, session: Session, words: &mut [Bytes], shared: &Shared) -> Answer {
        Answer::Reply(match session {
            Session::Acl => return Answer::Access,
            Session::Auth => self.authenticate(&words[1..], shared),
            Session::Ping => self.ping(words),
            Session::Echo => Reply::Bulk(std::mem::take(&mut words[1])),
            Session::Select => match check_database(&words[1]) {
                Ok(database) => {
                    self.select(database);
                    Reply::OK
                }
                Err(reply) => reply,
            },
            Session::SwapDb => databases::swap(&words[1], &words[2]),
            Session::Discard
            | Session::Exec
            | Session::Multi
            | Session::Unwatch
            | Session::Watch => return Answer::Transaction,
            Session::Debug => return Answer::Debug,
            Session::Reset => {
                self.reset(shared);
                Reply::Simple("RESET".into())
            }
            Session::Quit => return Answer::Last(Reply::OK),
            Session::Info => return Answer::Info(words[1..].to_vec()),
            Session::Save => return Answer::Archive(Asked::Save),
            Session::BgSave => match words {
                [_] => return Answer::Archive(Asked::SaveInBackground { scheduled: false }),
                [_, schedule] if schedule.eq_ignore_ascii_case(b"schedule") => {
                    return Answer::Archive(Asked::SaveInBackground { scheduled: true });
                }
                _ => Reply::SYNTAX,
            },
            Session::BgRewriteAof => return Answer::Archive(Asked::Rewrite),
            Session::LastSave => return Answer::Archive(Asked::LastSave),
            Session::Asking
            | Session::Cluster
            | Session::Consistency
            | Session::ReadOnly
            | Session::ReadWrite
            | Session::Ring
            | Session::Wait => return Answer::Cluster,
            Session::Shutdown => match words {
                [_] => return Answer::Shutdown,
                [_, how]
                    if how.eq_ignore_ascii_case(b"nosave") || how.eq_ignore_ascii_case(b"save") =>
                {
                    return Answer::Shutdown;
                }
                _ => Reply::SYNTAX,
            },
            Session::Command => answer_command(words),
            Session::Hello => self.hello(words, shared),
            Session::Client => return clients::answer(words, self, shared),
            Session::Config => return Answer::Settings,
            Session::Memory => return Answer::Memory,
            Session::Monitor => return Answer::Monitor,
            Session::Publish | Session::SPublish => return Answer::Publish,
            Session::PubSub => messages::tell(words, &shared.channels),
            Session::Subscribe
            | Session::PSubscribe
            | Session::Unsubscribe
            | Session::SSubscribe
            | Session::SUnsubscribe
            | Session::PUnsubscribe => return Answer::Subscriptions,
            Session::Eval => return Answer::Eval,
            Session::Function => return Answer::Function,
            Session::Script => return Answer::Script,
            Session::Latency if is_histogram(words) => shared.calls.histograms(&words[2..]),
            Session::Latency => {
                let threshold_ms = shared.live.get(Setting::LatencyMonitorThreshold);
                shared.latency.answer(words, threshold_ms)
            }
            Session::SlowLog => shared.slow_log.answer(words),
            Session::Lolwut => Reply::Verbatim(lolwut::drawing()),
            Session::Time => time(),
        })
    }

    /// The database it has selected.
    pub fn database(&self) -> u8 {
        self.database
    }

    /// Selects the database of the commands that follow.
    pub fn select(&mut self, database: u8) {
        self.database = database;
        self.entry.change(|facts| facts.database = database);
    }

    /// As it was when it connected.
    fn reset(&mut self, shared: &Shared) {
        self.pass = shared.access.stranger();
        self.protocol = Protocol::Resp2;
        self.database = 0;
        self.cluster_session = ClusterSession::new(self.cluster_session.reached.clone());
        self.multi = Multi::default();
        self.subscriptions.clear();
        self.tracking = None;
        self.replies = Replies::On;
        let user = self.pass.name().to_owned();
        self.entry.change(|facts| {
            *facts = clients::Facts {
                user,
                ..clients::Facts::default()
            };
        });
        shared.stop_monitoring(&self.entry);
    }

    fn ping(&self, words: &mut [Bytes]) -> Reply {
        let message = match words {
            [_] => None,
            [_, message] => Some(std::mem::take(message)),
            _ => return Reply::wrong_arity("ping"),
        };
        // In the old protocol a subscriber is sent lists alone.
        if self.protocol == Protocol::Resp2 && self.subscriptions.count() > 0 {
            let message = Reply::Bulk(message.unwrap_or_default());
            return Reply::Array(vec![Reply::fixed("pong"), message]);
        }
        message.map_or(Reply::Simple("PONG".into()), Reply::Bulk)
    }

    /// Answers AUTH; `words` are those behind its name.
    fn authenticate(&mut self, words: &[Bytes], shared: &Shared) -> Reply {
        let (name, password) = match words {
            [_] if shared.access.is_open() => {
                return Reply::error(
                    "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
                );
            }
            [password] => (&b"default"[..], password),
            [name, password] => (&name[..], password),
            _ => return Reply::SYNTAX,
        };
        if self.show(name, password, shared) {
            Reply::OK
        } else {
            WRONG_PASSWORD
        }
    }

    /// Whether the client is the user it says it is; from then on it counts as that one.
    fn show(&mut self, name: &[u8], password: &[u8], shared: &Shared) -> bool {
        if !shared.access.show(&mut self.pass, name, password) {
            let client = self.entry.describe(shared.clients.now_s());
            shared.note_wrong_password(name, client);
            return false;
        }
        let user = self.pass.name().to_owned();
        self.entry.change(|facts| facts.user = user);
        true
    }

    fn hello(&mut self, words: &[Bytes], shared: &Shared) -> Reply {
        let mut protocol = self.protocol;
        if let Some(version) = words.get(1) {
            protocol = match parse_integer(version) {
                Some(2) => Protocol::Resp2,
                Some(3) => Protocol::Resp3,
                Some(_) => return Reply::error("NOPROTO unsupported protocol version"),
                None => {
                    return Reply::error("ERR Protocol version is not an integer or out of range");
                }
            };
        }
        let (mut name, mut shown) = (None, None);
        let mut options = words.get(2..).unwrap_or_default();
        loop {
            options = match options {
                [] => break,
                [option, value, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    if !clients::is_name(value) {
                        return clients::BAD_NAME;
                    }
                    name = Some(Bytes::copy_from_slice(value));
                    rest
                }
                [option, name, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    shown = Some((name, password));
                    rest
                }
                [option, ..] => {
                    let option = String::from_utf8_lossy(option);
                    return Reply::Error(
                        format!("ERR Syntax error in HELLO option '{option}'").into(),
                    );
                }
            };
        }
        if let Some((name, password)) = shown
            && !self.show(name, password, shared)
        {
            return WRONG_PASSWORD;
        }
        if !self.pass.is_let_in() {
            return Reply::error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
            );
        }
        self.protocol = protocol;
        self.entry.change(|facts| {
            facts.protocol = protocol;
            if let Some(name) = name {
                facts.name = name;
            }
        });
        let number = if protocol == Protocol::Resp3 { 3 } else { 2 };
        let pairs = [
            ("server", Reply::fixed("redis")),
            ("version", Reply::fixed(REDIS_VERSION)),
            ("proto", Reply::Int(number)),
            ("id", self.id()),
            ("mode", Reply::fixed(self.mode)),
            ("role", Reply::fixed("master")),
            ("modules", Reply::Array(Vec::new())),
        ];
        Reply::Map(
            pairs
                .map(|(name, value)| (Reply::fixed(name), value))
                .into(),
        )
    }

    /// Its number.
    pub fn id(&self) -> Reply {
        Reply::Int(i64::try_from(self.entry.id).unwrap_or(i64::MAX))
    }
}

/// Whether LATENCY is asked for what is counted of every command.
fn is_histogram(words: &[Bytes]) -> bool {
    subcommand(words).is_ok_and(|row| row.name == "histogram")
}

/// The reply to TIME.
pub fn time() -> Reply {
    let now_us = unix_time_us();
    let parts = [now_us / 1_000_000, now_us % 1_000_000];
    let parts = parts.map(|part| Reply::text(part.to_string()));
    Reply::Array(parts.into())
}
