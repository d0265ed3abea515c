//! The file LOCK.node, which names the Node process that has the store open.
//!
//! It counts where that process has no lock on LOCK: on machines where Node cannot take it, and in the npm package's
//! first version.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::names;
use crate::sys;

/// A process of another container counts as ended when its note is older than this.
const SILENT: Duration = Duration::from_secs(10);

/// A process that has a store open without the lock.
pub(super) struct Holder {
    /// Its id, if that means something here.
    pub(super) pid: Option<u32>,
}

/// The process that has the store in `root` open without the lock, which this process has now.
pub(super) fn holder(root: &Path) -> Option<Holder> {
    let path = root.join(names::LOCK_NOTE);
    let text = fs::read_to_string(&path).ok()?;
    let note = Note::read(&text)?;
    if note.is_numbered_here() {
        let is_there = sys::is_running(note.pid) && began_at(note.pid) == note.began;
        return is_there.then_some(Holder {
            pid: Some(note.pid),
        });
    }
    let signed = fs::metadata(&path).and_then(|metadata| metadata.modified());
    let is_silent = signed.ok()?.elapsed().is_ok_and(|silent| silent >= SILENT);
    (!is_silent).then_some(Holder { pid: None })
}

/// What is in the file.
pub(super) struct Note<'a> {
    pid: u32,
    /// When the process began: ids are used again.
    began: &'a str,
    /// Where the id means something; empty for here.
    numbered_in: &'a str,
}

impl<'a> Note<'a> {
    /// `None` where the writer does not count: it had the lock too, and so has ended; or it is still writing, and will
    /// see the lock.
    pub(super) fn read(text: &'a str) -> Option<Self> {
        let words: Vec<&str> = text.strip_suffix('\n')?.split(' ').collect();
        let (pid, began, numbered_in) = match words.as_slice() {
            [_, _, _, names::LOCK] => return None,
            [pid, began, _] => (pid, began, ""),
            [pid, began, _, numbered_in] => (pid, began, *numbered_in),
            _ => return None,
        };
        Some(Self {
            pid: pid.parse().ok()?,
            began,
            numbered_in,
        })
    }

    fn is_numbered_here(&self) -> bool {
        self.numbered_in.is_empty() || self.numbered_in == here()
    }
}

/// Where this process's id means something: each container has ids of its own, and so has each machine after each
/// start. Empty where the system does not tell.
pub(super) fn here() -> String {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    let numbers = fs::read_link("/proc/self/ns/pid");
    match (boot, numbers) {
        (Ok(boot), Ok(numbers)) => format!("{}/{}", boot.trim_end(), numbers.display()),
        _ => String::new(),
    }
}

/// When a process began, in ticks since the system did; empty where that does not tell.
fn began_at(pid: u32) -> String {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The program's name, in parentheses, may have blanks in it.
    let fields = stat.rsplit_once(") ").map(|(_, fields)| fields);
    let began = fields.and_then(|fields| fields.split(' ').nth(19));
    began.unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    /// Whether a store with this note in its directory is held.
    fn is_held(note: &str, age: Duration) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let file = fs::File::create(directory.path().join(names::LOCK_NOTE)).unwrap();
        crate::sys::write_all_at(&file, note.as_bytes(), 0).unwrap();
        file.set_modified(SystemTime::now() - age).unwrap();
        holder(directory.path()).is_some()
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_running_process_without_the_lock_holds_the_store() {
        let (pid, day) = (std::process::id(), Duration::from_secs(86_400));
        let began = began_at(pid);
        let here = here();
        assert!(is_held(&format!("{pid} {began} x\n"), day));
        assert!(is_held(&format!("{pid} {began} x {here}\n"), day));
        // Before the machine started anew, its number was another process's.
        let before = here.replace(|digit: char| digit.is_ascii_digit(), "x");
        assert!(!is_held(&format!("{pid} {began} x {before}\n"), day));
        // It had the lock, which is ours now.
        assert!(!is_held(&format!("{pid} {began} x LOCK\n"), day));
        // Its number is another process's by now, or no process's.
        assert!(!is_held(&format!("{pid} {began}0 x\n"), day));
        assert!(!is_held(&format!("{} {began} x\n", i32::MAX), day));
    }

    #[test]
    fn a_process_elsewhere_holds_the_store_while_its_note_is_fresh() {
        let note = "1 100 x boot/pid:[1]\n";
        assert!(is_held(note, Duration::from_secs(3)));
        assert!(!is_held(note, SILENT));
    }

    #[test]
    fn what_is_no_note_holds_nothing() {
        for note in ["", "\n", "1 2 3", "a b c\n", "1 2 3 4 5\n", "-1 2 3\n"] {
            assert!(!is_held(note, Duration::ZERO), "{note:?}");
        }
    }
}
