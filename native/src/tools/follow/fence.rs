//! The fence: a setting, or RING FENCE on Trilith, that makes the source reject writes during and after a takeover.
//!
//! The fence must not outlast an incomplete takeover. The setting's previous value is therefore kept on disk while the
//! fence is up, and is restored by this process after an error or a signal, or by the next process after a kill.

use std::io::{self, Write};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{process, thread};

use parking_lot::Mutex;
use trilith_redis::command::Reply;

use super::copier::now_ms;
use super::directory::StateDir;
use super::{FollowError, FollowResult, Source};
use crate::server::signalled;
use crate::tools::error::CliError;

/// A primary rejects writes while it has fewer replicas than this setting requires.
const SETTING: &str = "min-replicas-to-write";
const FENCE_VALUE: &str = "1000000";
/// The file that stores the setting's previous value.
const RECORD_FILE: &str = "fence";
/// The value that is recorded for a Trilith source, which has no such setting.
const RING_FENCE: &str = "ring-fence";
const REMEDY: &str = "stop all clients that write to the source, then add --writers-stopped";

/// Raises and lifts the fence on the source. Clones share one fence.
#[derive(Clone)]
pub struct Fence {
    address: String,
    directory: StateDir,
    /// Whether the source has rejected writes continuously since `raise`. Locked while the setting changes.
    is_up: Arc<Mutex<bool>>,
    handles_signals: Arc<AtomicBool>,
}

impl Fence {
    pub fn new(address: &str, directory: StateDir) -> Self {
        Self {
            address: address.into(),
            directory,
            is_up: Arc::default(),
            handles_signals: Arc::default(),
        }
    }

    /// Makes the source reject writes. Returns the command that undoes this.
    pub fn raise(&self, source: &mut Source) -> FollowResult<String> {
        // Never restore the value that an earlier takeover's fence left behind.
        let previous = Some(check_supported(source)?).filter(|previous| previous != FENCE_VALUE);
        let previous = previous.unwrap_or_else(|| "0".into());
        self.lift_on_signal()?;
        let mut is_up = self.is_up.lock();
        self.directory.write(RECORD_FILE, &previous, true)?;
        match source.is_trilith {
            true => source.query_ok(&["RING", "FENCE", "ON"])?,
            false => source.query_ok(&["CONFIG", "SET", SETTING, FENCE_VALUE])?,
        };
        *is_up = true;
        Ok(undo_command(&previous))
    }

    /// Lets the source accept writes again, if an incomplete takeover has fenced it.
    pub fn lift(&self) -> FollowResult<()> {
        self.lift_locked(&mut self.is_up.lock())
    }

    fn lift_locked(&self, is_up: &mut bool) -> FollowResult<()> {
        *is_up = false;
        let Some(previous) = self.directory.read::<String>(RECORD_FILE) else {
            return Ok(());
        };
        let mut source = Source::connect_in_any_role(&self.address)?;
        if previous == RING_FENCE {
            source.query_ok(&["RING", "FENCE", "OFF"])?;
        } else if let None | Some(FENCE_VALUE) = source.setting(SETTING)?.as_deref() {
            source.query_ok(&["CONFIG", "SET", SETTING, &previous])?;
        }
        Ok(self.remove_record()?)
    }

    pub fn is_up(&self) -> bool {
        *self.is_up.lock()
    }

    /// Calls `commit` and makes the fence permanent. Returns false instead if the fence has been lifted in the meantime.
    pub fn make_permanent(
        &self,
        commit: impl FnOnce() -> Result<(), CliError>,
    ) -> FollowResult<bool> {
        let is_up = self.is_up.lock();
        if *is_up {
            commit()?;
            self.remove_record()?;
        }
        Ok(*is_up)
    }

    /// Removes the file with the setting's previous value, so that nothing lifts the fence any more.
    pub fn remove_record(&self) -> Result<(), CliError> {
        self.directory.remove(RECORD_FILE)
    }

    /// Installs handlers that lift the fence before the process exits on SIGINT, SIGTERM or SIGHUP.
    fn lift_on_signal(&self) -> FollowResult<()> {
        if self.handles_signals.swap(true, Relaxed) {
            return Ok(());
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| {
            FollowError::fatal(
                format!("cannot install signal handlers for the takeover: {error}"),
                "check the open file limit (ulimit -n) and try again",
            )
        })?;
        let (first, hangup) = {
            let _context = runtime.enter();
            (signalled(), hangup_signal())
        };
        let fence = self.clone();
        thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = first => {}
                    () = hangup => {}
                }
                // The source may hang, so a second signal ends the process at once.
                let second = pin!(signalled());
                thread::spawn(move || fence.lift_and_exit());
                second.await;
            });
            process::exit(1);
        });
        Ok(())
    }

    fn lift_and_exit(&self) {
        // The lock is never released, so the takeover cannot complete without its fence.
        let mut is_up = self.is_up.lock();
        let _ = self.lift_locked(&mut is_up);
        let previous = self.directory.read::<String>(RECORD_FILE);
        let advice = previous.map_or(String::new(), |previous| {
            let undo = undo_command(&previous);
            format!("; the source still rejects writes; to allow them, run on the source: {undo}")
        });
        // The terminal may be gone.
        let _ = writeln!(io::stderr(), "trilith: interrupted{advice}");
        process::exit(1);
    }
}

/// Completes on SIGHUP, unless the process ignores that signal, as under `nohup`. Only Linux exposes this, so elsewhere the
/// future never completes.
fn hangup_signal() -> impl Future<Output = ()> {
    #[cfg(target_os = "linux")]
    let hangup = {
        use tokio::signal::unix::{SignalKind, signal};
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        let is_fatal = mask.is_some_and(|mask| mask & (1 << (libc::SIGHUP - 1)) == 0);
        is_fatal.then(|| signal(SignalKind::hangup()))
    };
    async move {
        #[cfg(target_os = "linux")]
        if let Some(Ok(mut hangup)) = hangup {
            hangup.recv().await;
            return;
        }
        std::future::pending::<()>().await;
    }
}

fn undo_command(previous: &str) -> String {
    match previous {
        RING_FENCE => "RING FENCE OFF".into(),
        _ => format!("CONFIG SET {SETTING} {previous}"),
    }
}

/// Fails unless the source can be fenced. Returns the setting's value, and leaves it unchanged.
pub fn check_supported(source: &mut Source) -> FollowResult<String> {
    if source.is_trilith {
        return match source.query(&["RING", "FENCE"])? {
            Reply::Error(error) => Err(FollowError::fatal(
                format!("cannot block writes on the source: {error}"),
                REMEDY,
            )),
            _ => Ok(RING_FENCE.into()),
        };
    }
    if !blocks_scripts(&source.version) {
        let message = format!(
            "cannot block writes on the source: scripts ignore {SETTING} before Redis 6.0.17 and 6.2.7, and the \
             source reports version \"{}\"",
            source.version
        );
        return Err(FollowError::fatal(message, REMEDY));
    }
    let max_lag = source.setting("min-replicas-max-lag")?;
    if max_lag.is_some_and(|seconds| seconds != "0")
        && let Some(previous) = source.setting(SETTING)?
    {
        let reply = source.query(&["CONFIG", "SET", SETTING, &previous])?;
        if !reply.is_error() {
            return Ok(previous);
        }
    }
    let message = format!(
        "cannot block writes on the source: CONFIG GET and CONFIG SET {SETTING} must be allowed, and \
         min-replicas-max-lag must not be 0"
    );
    Err(FollowError::fatal(message, REMEDY))
}

/// Fails if the source accepts a write, directly or from a script. The write deletes a key that does not exist.
///
/// The user may lack permission for either probe, so [`check_supported`] also checks the version.
pub fn check_effective(source: &mut Source) -> FollowResult<()> {
    // The probes only reach one node, and another may have restarted.
    if source.is_trilith && source.query_ok(&["RING", "FENCE"])? != Reply::Int(1) {
        return Err(FollowError::fatal(
            "a node of the source accepts writes again",
            "try the takeover again",
        ));
    }
    let key = format!("trilith-follow:probe:{}:{}", process::id(), now_ms());
    let script = "return redis.call('DEL', KEYS[1])";
    for (args, writer) in [
        (&["DEL", &key][..], "clients"),
        (&["EVAL", script, "1", &key], "scripts"),
    ] {
        if !matches!(source.query(args)?, Reply::Error(_)) {
            let message =
                format!("the source still accepts writes from {writer} despite {SETTING}");
            return Err(FollowError::fatal(message, REMEDY));
        }
    }
    Ok(())
}

/// Whether scripts obey the setting in this version of Redis.
fn blocks_scripts(version: &str) -> bool {
    let parts = version.split('.');
    let numbers: Vec<u32> = parts.map_while(|part| part.parse().ok()).collect();
    matches!(numbers[..], [(7..), ..] | [6, 2, (7..)] | [6, 0, (17..)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_bypass_the_fence_in_old_or_unknown_versions() {
        for version in ["6.0.17", "6.2.7", "6.2.14", "7.0.0", "10.1.2"] {
            assert!(blocks_scripts(version), "{version}");
        }
        for version in ["5.0.14", "6.0.16", "6.1.242", "6.2.6", "", "unstable"] {
            assert!(!blocks_scripts(version), "{version}");
        }
    }
}
