//! Simulates slow and hung disks with a preloaded library that delays the system calls of selected processes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use trilith_tests::{ServerOptions, skip};

/// The library's C source. A call blocks while the file `CONTROL/PID.KIND` exists, for at most that file's length in
/// milliseconds.
const LIBRARY: &str = r#"
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long (*next_syscall)(long, ...);

__attribute__((constructor)) static void find_syscall(void) {
    next_syscall = dlsym(RTLD_NEXT, "syscall");
}

static long delay_ms(const char *kind) {
    char path[1024];
    struct stat status;
    snprintf(path, sizeof path, "%s/%d.%s", CONTROL, getpid(), kind);
    return stat(path, &status) == 0 ? status.st_size : 0;
}

static long long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static void delay(const char *kind) {
    long long began_ms = now_ms();
    while (delay_ms(kind) > 0 && now_ms() < began_ms + delay_ms(kind))
        usleep(20000);
}

int fsync(int file) {
    delay("Sync");
    return next_syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    delay("Sync");
    return next_syscall(SYS_fdatasync, file);
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    delay("Write");
    return next_syscall(SYS_pwrite64, file, bytes, length, offset);
}

ssize_t pread64(int file, void *bytes, size_t length, off64_t offset) {
    struct stat status;
    /* Files in /proc have no size. */
    if (fstat(file, &status) == 0 && status.st_size > 0)
        delay("Read");
    return next_syscall(SYS_pread64, file, bytes, length, offset);
}

DIR *opendir(const char *path) {
    DIR *(*next)(const char *) = dlsym(RTLD_NEXT, "opendir");
    if (strncmp(path, "/proc/", 6) != 0)
        delay("List");
    return next(path);
}

/* While reads are delayed, nothing is found in the page cache. */
long without_cache(long, long, long, long, long, long, long) __asm__("syscall");

long without_cache(long number, long a, long b, long c, long d, long e, long f) {
    if (number != SYS_preadv2 || delay_ms("Read") == 0)
        return next_syscall(number, a, b, c, d, e, f);
    errno = EAGAIN;
    return -1;
}
"#;

/// A delay that is longer than any test.
const HANG_DELAY: Duration = Duration::from_secs(1000);

/// A class of system calls to delay. The variants' names appear in `LIBRARY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syscall {
    Sync,
    Write,
    Read,
    List,
}

/// Controls the disk delays of the servers that preload the library.
pub struct Disks(TempDir);

impl Disks {
    /// Builds the library, or skips the test.
    pub fn new() -> Option<Self> {
        let this = Self(tempfile::tempdir().unwrap());
        let source = this.0.path().join("disk.c");
        fs::write(&source, LIBRARY).unwrap();
        let mut cc = Command::new("cc");
        cc.arg(format!("-DCONTROL=\"{}\"", this.0.path().display()));
        cc.args(["-shared", "-fPIC", "-o"]).arg(this.library());
        let Ok(status) = cc.arg(source).arg("-ldl").status() else {
            skip("cc is not installed");
            return None;
        };
        assert!(status.success());
        Some(this)
    }

    fn library(&self) -> PathBuf {
        self.0.path().join("disk.so")
    }

    /// Server options that preload the library.
    pub fn server_options(&self) -> ServerOptions {
        ServerOptions::default().env("LD_PRELOAD", self.library().to_str().unwrap())
    }

    /// Delays each system call of this class in a process, including calls in progress.
    pub fn slow_down(&self, pid: u32, call: Syscall, delay: Duration) {
        let path = self.0.path().join(format!("{pid}.{call:?}"));
        let mut options = File::options();
        let file = options.create(true).append(true).open(path).unwrap();
        file.set_len(delay.as_millis() as u64).unwrap();
    }

    pub fn hang(&self, pid: u32, call: Syscall) {
        self.slow_down(pid, call, HANG_DELAY);
    }

    pub fn clear_delay(&self, pid: u32, call: Syscall) {
        self.slow_down(pid, call, Duration::ZERO);
    }
}
