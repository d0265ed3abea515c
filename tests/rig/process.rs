//! Inspects processes through /proc, sends them signals, and raises file descriptor limits.

use std::fs::{read_dir, read_to_string};
use std::io;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The unit of CPU times in /proc (USER_HZ), which is independent of the kernel's own tick.
const TICK: Duration = Duration::from_millis(10);

const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a process's current resident memory, in bytes.
pub fn resident_bytes(pid: u32) -> io::Result<u64> {
    status_bytes(pid, "VmRSS:")
}

/// Returns a process's peak resident memory, in bytes.
pub fn peak_resident_bytes(pid: u32) -> io::Result<u64> {
    status_bytes(pid, "VmHWM:")
}

fn status_bytes(pid: u32, field: &str) -> io::Result<u64> {
    let status = read_to_string(format!("/proc/{pid}/status"))?;
    let mut lines = status.lines();
    let line = lines.find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    Ok(kib.ok_or_else(|| missing_field(pid, field))? << 10)
}

/// Returns the user and system CPU time of a process and of its children that have exited.
pub fn processor_time(pid: u32) -> io::Result<Duration> {
    let stat = read_to_string(format!("/proc/{pid}/stat"))?;
    // The program name, in parentheses, may contain spaces. The CPU times are the 12th to 15th fields after it.
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
    let ticks = fields.split(' ').skip(11).take(4).map(str::parse::<u32>);
    let ticks = ticks.sum::<Result<u32, _>>();
    Ok(TICK * ticks.map_err(|_| missing_field(pid, "CPU time"))?)
}

/// Whether any thread of a process is runnable, is waiting for the disk, or has a child process.
pub fn is_busy(pid: u32) -> io::Result<bool> {
    let mut threads = read_dir(format!("/proc/{pid}/task"))?.flatten();
    Ok(threads.any(|thread| {
        // The thread may have ended meanwhile.
        let read = |file| read_to_string(thread.path().join(file)).unwrap_or_default();
        let is_active = |(_, fields): (&str, &str)| fields.starts_with(['R', 'D']);
        read("stat").rsplit_once(") ").is_some_and(is_active) || !read("children").is_empty()
    }))
}

/// Returns the children of a process's main thread.
pub(crate) fn children(pid: u32) -> Vec<u32> {
    let pids = read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    pids.split_whitespace().flat_map(str::parse).collect()
}

/// Sends the signal of this name, such as `STOP`. After `STOP`, waits until the process has stopped: its threads keep
/// running until the one that received the signal is scheduled.
pub fn signal(pid: u32, name: &str) -> io::Result<()> {
    let mut kill = Command::new("kill");
    kill.args([format!("-{name}"), pid.to_string()]);
    if !kill.status()?.success() {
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

/// Whether any thread is still running or sleeping. A thread in an uninterruptible wait does not count, because it stops
/// before it returns from the kernel.
fn has_unstopped_thread(pid: u32) -> bool {
    let threads = read_dir(format!("/proc/{pid}/task")).into_iter().flatten();
    threads.flatten().any(|thread| {
        let stat = read_to_string(thread.path().join("stat")).unwrap_or_default();
        (stat.rsplit_once(") ")).is_some_and(|(_, fields)| fields.starts_with(['R', 'S']))
    })
}

/// Returns the number of file descriptors that a process has open.
pub fn open_descriptors(pid: u32) -> io::Result<usize> {
    Ok(read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Raises the file descriptor limit of this process and its future children to `wanted`, or as far as the system allows.
/// Returns the resulting limit.
pub fn raise_descriptor_limit(wanted: u64) -> io::Result<u64> {
    let pid = std::process::id();
    let (soft, hard) = descriptor_limits(pid)?;
    if soft >= wanted {
        return Ok(soft);
    }
    // Runs prlimit, because one system call is not worth a dependency. If the hard limit cannot be raised, the soft limit
    // is raised up to it.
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
    let limits = next().zip(next());
    limits.ok_or_else(|| missing_field(pid, "open file limit"))
}

fn missing_field(pid: u32, field: &str) -> io::Error {
    io::Error::other(format!("missing in /proc for process {pid}: {field}"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn reads_this_process_from_proc() {
        let pid = std::process::id();
        let resident = resident_bytes(pid).unwrap();
        assert!(resident > 1 << 20 && peak_resident_bytes(pid).unwrap() >= resident);
        assert!(open_descriptors(pid).unwrap() >= 3);
        assert!(is_busy(pid).unwrap());
        let before = processor_time(pid).unwrap();
        while processor_time(pid).unwrap() == before {}
        assert!(raise_descriptor_limit(64).unwrap() >= 64);
    }
}
