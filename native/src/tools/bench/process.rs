//! Resource usage of a process, as the kernel reports it, and disk usage of a directory.

use std::fs;
use std::path::Path;

/// The bytes that this process has passed to write(2) and similar calls; 0 if unavailable.
#[must_use]
pub fn bytes_written() -> u64 {
    read_proc_field("/proc/self/io", "wchar:")
}

/// The peak resident set size of this process, in bytes; 0 if unavailable.
#[must_use]
pub fn peak_resident_bytes() -> u64 {
    read_proc_field("/proc/self/status", "VmHWM:") * 1024
}

/// The peak resident set size of the process `pid`, in bytes; 0 if unavailable.
#[must_use]
pub fn peak_resident_bytes_of(pid: u32) -> u64 {
    read_proc_field(&format!("/proc/{pid}/status"), "VmHWM:") * 1024
}

fn read_proc_field(file: &str, name: &str) -> u64 {
    let text = fs::read_to_string(file).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let value = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    value.unwrap_or(0)
}

/// The total size of the files under `directory`. Files that are deleted during the walk count as 0.
#[must_use]
pub fn disk_bytes(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else {
        return 0;
    };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
            Ok(metadata) => metadata.len().min(allocated_bytes(&metadata)),
            Err(_) => 0,
        })
        .sum()
}

/// The allocated size, which is less than the length for a sparse file. It is greater for a preallocated file, but that
/// space is released later and does not reflect the format.
#[cfg(unix)]
fn allocated_bytes(metadata: &fs::Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::blocks(metadata) * 512
}

#[cfg(not(unix))]
fn allocated_bytes(metadata: &fs::Metadata) -> u64 {
    metadata.len()
}
