//! What the system tells of a process, such as how much memory a server has, and what it lets processes have.

use std::fs::{read_dir, read_to_string};
use std::io;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The unit in which Linux tells programs of time, whatever it counts in itself.
const TICK: Duration = Duration::from_millis(10);

const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Resident memory now, in bytes.
pub fn resident_bytes(pid: u32) -> io::Result<u64> {
    status_bytes(pid, "VmRSS:")
}

/// Resident memory at most so far, in bytes.
pub fn most_resident_bytes(pid: u32) -> io::Result<u64> {
    status_bytes(pid, "VmHWM:")
}

fn status_bytes(pid: u32, field: &str) -> io::Result<u64> {
    let status = read_to_string(format!("/proc/{pid}/status"))?;
    let mut lines = status.lines();
    let line = lines.find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kib.map(|kib| kib << 10).ok_or_else(|| untold(pid, field))
}

/// How long processors have worked for it and for its children that have ended, in the system too.
pub fn processor_time(pid: u32) -> io::Result<Duration> {
    let stat = read_to_string(format!("/proc/{pid}/stat"))?;
    // The program's name, in parentheses, may have blanks in it. Behind it, the 12th to 15th are meant.
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
    let ticks = fields.split(' ').skip(11).take(4).map(str::parse::<u32>);
    let ticks = ticks.sum::<Result<u32, _>>();
    Ok(TICK * ticks.map_err(|_| untold(pid, "how long it has worked"))?)
}

/// Whether one of its threads runs, waits for a processor or the disk, or has a child.
pub fn is_busy(pid: u32) -> io::Result<bool> {
    let mut threads = read_dir(format!("/proc/{pid}/task"))?.flatten();
    Ok(threads.any(|thread| {
        // The thread may have ended meanwhile.
        let read = |file| read_to_string(thread.path().join(file)).unwrap_or_default();
        let is_at_work = |(_, fields): (&str, &str)| fields.starts_with(['R', 'D']);
        read("stat").rsplit_once(") ").is_some_and(is_at_work) || !read("children").is_empty()
    }))
}

/// Sends the signal of this name, such as `STOP`. After `STOP`, waits until the process has stopped: its threads keep
/// running until the one that received the signal is scheduled.
pub fn signal(pid: u32, name: &str) -> io::Result<()> {
    let mut kill = Command::new("kill");
    if !kill
        .args([format!("-{name}"), pid.to_string()])
        .status()?
        .success()
    {
        return Err(io::Error::other(format!("kill -{name} {pid} failed")));
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    while name == "STOP" && has_unstopped_thread(pid) {
        if Instant::now() > deadline {
            return Err(io::Error::other(format!("process {pid} does not stop")));
        }
        sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// A thread in an uninterruptible wait does not count, because it stops before it returns from the kernel.
fn has_unstopped_thread(pid: u32) -> bool {
    let threads = read_dir(format!("/proc/{pid}/task")).into_iter().flatten();
    threads.flatten().any(|thread| {
        let stat = read_to_string(thread.path().join("stat")).unwrap_or_default();
        (stat.rsplit_once(") ")).is_some_and(|(_, fields)| fields.starts_with(['R', 'S']))
    })
}

/// How many descriptors it has open.
pub fn descriptors(pid: u32) -> io::Result<usize> {
    Ok(read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Lets this process, and those that it starts from now on, have so many descriptors; how many it is, where the system
/// does not allow that.
pub fn allow_descriptors(wanted: u64) -> io::Result<u64> {
    let pid = std::process::id();
    let (soft, hard) = descriptor_limits(pid)?;
    if soft >= wanted {
        return Ok(soft);
    }
    // As with signals, one call is not worth a dependency. A process that may not raise the hard limit may go up to it.
    for (soft, hard) in [(wanted, hard.max(wanted)), (hard.min(wanted), hard)] {
        let mut prlimit = Command::new("prlimit");
        prlimit.args(["--pid", &pid.to_string()]);
        prlimit.arg(format!("--nofile={soft}:{hard}"));
        if prlimit.output().is_ok_and(|output| output.status.success()) {
            break;
        }
    }
    Ok(descriptor_limits(pid)?.0)
}

fn descriptor_limits(pid: u32) -> io::Result<(u64, u64)> {
    const FIELD: &str = "Max open files";
    let limits = read_to_string(format!("/proc/{pid}/limits"))?;
    let mut lines = limits.lines();
    let line = lines.find_map(|line| line.strip_prefix(FIELD));
    let mut numbers = line.unwrap_or_default().split_ascii_whitespace();
    let mut next = || match numbers.next()? {
        "unlimited" => Some(u64::MAX),
        number => number.parse().ok(),
    };
    next()
        .zip(next())
        .ok_or_else(|| untold(pid, "how many files it may open"))
}

fn untold(pid: u32, what: &str) -> io::Error {
    io::Error::other(format!("the system does not tell of process {pid}: {what}"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_system_tells_of_this_process() {
        let pid = std::process::id();
        let resident = resident_bytes(pid).unwrap();
        assert!(resident > 1 << 20 && most_resident_bytes(pid).unwrap() >= resident);
        assert!(descriptors(pid).unwrap() >= 3);
        assert!(is_busy(pid).unwrap());
        let before = processor_time(pid).unwrap();
        while processor_time(pid).unwrap() == before {}
        assert!(allow_descriptors(64).unwrap() >= 64);
    }
}
