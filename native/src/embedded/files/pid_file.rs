//! The file LOCK.node, which identifies the Node.js process that has the store open.
//!
//! The file matters only if that process holds no lock on LOCK: on systems where Node.js cannot take the lock, and in the
//! first version of the npm package.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::names;
use crate::embedded::sys;

/// A process in another container is considered dead once its LOCK.node is older than this.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// A process that has a store open without the lock.
pub(super) struct Holder {
    /// The process ID, if it is valid in this PID namespace.
    pub(super) pid: Option<u32>,
}

/// Returns the process that has the store in `root` open without the lock, if any. The caller must hold the lock.
pub(super) fn holder(root: &Path) -> Option<Holder> {
    let path = root.join(names::PID_FILE);
    let text = fs::read_to_string(&path).ok()?;
    let note = PidFile::parse(&text)?;
    if note.is_local_pid() {
        let pid = note.pid;
        let is_running = sys::is_running(pid) && process_start_time(pid) == note.start_time;
        return is_running.then_some(Holder { pid: Some(pid) });
    }
    let modified = fs::metadata(&path).and_then(|metadata| metadata.modified());
    let is_stale = modified.ok()?.elapsed().is_ok_and(|age| age >= STALE_AFTER);
    (!is_stale).then_some(Holder { pid: None })
}

pub(super) struct PidFile<'a> {
    pid: u32,
    /// The start time of the process, to detect PID reuse.
    start_time: &'a str,
    /// The boot ID and PID namespace in which `pid` is valid. Empty means those of this process.
    scope: &'a str,
}

impl<'a> PidFile<'a> {
    /// Parses LOCK.node. Returns `None` if its writer can be ignored: either the writer also locked LOCK, which the caller
    /// has since acquired, so it has exited; or it is still writing the file, and will find LOCK locked.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let fields: Vec<&str> = text.strip_suffix('\n')?.split(' ').collect();
        let (pid, start_time, scope) = match fields.as_slice() {
            [_, _, _, names::LOCK] => return None,
            [pid, start_time, _] => (pid, start_time, ""),
            [pid, start_time, _, scope] => (pid, start_time, *scope),
            _ => return None,
        };
        Some(Self {
            pid: pid.parse().ok()?,
            start_time,
            scope,
        })
    }

    fn is_local_pid(&self) -> bool {
        self.scope.is_empty() || self.scope == pid_scope()
    }
}

/// Returns the scope of this process's PID: the boot ID and the PID namespace. Empty if the system does not expose them.
pub(super) fn pid_scope() -> String {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    let namespace = fs::read_link("/proc/self/ns/pid");
    match (boot, namespace) {
        (Ok(boot), Ok(namespace)) => format!("{}/{}", boot.trim_end(), namespace.display()),
        _ => String::new(),
    }
}

/// Returns the start time of a process, in ticks since boot. Empty if it is unavailable.
fn process_start_time(pid: u32) -> String {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The program's name, in parentheses, may contain spaces.
    let fields = stat.rsplit_once(") ").map(|(_, fields)| fields);
    let start_time = fields.and_then(|fields| fields.split(' ').nth(19));
    start_time.unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    /// Whether a store counts as in use if its LOCK.node has this content and age.
    fn is_in_use(note: &str, age: Duration) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let file = fs::File::create(directory.path().join(names::PID_FILE)).unwrap();
        sys::write_all_at(&file, note.as_bytes(), 0).unwrap();
        file.set_modified(SystemTime::now() - age).unwrap();
        holder(directory.path()).is_some()
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_pid_file_of_a_running_process_locks_the_store() {
        let (pid, day) = (std::process::id(), Duration::from_secs(86_400));
        let start = process_start_time(pid);
        let scope = pid_scope();
        assert!(is_in_use(&format!("{pid} {start} x\n"), day));
        assert!(is_in_use(&format!("{pid} {start} x {scope}\n"), day));
        // Before a reboot, the PID belonged to another process.
        let earlier_boot = scope.replace(|digit: char| digit.is_ascii_digit(), "x");
        assert!(!is_in_use(
            &format!("{pid} {start} x {earlier_boot}\n"),
            day
        ));
        // The file's writer had locked LOCK. This process has that lock now, so the writer has exited.
        assert!(!is_in_use(&format!("{pid} {start} x LOCK\n"), day));
        // The PID has been reused, or no longer exists.
        assert!(!is_in_use(&format!("{pid} {start}0 x\n"), day));
        assert!(!is_in_use(&format!("{} {start} x\n", i32::MAX), day));
    }

    #[test]
    fn a_recent_pid_file_from_another_container_locks_the_store() {
        let note = "1 100 x boot/pid:[1]\n";
        assert!(is_in_use(note, Duration::from_secs(3)));
        assert!(!is_in_use(note, STALE_AFTER));
    }

    #[test]
    fn a_malformed_pid_file_does_not_lock_the_store() {
        for note in ["", "\n", "1 2 3", "a b c\n", "1 2 3 4 5\n", "-1 2 3\n"] {
            assert!(!is_in_use(note, Duration::ZERO), "{note:?}");
        }
    }
}
