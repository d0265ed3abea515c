//! What only Linux does.

use std::fs::{self, File};
use std::io;
use std::num::NonZero;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use rustix::fs::{FallocateFlags, OFlags};
use rustix::mm::Advice;

/// Whether the peer has closed its side of a socket, even if input is left to read.
#[cfg(feature = "server")]
pub(crate) fn has_hung_up(socket: &socket2::SockRef<'_>) -> bool {
    let mut polled = libc::pollfd {
        fd: socket.as_raw_fd(),
        events: libc::POLLRDHUP,
        revents: 0,
    };
    // SAFETY: the pointer is to one `pollfd`, which outlives the call.
    unsafe { libc::poll(&raw mut polled, 1, 0) > 0 }
}

/// The bytes, if all of them are in the page cache; `None` if not. `Unsupported` where the kernel or
/// the file system cannot answer.
pub(crate) fn read_cached(file: &File, offset: u64, len: usize) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::<u8>::with_capacity(len);
    let piece = libc::iovec {
        iov_base: bytes.as_mut_ptr().cast(),
        iov_len: len,
    };
    // The raw call: not every libc has a wrapper, and of those some take offsets of 32 bits. SAFETY: `piece` describes
    // `len` bytes that `bytes` owns and nothing else refers to.
    let read = unsafe {
        libc::syscall(
            libc::SYS_preadv2,
            libc::c_long::from(file.as_raw_fd()),
            &raw const piece,
            1 as libc::c_long,
            offset as libc::c_long,
            // The upper half where a long has 32 bits; shifted out by the kernel where it has 64.
            (offset >> 32) as libc::c_long,
            libc::c_long::from(libc::RWF_NOWAIT),
        )
    };
    if read < 0 {
        let error = io::Error::last_os_error();
        return match error.raw_os_error() {
            Some(libc::EAGAIN | libc::EINTR) => Ok(None),
            // EINVAL is what a kernel says that knows the call but not the flag.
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

/// Saves each read the check whether to update the file's access time.
pub(crate) fn skip_access_times(file: &File) {
    // Only the file's owner may ask for it, and reads work either way.
    let _ = rustix::fs::fcntl_setfl(file, OFlags::NOATIME);
}

/// Sets space aside and moves the end of the file behind it, so that later writes change no metadata.
pub(crate) fn preallocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), offset, len) {
        Ok(()) => Ok(()),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {
            Err(io::ErrorKind::Unsupported.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Starts writing dirty pages back without waiting for them, so that a later sync finds little to do.
pub(crate) fn start_writeback(file: &File, offset: u64, len: u64) {
    // SAFETY: takes plain numbers. A hint: its failure changes nothing.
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
        // A hint: its failure changes nothing.
        let _ = rustix::fs::fadvise(file, offset, len, rustix::fs::Advice::DontNeed);
    }
}

/// A number that differs from boot to boot.
pub(crate) fn boot_id() -> Option<u128> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
}

/// Milliseconds since the Unix epoch, as of the last timer tick: a few nanoseconds to ask.
pub(crate) fn coarse_wall_ms() -> u64 {
    use rustix::time::{ClockId, clock_gettime};
    let now = clock_gettime(ClockId::RealtimeCoarse);
    // Before 1970 there was no store.
    let ms = now.tv_sec * 1000 + now.tv_nsec / 1_000_000;
    u64::try_from(ms).unwrap_or(0)
}

/// Asks for huge pages in the whole pages of a region.
pub(crate) fn advise_huge(start: *const u8, bytes: usize) {
    // SAFETY: it changes neither the content nor the validity of a page.
    unsafe { advise(start, bytes, Advice::LinuxHugepage) };
}

/// Has the whole pages of a region there, as if they had been written to. Since Linux 5.14.
pub(crate) fn populate(start: *const u8, bytes: usize) {
    // SAFETY: as above.
    unsafe { advise(start, bytes, Advice::LinuxPopulateWrite) };
}

/// Gives the whole pages of a region back: they are zeroes when they are touched again.
///
/// # Safety
/// The region is the caller's, and no reader of it minds the zeroes.
pub(crate) unsafe fn release(start: *const u8, bytes: usize) {
    // SAFETY: the caller sees to it.
    unsafe { advise(start, bytes, Advice::LinuxDontNeed) };
}

/// Gives a kind of advice on the whole pages of a region.
///
/// # Safety
/// No reader of the region minds what the advice does to its content.
unsafe fn advise(start: *const u8, bytes: usize, advice: Advice) {
    let page = rustix::param::page_size();
    let skipped = start.align_offset(page);
    let whole = bytes.saturating_sub(skipped) / page * page;
    if whole == 0 {
        return;
    }
    let first = start.wrapping_add(skipped).cast_mut().cast();
    // SAFETY: none of them makes a page invalid; the caller answers for the rest.
    if let Err(error) = unsafe { rustix::mm::madvise(first, whole, advice) } {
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

/// Sets whether this thread lets others run first. Its share of the processor stays the same, so this is reversible
/// without privileges.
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

/// How long a thread has run, and how long it has waited for a processor.
pub(crate) struct SchedStat(File);

impl SchedStat {
    pub(crate) fn of_this_thread() -> Option<Self> {
        File::open("/proc/thread-self/schedstat").ok().map(Self)
    }

    /// `None` if that cannot be told any more.
    pub(crate) fn read(&self) -> Option<(Duration, Duration)> {
        let mut text = [0; 64];
        let length = self.0.read_at(&mut text, 0).ok()?;
        let text = std::str::from_utf8(&text[..length]).ok()?;
        let mut times = text.split_whitespace().map(str::parse);
        let mut next = || times.next()?.ok().map(Duration::from_nanos);
        Some((next()?, next()?))
    }
}

/// A child that is started by this thread ends with it, and so with this process, however that ends.
#[cfg(feature = "operate")]
pub(crate) fn end_with_this_thread(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt;

    use rustix::process::{Signal, getpid, getppid, set_parent_process_death_signal};

    let parent = getpid();
    let arrange = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // It may have ended before that was arranged.
        if getppid() == Some(parent) {
            Ok(())
        } else {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    };
    // SAFETY: between fork and exec it makes two system calls; it takes no lock and allocates nothing.
    unsafe {
        command.pre_exec(arrange);
    }
}
