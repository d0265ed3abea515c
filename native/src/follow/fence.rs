//! The fence: a setting, or RING FENCE on Trilith, that makes the source reject writes during and after a takeover.
//!
//! It must not outlast a takeover that did not complete. So the setting's previous value is on disk while the fence is
//! up, and is restored from there: by this process after an error or a signal, or by the next after a kill.

use std::io::{self, Write};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{process, thread};

use parking_lot::Mutex;
use trilith::command::Reply;

use super::copier::now_ms;
use super::directory::Directory;
use super::{Outcome, Source, Trouble};
use crate::operate::Problem;
use crate::server::signalled;

/// A primary refuses writes while it has fewer replicas than this setting asks for.
const SETTING: &str = "min-replicas-to-write";
const REPLICAS: &str = "1000000";
/// The file that has the setting's previous value.
const RECORD: &str = "fence";
/// The record for Trilith, which has no such setting.
const RING_FENCE: &str = "ring-fence";
const REMEDY: &str = "stop all clients that write to the source, then add --writers-stopped";

/// See the module. Clones share one fence.
#[derive(Clone)]
pub struct Fence {
    address: String,
    directory: Directory,
    /// Whether the source has refused writes ever since `raise`. Locked while the setting changes.
    is_up: Arc<Mutex<bool>>,
    handles_signals: Arc<AtomicBool>,
}

impl Fence {
    pub fn new(address: &str, directory: Directory) -> Self {
        Self {
            address: address.into(),
            directory,
            is_up: Arc::default(),
            handles_signals: Arc::default(),
        }
    }

    /// Makes the source refuse writes. Returns the command that undoes this.
    pub fn raise(&self, source: &mut Source) -> Outcome<String> {
        // An earlier takeover's fence is not a value to go back to.
        let before = Some(check_possible(source)?).filter(|before| before != REPLICAS);
        let before = before.unwrap_or_else(|| "0".into());
        self.lift_on_signal()?;
        let mut is_up = self.is_up.lock();
        self.directory.write(RECORD, &before, true)?;
        match source.is_trilith {
            true => source.require(&["RING", "FENCE", "ON"])?,
            false => source.require(&["CONFIG", "SET", SETTING, REPLICAS])?,
        };
        *is_up = true;
        Ok(undo(&before))
    }

    /// Lets the source accept writes again, if an incomplete takeover has fenced it.
    pub fn lift(&self) -> Outcome<()> {
        self.lift_locked(&mut self.is_up.lock())
    }

    fn lift_locked(&self, is_up: &mut bool) -> Outcome<()> {
        *is_up = false;
        let Some(before) = self.directory.read::<String>(RECORD) else {
            return Ok(());
        };
        let mut source = Source::connect_in_any_role(&self.address)?;
        if before == RING_FENCE {
            source.require(&["RING", "FENCE", "OFF"])?;
        } else if source.setting(SETTING)?.is_none_or(|now| now == REPLICAS) {
            source.require(&["CONFIG", "SET", SETTING, &before])?;
        }
        Ok(self.forget()?)
    }

    pub fn is_up(&self) -> bool {
        *self.is_up.lock()
    }

    /// Calls `commit` and leaves the fence up for good. Returns false instead if it has been lifted meanwhile.
    pub fn keep(&self, commit: impl FnOnce() -> Result<(), Problem>) -> Outcome<bool> {
        let is_up = self.is_up.lock();
        if *is_up {
            commit()?;
            self.forget()?;
        }
        Ok(*is_up)
    }

    /// Removes the record, so that nothing lifts the fence any more.
    pub fn forget(&self) -> Result<(), Problem> {
        self.directory.remove(RECORD)
    }

    /// From now on, SIGINT, SIGTERM and SIGHUP lift the fence before they end the process.
    fn lift_on_signal(&self) -> Outcome<()> {
        if self.handles_signals.swap(true, Relaxed) {
            return Ok(());
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| {
            let what = format!("cannot install signal handlers for the takeover: {error}");
            Trouble::lasting(what, "check the open file limit (ulimit -n) and try again")
        })?;
        let (first, hangup) = {
            let _context = runtime.enter();
            (signalled(), hung_up())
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
        let before = self.directory.read::<String>(RECORD);
        let rest = before.map(|before| {
            format!(
                "; the source still rejects writes; to allow them, run on the source: {}",
                undo(&before)
            )
        });
        // The terminal may be gone.
        let _ = writeln!(
            io::stderr(),
            "trilith: interrupted{}",
            rest.unwrap_or_default()
        );
        process::exit(1);
    }
}

/// Ready when the terminal is closed, unless the process was started to outlive it, as by `nohup`. Only Linux tells that.
fn hung_up() -> impl Future<Output = ()> {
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

fn undo(before: &str) -> String {
    match before {
        RING_FENCE => "RING FENCE OFF".into(),
        _ => format!("CONFIG SET {SETTING} {before}"),
    }
}

/// Fails unless the source can be fenced. Returns the setting's value, and leaves it unchanged.
pub fn check_possible(source: &mut Source) -> Outcome<String> {
    if source.is_trilith {
        return match source.ask(&["RING", "FENCE"])? {
            Reply::Error(why) => Err(Trouble::lasting(
                format!("cannot block writes on the source: {why}"),
                REMEDY,
            )),
            _ => Ok(RING_FENCE.into()),
        };
    }
    if !stops_scripts(&source.version) {
        let what = format!(
            "cannot block writes on the source: scripts ignore {SETTING} before Redis 6.0.17 and 6.2.7, and the \
             source reports version \"{}\"",
            source.version
        );
        return Err(Trouble::lasting(what, REMEDY));
    }
    if source
        .setting("min-replicas-max-lag")?
        .is_some_and(|seconds| seconds != "0")
        && let Some(before) = source.setting(SETTING)?
        && !source.ask(&["CONFIG", "SET", SETTING, &before])?.is_error()
    {
        return Ok(before);
    }
    let what = format!(
        "cannot block writes on the source: CONFIG GET and CONFIG SET {SETTING} must be allowed, and \
         min-replicas-max-lag must not be 0"
    );
    Err(Trouble::lasting(what, REMEDY))
}

/// Fails if the source accepts a write, directly or from a script. The write deletes a key that does not exist.
///
/// This user may not be allowed either of them, which is why [`check_possible`] also looks at the version.
pub fn check_holds(source: &mut Source) -> Outcome<()> {
    // The probes only reach one node, and another may have restarted.
    if source.is_trilith && source.require(&["RING", "FENCE"])? != Reply::Int(1) {
        return Err(Trouble::lasting(
            "a node of the source accepts writes again",
            "try the takeover again",
        ));
    }
    let key = format!("trilith-follow:probe:{}:{}", process::id(), now_ms());
    let script = "return redis.call('DEL', KEYS[1])";
    for (words, writer) in [
        (&["DEL", &key][..], "clients"),
        (&["EVAL", script, "1", &key], "scripts"),
    ] {
        if !matches!(source.ask(words)?, Reply::Error(_)) {
            let what = format!("the source still accepts writes from {writer} despite {SETTING}");
            return Err(Trouble::lasting(what, REMEDY));
        }
    }
    Ok(())
}

/// Whether scripts obey the setting in this version of Redis.
fn stops_scripts(version: &str) -> bool {
    let numbers: Vec<u32> = version
        .split('.')
        .map_while(|part| part.parse().ok())
        .collect();
    matches!(numbers[..], [(7..), ..] | [6, 2, (7..)] | [6, 0, (17..)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_of_old_or_unknown_versions_pass_the_fence() {
        for version in ["6.0.17", "6.2.7", "6.2.14", "7.0.0", "10.1.2"] {
            assert!(stops_scripts(version), "{version}");
        }
        for version in ["5.0.14", "6.0.16", "6.1.242", "6.2.6", "", "unstable"] {
            assert!(!stops_scripts(version), "{version}");
        }
    }
}
