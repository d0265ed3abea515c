//! One EVAL or FCALL, as the engine runs it: first on the serving thread, and again on a thread of its own if it takes
//! too long for that.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use trilith::command::{Calls, Interrupt, Reply, Script, Task, parse_integer};
use trilith::ring::Mode;
use trilith_session::access::Identity;
use trilith_session::clients::Entry;
use trilith_session::{Cause, Client};

use super::cache::SentBy;
use super::deferred::Deferred;
use super::failed;
use super::host::ScriptHost;
use super::libraries::Loaded;
use super::running::{Kind, Listed, Run, duration};
use crate::block_on;
use crate::bus::Backlog;
use crate::script::{Flags, Library, Limits, Program, Stopped};
use crate::server::Member;
use crate::server::info;
use crate::server::live::Setting;
use crate::server::shared::Shared;
use crate::workers::Workers;

/// What a script may take on a thread that serves clients.
const INLINE_TIME: Duration = Duration::from_millis(5);
const INLINE_BYTES: usize = 16 << 20;

/// Slow scripts that run at a time; more wait. Their threads have normal priority, because a script that is retried
/// holds up the node's writes.
const THREADS_MAX: usize = 8;

static THREADS: LazyLock<Workers> = LazyLock::new(|| Workers::new("trilith-script", THREADS_MAX));

/// The words before the keys: the command, the script or function, and the number of keys.
const HEAD_WORDS: usize = 3;

/// The text of INFO for these sections. It blocks.
type Info = Box<dyn Fn(&[Bytes]) -> String + Send + Sync>;

/// What all scripts of one connection share.
pub struct Caller {
    pub(super) shared: Arc<Shared>,
    pub(super) entry: Arc<Entry>,
    pub(super) info: Info,
    runtime: Handle,
}

impl Caller {
    /// Must run within tokio.
    pub fn new(shared: &Arc<Shared>, entry: &Arc<Entry>, member: Member) -> Self {
        let server = Arc::clone(shared);
        Self {
            shared: Arc::clone(shared),
            entry: Arc::clone(entry),
            info: Box::new(move |sections| block_on(info::text(sections, &server, &member))),
            runtime: Handle::current(),
        }
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {}", self.entry.id)
    }
}

#[derive(Debug)]
enum Code {
    Script(Arc<Program>),
    /// With its index in the library.
    Function(Arc<Library>, usize),
}

impl Code {
    /// What a command runs, and its number of keys. Errors come in Redis's order.
    async fn of(
        words: &[Bytes],
        staged: Option<&Arc<Loaded>>,
        shared: &Shared,
        member: &Member,
    ) -> Result<(Self, usize), Reply> {
        let is = |name: &[u8]| {
            words[0]
                .get(..name.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(name))
        };
        let scripts = &shared.scripts;
        if is(b"fcall") {
            let function = match staged {
                Some(staged) => staged.function(&words[1]),
                None => scripts.libraries.current(member).await.function(&words[1]),
            };
            let (library, index) = function.ok_or(Reply::error("ERR Function not found"))?;
            let keys = key_count(words, Reply::error("ERR Bad number of keys provided"))?;
            return Ok((Self::Function(library, index), keys));
        }
        let keys = key_count(words, Reply::NOT_AN_INTEGER)?;
        let program = match is(b"evalsha") {
            true => scripts.cache.get(&words[1]),
            false => Some(scripts.cache.load(&words[1], SentBy::Eval).await?),
        };
        let program = program.ok_or(Reply::error(
            "NOSCRIPT No matching script. Please use EVAL.",
        ))?;
        Ok((Self::Script(program), keys))
    }

    /// `None` for a script without a shebang.
    fn flags(&self) -> Option<Flags> {
        match self {
            Self::Script(program) => program.flags(),
            Self::Function(library, index) => Some(library.functions()[*index].flags),
        }
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Script(_) => Kind::Script,
            Self::Function(..) => Kind::Function,
        }
    }
}

fn key_count(words: &[Bytes], no_number: Reply) -> Result<usize, Reply> {
    let count = parse_integer(&words[2]).ok_or(no_number)?;
    match usize::try_from(count) {
        Ok(count) if count <= words.len() - HEAD_WORDS => Ok(count),
        _ if count < 0 => Err(failed("Number of keys can't be negative")),
        _ => Err(failed(
            "Number of keys can't be greater than number of args",
        )),
    }
}

fn is_sharded(member: &Member) -> bool {
    (member.view().map.as_ref())
        .is_some_and(|map| map.mode == Mode::Cluster && map.members.len() > 1)
}

/// See the module.
#[derive(Debug)]
pub struct Invocation {
    pub(super) caller: Arc<Caller>,
    /// `None` where every client may do everything.
    pub(super) identity: Option<Identity>,
    pub(super) is_read_only: bool,
    code: Code,
    words: Vec<Bytes>,
    key_count: usize,
    database: u8,
    /// Of the last run.
    deferred: Mutex<Deferred>,
    slow: OnceLock<Arc<Run>>,
}

impl Invocation {
    /// Takes the words of EVAL, EVALSHA, FCALL or a read-only form of these. `staged` replaces the node's libraries.
    pub async fn new(
        words: &mut [Bytes],
        staged: Option<&Arc<Loaded>>,
        client: &mut Client,
        caller: Arc<Caller>,
        member: &Member,
    ) -> Result<Self, Reply> {
        let (code, key_count) = Code::of(words, staged, &caller.shared, member).await?;
        let flags = code.flags();
        let asks_read_only = words[0]
            .last_chunk::<3>()
            .is_some_and(|end| end.eq_ignore_ascii_case(b"_ro"));
        let is_read_only = flags.map_or(asks_read_only, |flags| flags.no_writes);
        if asks_read_only && !is_read_only {
            return Err(failed(
                "Can not execute a script with write flag using *_ro command.",
            ));
        }
        if flags.is_some_and(|flags| flags.no_cluster) && is_sharded(member) {
            return Err(failed(
                "Can not run script on cluster, 'no-cluster' flag is set.",
            ));
        }
        Ok(Self {
            identity: caller
                .shared
                .hub
                .attention
                .is_for(Cause::Access)
                .then(|| client.identity.clone()),
            caller,
            is_read_only,
            code,
            words: words.iter_mut().map(std::mem::take).collect(),
            key_count,
            database: client.database(),
            deferred: Mutex::default(),
            slow: OnceLock::new(),
        })
    }

    /// Does what the script has left to do outside the store, now that it has this reply.
    pub fn finish(&self, reply: &Reply, member: &Member) -> Backlog {
        let deferred = std::mem::take(&mut *self.deferred.lock());
        deferred.release(reply, &self.caller, member)
    }

    fn run_within(
        &self,
        limits: &Limits<'_>,
        calls: &mut Calls<'_, '_>,
    ) -> Result<Reply, Interrupt> {
        let mut host = ScriptHost {
            invocation: self,
            calls,
            database: self.database,
            deferred: Deferred::default(),
            memory_bytes: limits.memory_bytes,
            published_bytes: 0,
            interrupt: None,
        };
        let (keys, args) = self.words[HEAD_WORDS..].split_at(self.key_count);
        let ran = match &self.code {
            Code::Script(program) => program.run(keys, args, &mut host, limits),
            Code::Function(library, index) => library.run(*index, keys, args, &mut host, limits),
        };
        match (ran, host.interrupt) {
            (_, Some(interrupt)) => Err(interrupt),
            (Err(stopped), None) if host.calls.may_take_long() => {
                Err(Interrupt::Abort(self.aborted(stopped)))
            }
            (Err(_), None) => Err(Interrupt::Slow),
            (Ok(reply), None) => {
                host.deferred.own_error = reply.is_error().then(|| reply.clone());
                *self.deferred.lock() = host.deferred;
                Ok(reply)
            }
        }
    }

    fn aborted(&self, stopped: Stopped) -> Reply {
        let limit = match stopped {
            Stopped::Time => "script-time-limit",
            Stopped::Memory => "script-memory-limit",
            Stopped::Killed | Stopped::Host => {
                let command = self.code.kind().command();
                return failed(format!("Script killed by user with {command} KILL..."));
            }
        };
        failed(format!(
            "Script exceeded {limit} and was stopped. Nothing was written."
        ))
    }
}

impl Script for Invocation {
    fn keys(&self) -> &[Bytes] {
        &self.words[HEAD_WORDS..][..self.key_count]
    }

    fn words(&self) -> Vec<Bytes> {
        self.words.clone()
    }

    fn argument_bytes(&self) -> usize {
        self.words.iter().map(Bytes::len).sum()
    }

    fn run(&self, calls: &mut Calls<'_, '_>) -> Result<Reply, Interrupt> {
        let shared = &self.caller.shared;
        let memory_bytes = shared.live.size(Setting::ScriptMemoryLimit);
        if !calls.may_take_long() {
            let limits = Limits {
                time: INLINE_TIME,
                processor_time: None,
                memory_bytes: memory_bytes.min(INLINE_BYTES),
                kill: None,
            };
            return self.run_within(&limits, calls);
        }
        let run = self.slow.get_or_init(|| {
            Arc::new(Run {
                kind: self.code.kind(),
                words: self.words(),
                began: Instant::now(),
                is_killed: AtomicBool::new(false),
            })
        });
        let _listed = Listed::new(run, shared);
        let processor_time = duration(&shared.live, Setting::ScriptTimeLimit);
        let mut limits = Limits::new(processor_time, memory_bytes);
        // Each record that has to be loaded restarts the script, so only a limit over all attempts is sure to end it.
        limits.time = limits.time.saturating_sub(run.began.elapsed());
        limits.kill = Some(&run.is_killed);
        self.run_within(&limits, calls)
    }

    fn spawn(&self, task: Pin<Box<dyn Task>>) {
        let runtime = self.caller.runtime.clone();
        THREADS.queue().submit(move || {
            let _within = runtime.enter();
            block_on(task);
        });
    }

    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Reply {
        block_on(scan)
    }
}
