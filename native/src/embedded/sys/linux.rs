//! Linux-specific operations.

use std::fs::{self, File};
use std::io;
use std::num::NonZero;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::Errno;
use rustix::mm::Advice;

/// Whether the peer has closed its side of a socket, even if input is left to read.
#[cfg(feature = "server")]
pub(crate) fn has_hung_up(socket: &socket2::SockRef<'_>) -> bool {
    let mut poll_fd = libc::pollfd {
        fd: socket.as_raw_fd(),
        events: libc::POLLRDHUP,
        revents: 0,
    };
    // SAFETY: the pointer is to one `pollfd`, which outlives the call.
    unsafe { libc::poll(&raw mut poll_fd, 1, 0) > 0 }
}

/// Reads bytes only if all of them are in the page cache, and otherwise returns `None`. Fails with `Unsupported` if the
/// kernel or the file system lacks `RWF_NOWAIT`.
pub(crate) fn read_cached(file: &File, offset: u64, len: usize) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::<u8>::with_capacity(len);
    let iovec = libc::iovec {
        iov_base: bytes.as_mut_ptr().cast(),
        iov_len: len,
    };
    // Use the raw system call: some libcs have no wrapper, and some wrappers take 32-bit offsets.
    // SAFETY: `iovec` describes `len` bytes that `bytes` owns and nothing else refers to.
    let read = unsafe {
        libc::syscall(
            libc::SYS_preadv2,
            libc::c_long::from(file.as_raw_fd()),
            &raw const iovec,
            1 as libc::c_long,
            offset as libc::c_long,
            // The upper half of the offset if `long` has 32 bits. The kernel shifts it out if `long` has 64.
            (offset >> 32) as libc::c_long,
            libc::c_long::from(libc::RWF_NOWAIT),
        )
    };
    if read < 0 {
        let error = io::Error::last_os_error();
        return match error.raw_os_error() {
            Some(libc::EAGAIN | libc::EINTR) => Ok(None),
            // A kernel that has the call but not the flag returns EINVAL.
            Some(libc::ENOSYS | libc::EOPNOTSUPP | libc::EINVAL | libc::EPERM) => {
                Err(io::ErrorKind::Unsupported.into())
            }
            _ => Err(error),
        };
    }
    if read as usize != len {
        return Ok(None);
    }
    // SAFETY: the kernel has filled exactly `len` bytes, which is within the capacity.
    unsafe { bytes.set_len(len) };
    Ok(Some(bytes))
}

/// Sets `O_NOATIME`, so that reads skip the check for an access time update.
pub(crate) fn skip_access_times(file: &File) {
    // Only the file's owner may set the flag, and reads work without it.
    let _ = rustix::fs::fcntl_setfl(file, OFlags::NOATIME);
}

/// Allocates disk space and extends the file over it, so that later writes change no metadata.
pub(crate) fn preallocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), offset, len) {
        Ok(()) => Ok(()),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Err(io::ErrorKind::Unsupported.into()),
        Err(error) => Err(error.into()),
    }
}

/// Starts writing dirty pages back without waiting for them, so that a later sync finds little to do.
pub(crate) fn start_writeback(file: &File, offset: u64, len: u64) {
    // SAFETY: the call takes no pointers. It is only a hint, so its result is ignored.
    unsafe {
        libc::sync_file_range(
            file.as_raw_fd(),
            offset as libc::off64_t,
            len as libc::off64_t,
            libc::SYNC_FILE_RANGE_WRITE,
        );
    }
}

/// Removes the clean pages of a part of a file from the page cache.
pub(crate) fn evict_pages(file: &File, offset: u64, len: u64) {
    if let len @ Some(_) = NonZero::new(len) {
        // Only a hint, so its result is ignored.
        let _ = rustix::fs::fadvise(file, offset, len, rustix::fs::Advice::DontNeed);
    }
}

/// Returns the kernel's boot ID, which changes with every boot.
pub(crate) fn boot_id() -> Option<u128> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
}

/// Returns the time since an arbitrary start, including any time for which the machine was suspended.
#[inline]
pub(crate) fn uptime() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    Duration::try_from(time).unwrap_or_default()
}

/// Returns milliseconds since the Unix epoch, as of the last timer tick. Takes only a few nanoseconds.
pub(crate) fn coarse_wall_ms() -> u64 {
    use rustix::time::{ClockId, clock_gettime};
    let now = clock_gettime(ClockId::RealtimeCoarse);
    // A time before 1970 becomes 0.
    let ms = now.tv_sec * 1000 + now.tv_nsec / 1_000_000;
    u64::try_from(ms).unwrap_or(0)
}

/// Requests transparent huge pages for the whole pages in a region.
pub(crate) fn advise_huge(start: *const u8, bytes: usize) {
    // SAFETY: this advice changes neither the contents nor the validity of a page.
    unsafe { advise(start, bytes, Advice::LinuxHugepage) };
}

/// Prefaults the whole pages in a region for writing. Requires Linux 5.14.
pub(crate) fn populate(start: *const u8, bytes: usize) {
    // SAFETY: this advice changes neither the contents nor the validity of a page.
    unsafe { advise(start, bytes, Advice::LinuxPopulateWrite) };
}

/// Returns the whole pages in a region to the OS. They read as zeroes afterwards.
///
/// # Safety
/// The caller must own the region, and all of its readers must tolerate the zeroes.
pub(crate) unsafe fn release(start: *const u8, bytes: usize) {
    // SAFETY: guaranteed by the caller.
    unsafe { advise(start, bytes, Advice::LinuxDontNeed) };
}

/// Calls `madvise` on the whole pages in a region.
///
/// # Safety
/// All readers of the region must tolerate the effect of `advice` on its contents.
unsafe fn advise(start: *const u8, bytes: usize, advice: Advice) {
    let page_size = rustix::param::page_size();
    let skipped = start.align_offset(page_size);
    let aligned_len = bytes.saturating_sub(skipped) / page_size * page_size;
    if aligned_len == 0 {
        return;
    }
    let aligned_start = start.wrapping_add(skipped).cast_mut().cast();
    // SAFETY: no advice used here invalidates a page; the caller guarantees the rest.
    if let Err(error) = unsafe { rustix::mm::madvise(aligned_start, aligned_len, advice) } {
        tracing::debug!(%error, bytes, ?advice, "madvise failed");
    }
}

/// The first version of the kernel's `struct sched_attr`.
#[repr(C)]
#[derive(Default)]
struct SchedAttr {
    size: u32,
    policy: libc::c_int,
    flags: u64,
    nice: i32,
    priority: u32,
    runtime_ns: u64,
    deadline_ns: u64,
    period_ns: u64,
}

/// Sets whether this thread is scheduled as a background thread. Its CPU share is unchanged, so this is reversible without
/// privileges.
///
/// Under `SCHED_BATCH` a thread preempts no other when it wakes up. Since Linux 6.12, a time slice above the default also
/// lets waking threads preempt it at once.
pub(crate) fn set_background(is_background: bool) {
    const SCHED_NORMAL: libc::c_int = 0;
    const SLICE_NS: u64 = 5_000_000;
    let mut attr = SchedAttr::default();
    let size = size_of::<SchedAttr>();
    // SAFETY: the kernel writes at most `size` bytes to `attr`.
    let failed = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attr, size, 0) } != 0;
    // Any other policy is the operator's choice.
    if failed || !matches!(attr.policy, SCHED_NORMAL | libc::SCHED_BATCH) {
        return;
    }
    (attr.policy, attr.runtime_ns) = match is_background {
        true => (libc::SCHED_BATCH, SLICE_NS),
        false => (SCHED_NORMAL, 0),
    };
    // SAFETY: the kernel reads `attr.size` bytes, which it has set to at most `size`.
    if unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attr, 0) } != 0 {
        let error = io::Error::last_os_error();
        tracing::debug!(%error, "cannot set the scheduling policy of a background thread");
    }
}

/// A thread's scheduler statistics: its run time, and its time waiting for a CPU.
pub(crate) struct SchedStat(File);

impl SchedStat {
    pub(crate) fn for_current_thread() -> Option<Self> {
        File::open("/proc/thread-self/schedstat").ok().map(Self)
    }

    /// Returns the run time and the wait time, or `None` if they can no longer be read.
    pub(crate) fn read(&self) -> Option<(Duration, Duration)> {
        let mut text = [0; 64];
        let length = self.0.read_at(&mut text, 0).ok()?;
        let text = std::str::from_utf8(&text[..length]).ok()?;
        let mut times = text.split_whitespace().map(str::parse);
        let mut next = || times.next()?.ok().map(Duration::from_nanos);
        Some((next()?, next()?))
    }
}

/// Makes the child get SIGKILL when the spawning thread exits, and therefore whenever this process exits.
#[cfg(feature = "operate")]
pub(crate) fn kill_on_parent_exit(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt;

    use rustix::process::{Signal, getpid, getppid, set_parent_process_death_signal};

    let parent = getpid();
    let set_death_signal = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // The parent may have exited before the signal was set.
        if getppid() == Some(parent) {
            Ok(())
        } else {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    };
    // SAFETY: between fork and exec, the closure makes two system calls, takes no lock and allocates nothing.
    unsafe { command.pre_exec(set_death_signal) };
}
