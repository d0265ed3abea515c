//! When the system asks the process to end.

/// Returns a future that completes on SIGTERM or SIGINT (Ctrl-C on Windows). Must be called within a tokio runtime.
///
/// On Unix the handlers are installed by this call rather than on the first poll, so a signal that arrives in between
/// still leads to a graceful shutdown.
pub fn signalled() -> impl Future<Output = ()> {
    #[cfg(unix)]
    let asked = {
        use tokio::signal::unix::{SignalKind, signal};
        let terminate = signal(SignalKind::terminate());
        (terminate, signal(SignalKind::interrupt()))
    };
    async move {
        #[cfg(unix)]
        if let (Ok(mut terminate), Ok(mut interrupt)) = asked {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            return;
        }
        if tokio::signal::ctrl_c().await.is_err() {
            // Without signals there is still SHUTDOWN.
            std::future::pending::<()>().await;
        }
    }
}
