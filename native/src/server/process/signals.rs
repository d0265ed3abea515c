//! The program's response to SIGTERM, SIGINT and SIGHUP.
//!
//! A dedicated thread receives them, so that a blocked or busy main thread cannot delay them. A stop signal exits the
//! process at once, until some code calls [`signalled`] to shut down gracefully instead. Whatever runs before that call
//! must therefore be crash-safe.

use std::sync::mpsc;
use std::{io, process, thread};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::server::failure::Failure;

/// The signal numbers, which are the same on every Unix.
const SIGINT: i32 = 2;
#[cfg(unix)]
const SIGTERM: i32 = 15;

/// A shell reports the exit status of a process killed by a signal as this base plus the signal number.
const SIGNAL_STATUS_BASE: i32 = 128;

static IS_INSTALLED: Mutex<bool> = Mutex::new(false);

/// Notifies the callers of [`signalled`]; `None` until the first call.
static GRACEFUL_STOP: Mutex<Option<watch::Sender<()>>> = Mutex::new(None);

/// The kind of process, which determines how it handles signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A node. It exits with status 0 on a stop signal, and ignores SIGHUP.
    Server,
    /// Any other subcommand. A stop signal leaves its work incomplete, so it exits with a non-zero status.
    Tool,
}

/// Installs the signal handlers that `role` needs. Call it before anything that may block.
///
/// # Errors
/// The process is out of threads or file descriptors.
pub fn install(role: Role) -> Result<(), Failure> {
    // The default actions suit a tool, but the kernel does not apply them to PID 1.
    if role == Role::Tool && process::id() != 1 {
        return Ok(());
    }
    start_thread(role).map_err(|error| Failure::from_runtime(&error))
}

/// Returns a future that completes on the next SIGTERM or SIGINT (Ctrl-C on Windows) after this call. From then on,
/// these signals no longer exit the process.
pub fn signalled() -> impl Future<Output = ()> {
    let mut stop = GRACEFUL_STOP.lock().get_or_insert_default().subscribe();
    if let Err(error) = start_thread(Role::Tool) {
        tracing::warn!(%error, "cannot install signal handlers");
    }
    async move {
        // The sender is never dropped.
        let _ = stop.changed().await;
    }
}

/// Starts the signal thread and installs the handlers, unless that is already done.
fn start_thread(role: Role) -> io::Result<()> {
    let mut is_installed = IS_INSTALLED.lock();
    if *is_installed {
        return Ok(());
    }
    // Start the thread first: without it, the handlers would discard the signals.
    let (sender, receiver) = mpsc::channel::<(Runtime, StopSignals)>();
    let builder = thread::Builder::new().name("trilith-signals".into());
    builder.spawn(move || {
        if let Ok((runtime, mut signals)) = receiver.recv() {
            loop {
                stop(role, runtime.block_on(signals.next()));
            }
        }
    })?;
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let signals = {
        let _context = runtime.enter();
        #[cfg(unix)]
        if role == Role::Server {
            ignore_hangups()?;
        }
        StopSignals::register()?
    };
    *is_installed = sender.send((runtime, signals)).is_ok();
    Ok(())
}

fn stop(role: Role, signal: i32) {
    // Hold the lock during the exit, so that no graceful shutdown can begin.
    let graceful = GRACEFUL_STOP.lock();
    match (&*graceful, role) {
        (Some(sender), _) => sender.send_replace(()),
        (None, Role::Server) => {
            tracing::info!(signal, "shutting down: stopped during startup");
            process::exit(0);
        }
        (None, Role::Tool) => process::exit(SIGNAL_STATUS_BASE + signal),
    }
}

#[cfg(unix)]
fn ignore_hangups() -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut hangups = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::info!("ignoring SIGHUP");
        }
    });
    Ok(())
}

/// The signals that stop the process.
#[cfg(unix)]
struct StopSignals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl StopSignals {
    fn register() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Returns the number of the next signal.
    async fn next(&mut self) -> i32 {
        tokio::select! {
            _ = self.terminate.recv() => SIGTERM,
            _ = self.interrupt.recv() => SIGINT,
        }
    }
}

/// The signals that stop the process.
#[cfg(windows)]
struct StopSignals(tokio::signal::windows::CtrlC);

#[cfg(windows)]
impl StopSignals {
    fn register() -> io::Result<Self> {
        tokio::signal::windows::ctrl_c().map(Self)
    }

    /// Returns the number of the next signal.
    async fn next(&mut self) -> i32 {
        self.0.recv().await;
        SIGINT
    }
}
