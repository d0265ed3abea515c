//! Child processes that never outlive their parent.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::embedded::sys;

/// How often to check whether a stopping process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The maximum number of bytes shown from the end of a log.
const TAIL_BYTES: u64 = 2000;

/// A child process and its log file. The process is killed on drop.
pub struct Process {
    child: Child,
    log: PathBuf,
    status: Option<ExitStatus>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopOutcome {
    /// The process exited on request, after this time.
    Graceful(Duration),
    /// The process did not exit within the timeout.
    Killed,
    AlreadyExited,
}

impl Process {
    /// Spawns `command`, and appends its output to `log`.
    ///
    /// Must be called on a thread that lives as long as the program, because the parent-death signal is tied to the
    /// spawning thread, not to the process.
    pub fn start(mut command: Command, log: &Path) -> io::Result<Self> {
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        sys::exit_with_parent(&mut command);
        Ok(Self {
            child: command.spawn()?,
            log: log.to_owned(),
            status: None,
        })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        if self.status.is_none() {
            // A failure of `try_wait` is not expected, and counts as still running.
            self.status = self.child.try_wait().ok().flatten();
        }
        self.status
    }

    /// Requests a graceful shutdown, and kills the process if it has not exited within `timeout`.
    pub async fn stop(&mut self, timeout: Duration) -> StopOutcome {
        if self.exit_status().is_some() {
            return StopOutcome::AlreadyExited;
        }
        let start = Instant::now();
        // If the signal cannot be sent, the process is killed below.
        let is_signalled = sys::terminate(&mut self.child).is_ok();
        while is_signalled && start.elapsed() < timeout {
            if self.exit_status().is_some() {
                return StopOutcome::Graceful(start.elapsed());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.kill();
        StopOutcome::Killed
    }

    /// Kills the process and waits for it to exit.
    pub fn kill(&mut self) {
        if self.exit_status().is_none() {
            // An error is harmless: the process may have just exited.
            let _killed = self.child.kill();
            self.status = self.child.wait().ok();
        }
    }

    /// Returns the last lines of the process's log.
    pub fn log_tail(&self) -> String {
        tail(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(len.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(10)..].join("\n"))
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::thread::sleep;

    use super::*;

    /// Starts a shell script, and waits until it prints "ready".
    fn shell(script: &str, log: &Path) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        let process = Process::start(command, log).unwrap();
        let start = Instant::now();
        while !process.log_tail().contains("ready") {
            assert!(start.elapsed() < Duration::from_secs(20), "not ready");
            sleep(POLL_INTERVAL);
        }
        process
    }

    fn is_running(pid: u32) -> bool {
        let mut kill = Command::new("kill");
        kill.args(["-0", &pid.to_string()]).stderr(Stdio::null());
        kill.status().unwrap().success()
    }

    #[tokio::test]
    async fn a_process_that_handles_sigterm_stops_gracefully() {
        let directory = tempfile::tempdir().unwrap();
        let script = "trap 'exit 0' TERM; echo ready; while :; do sleep 0.02; done";
        let mut process = shell(script, &directory.path().join("log"));
        let outcome = process.stop(Duration::from_secs(20)).await;
        assert!(matches!(outcome, StopOutcome::Graceful(_)), "{outcome:?}");
        let outcome = process.stop(Duration::ZERO).await;
        assert_eq!(outcome, StopOutcome::AlreadyExited);
    }

    #[tokio::test]
    async fn a_process_that_does_not_stop_is_killed() {
        let directory = tempfile::tempdir().unwrap();
        let script = "trap '' TERM; echo ready; while :; do sleep 0.02; done";
        let mut process = shell(script, &directory.path().join("log"));
        let outcome = process.stop(Duration::from_millis(100)).await;
        assert_eq!(outcome, StopOutcome::Killed);
        assert!(!is_running(process.pid()));
    }

    #[test]
    fn a_process_does_not_outlive_its_handle() {
        let directory = tempfile::tempdir().unwrap();
        let process = shell("echo ready; exec sleep 60", &directory.path().join("log"));
        let pid = process.pid();
        assert!(is_running(pid));
        drop(process);
        assert!(!is_running(pid));
    }

    #[test]
    fn log_tail_returns_the_last_ten_lines() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let mut process = shell("seq 1 2000; echo ready", &log);
        while process.exit_status().is_none() {
            sleep(POLL_INTERVAL);
        }
        let tail = process.log_tail();
        assert_eq!(tail.lines().count(), 10);
        assert!(tail.starts_with("1992\n"), "{tail}");
        assert!(tail.ends_with("\n2000\nready"), "{tail}");
    }
}
