//! One EVAL or FCALL, as the engine runs it: first on the serving thread, and again on a thread of its own if it takes
//! too long for that.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_cluster::ring::Mode;
use trilith_lua::{Limits, StopReason};
use trilith_redis::command::{Interrupt, Reply, Script, ScriptContext, Task};
use trilith_session::access::Identity;
use trilith_session::clients::ClientEntry;
use trilith_session::{Client, PendingReads, Precheck};
use trilith_store::MaybeSend;

use super::code::Code;
use super::deferred::DeferredEffects;
use super::host::ScriptHost;
use super::reads::ReadKeys;
use super::remote;
use crate::eviction::OOM;
use crate::live_settings::Setting;
use crate::script_state::LoadedLibraries;
use crate::script_state::running::{SlowScript, SlowScriptGuard, duration_setting};
use crate::{Host, Shared, error_reply};

/// The time and memory limits of a script on a thread that serves clients.
const MAX_INLINE_TIME: Duration = Duration::from_millis(5);
const MAX_INLINE_BYTES: usize = 16 << 20;

/// The number of arguments before the keys: the command, the script or function, and the number of keys.
pub(super) const LEADING_ARGS: usize = 3;

/// The state that all scripts of one connection share.
pub struct Caller<H: Host> {
    pub(super) shared: Arc<Shared<H>>,
    /// `None` for a client of another node.
    pub(super) entry: Option<Arc<ClientEntry>>,
    pub(super) host: H,
}

impl<H: Host> Caller<H> {
    /// Creates the caller for a client's scripts.
    pub fn new(shared: &Arc<Shared<H>>, entry: Option<&Arc<ClientEntry>>, host: H) -> Self {
        Self {
            shared: Arc::clone(shared),
            entry: entry.cloned(),
            host,
        }
    }
}

impl<H: Host> fmt::Debug for Caller<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.entry {
            Some(entry) => write!(f, "client {}", entry.id),
            None => f.write_str("a client of another node"),
        }
    }
}

fn is_sharded<H: Host>(host: &H) -> bool {
    (host.view().map.as_ref()).is_some_and(|map| map.mode == Mode::Cluster && map.members.len() > 1)
}

/// The settings that a script inherits from its client's connection and node.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) database: u8,
    /// `None` if ACLs restrict no client.
    pub(super) identity: Option<Identity>,
    pub(super) time_limit: Duration,
    pub(super) memory_bytes: usize,
    /// Whether some client of the caller's node has sent MONITOR.
    pub(super) is_monitored: bool,
    /// Whether the caller's node rejects writes that add data.
    pub(super) is_full: bool,
    /// Whether the client tracks the keys that the script reads.
    pub(super) is_tracked: bool,
}

/// One call of a script or function, with its arguments, limits and deferred effects.
#[derive(Debug)]
pub struct Invocation<H: Host> {
    pub(super) caller: Arc<Caller<H>>,
    pub(super) context: Context,
    pub(super) is_read_only: bool,
    pub(super) code: Code,
    pub(super) args: Vec<Bytes>,
    pub(super) key_count: usize,
    /// The deferred effects of the last run.
    deferred: Mutex<DeferredEffects>,
    /// Present on the node of a client that tracks keys, until the script has a reply.
    pending_reads: Mutex<Option<PendingReads>>,
    slow_script: OnceLock<Arc<SlowScript>>,
}

impl<H: Host> Invocation<H> {
    /// Consumes the arguments of EVAL, EVALSHA, FCALL or a read-only variant. `staged` replaces the node's libraries.
    pub async fn new(
        args: &mut [Bytes],
        staged: Option<&Arc<LoadedLibraries>>,
        client: &mut Client,
        caller: Arc<Caller<H>>,
        host: &H,
    ) -> Result<Self, Reply> {
        let shared = &caller.shared;
        let (code, key_count) = Code::resolve(args, staged, shared, host).await?;
        let (prechecks, pending_reads) = (&shared.hub.prechecks, client.begin_reads());
        let context = Context {
            database: client.database(),
            identity: (prechecks.contains(Precheck::Access)).then(|| client.identity.clone()),
            time_limit: duration_setting(&shared.settings, Setting::ScriptTimeLimit),
            memory_bytes: shared.settings.get_usize(Setting::ScriptMemoryLimit),
            is_monitored: prechecks.contains(Precheck::Monitor),
            is_full: host.is_full(),
            is_tracked: pending_reads.is_some(),
        };
        let args = args.iter_mut().map(std::mem::take).collect();
        let mut this = Self::from_parts(code, args, key_count, context, caller)?;
        *this.pending_reads.get_mut() = pending_reads;
        if this.context.is_full
            && (this.code.flags()).is_some_and(|flags| !flags.allow_oom && !flags.no_writes)
        {
            return Err(OOM);
        }
        if this.code.flags().is_some_and(|flags| flags.no_cluster) && is_sharded(host) {
            return Err(error_reply(
                "Can not run script on cluster, 'no-cluster' flag is set.",
            ));
        }
        Ok(this)
    }

    pub(super) fn from_parts(
        code: Code,
        args: Vec<Bytes>,
        key_count: usize,
        context: Context,
        caller: Arc<Caller<H>>,
    ) -> Result<Self, Reply> {
        let suffix = args[0].last_chunk::<3>();
        let is_ro_command = suffix.is_some_and(|suffix| suffix.eq_ignore_ascii_case(b"_ro"));
        let is_read_only = (code.flags()).map_or(is_ro_command, |flags| flags.no_writes);
        if is_ro_command && !is_read_only {
            return Err(error_reply(
                "Can not execute a script with write flag using *_ro command.",
            ));
        }
        Ok(Self {
            caller,
            context,
            is_read_only,
            code,
            args,
            key_count,
            deferred: Mutex::default(),
            pending_reads: Mutex::default(),
            slow_script: OnceLock::new(),
        })
    }

    /// Registers the invocation as a slow script, until the guard is dropped.
    fn register(&self) -> SlowScriptGuard {
        let run = self.slow_script.get_or_init(|| {
            Arc::new(SlowScript {
                kind: self.code.kind(),
                args: self.args(),
                start: self.caller.shared.now(),
                is_killed: AtomicBool::new(false),
            })
        });
        let shared = &self.caller.shared;
        let guard =
            SlowScriptGuard::new(run, &shared.scripts.running, &shared.settings, &shared.hub);
        // Check after registering, so that either the script sees the shutdown, or the server finds and kills the script.
        run.is_killed.fetch_or(shared.is_stopping(), SeqCst);
        guard
    }

    /// Performs the script's deferred effects, given its final reply.
    pub async fn finish(&self, reply: &Reply, host: &H) {
        let deferred = std::mem::take(&mut *self.deferred.lock());
        if self.context.is_tracked {
            self.track(deferred.reads.as_ref(), host);
        }
        if let Some(backpressure) = deferred.perform(reply, &self.args[0], &self.caller, host) {
            backpressure.await;
        }
    }

    /// Tracks the keys that the script has read. An older leader does not report them, so the declared keys are used
    /// instead.
    fn track(&self, reads: Option<&ReadKeys>, host: &H) {
        let Some(pending) = self.pending_reads.lock().take() else {
            return;
        };
        let (stale_ranges, hub) = (&self.caller.shared.stale_ranges, &self.caller.shared.hub);
        let is_current = |key: &[u8]| stale_ranges.is_current(host.mode().range_of(key), host, hub);
        match reads.map(ReadKeys::keys) {
            Some(Some(keys)) => pending.track(keys.iter(), is_current),
            Some(None) => pending.invalidate_all(),
            None => pending.track(self.keys().iter(), is_current),
        }
    }

    fn run_with_limits(
        &self,
        limits: &Limits<'_>,
        calls: &mut ScriptContext<'_, '_>,
    ) -> Result<Reply, Interrupt> {
        let mut deferred = DeferredEffects::default();
        deferred.reads = self.context.is_tracked.then(ReadKeys::default);
        let mut server = ScriptHost {
            invocation: self,
            calls,
            database: self.context.database,
            deferred,
            memory_bytes: limits.memory_bytes,
            published_bytes: 0,
            enforces_oom: self.context.is_full && self.code.flags().is_none(),
            interrupt: None,
        };
        let (keys, args) = self.args[LEADING_ARGS..].split_at(self.key_count);
        let result = match &self.code {
            Code::Script(program) => program.run(keys, args, &mut server, limits),
            Code::Function { library, index, .. } => {
                library.run(*index, keys, args, &mut server, limits)
            }
        };
        match (result, server.interrupt) {
            (_, Some(interrupt)) => Err(interrupt),
            (Err(reason), None) if server.calls.has_own_thread() => {
                Err(Interrupt::Terminated(self.abort_error(reason)))
            }
            (Err(_), None) => Err(Interrupt::Slow),
            (Ok(reply), None) => {
                server.deferred.script_error = reply.is_error().then(|| reply.clone());
                *self.deferred.lock() = server.deferred;
                Ok(reply)
            }
        }
    }

    fn abort_error(&self, reason: StopReason) -> Reply {
        let limit = match reason {
            StopReason::Time => "script-time-limit",
            StopReason::Memory => "script-memory-limit",
            StopReason::Killed | StopReason::Host => {
                let command = self.code.kind().command();
                return error_reply(format!("Script killed by user with {command} KILL..."));
            }
        };
        error_reply(format!(
            "Script exceeded {limit} and was stopped. Nothing was written."
        ))
    }
}

impl<H: Host> Script for Invocation<H> {
    fn keys(&self) -> &[Bytes] {
        &self.args[LEADING_ARGS..][..self.key_count]
    }

    fn args(&self) -> Vec<Bytes> {
        self.args.clone()
    }

    fn argument_bytes(&self) -> usize {
        self.args.iter().map(Bytes::len).sum()
    }

    fn run(&self, calls: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        let memory_bytes = self.context.memory_bytes;
        if !calls.has_own_thread() {
            let limits = Limits {
                time: MAX_INLINE_TIME,
                cpu_time: None,
                memory_bytes: memory_bytes.min(MAX_INLINE_BYTES),
                kill: None,
            };
            return self.run_with_limits(&limits, calls);
        }
        let guard = self.register();
        let run = &guard.script;
        let mut limits = Limits::new(self.context.time_limit, memory_bytes);
        // Each cache miss restarts the script, so only a limit across all attempts guarantees that it ends.
        let elapsed = run.elapsed(&self.caller.shared.hub);
        limits.time = limits.time.saturating_sub(elapsed);
        limits.kill = Some(&run.is_killed);
        self.run_with_limits(&limits, calls)
    }

    fn spawn(&self, task: Pin<Box<dyn Task>>) {
        self.caller.host.spawn_slow(task);
    }

    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Option<Reply> {
        H::block_on(scan)
    }

    fn export(&self, with_code: bool) -> Bytes {
        remote::export(self, with_code)
    }

    fn output(&self) -> Bytes {
        self.deferred.lock().encode()
    }

    fn set_output(&self, output: &[u8]) {
        *self.deferred.lock() = DeferredEffects::decode(output);
    }

    fn mark_running_remotely(&self) -> Box<dyn MaybeSend> {
        Box::new(self.register())
    }
}
