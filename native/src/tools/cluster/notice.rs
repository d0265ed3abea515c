//! Notices that a command prints before it changes the cluster. They go to standard error, because scripts parse standard
//! output.

use std::io::{IsTerminal, Write};
use std::time::Duration;

/// How long a change that puts acknowledged writes at risk can be cancelled at a terminal.
const CANCEL_WINDOW: Duration = Duration::from_secs(5);

/// Prints a line to standard error.
pub fn print(text: &str) {
    // A failure to print does not stop the command.
    let _ignored = writeln!(std::io::stderr(), "{text}");
}

/// In an interactive session, prints `risk` and pauses, so that the user can cancel the command.
pub fn allow_cancelling(risk: &str) {
    if std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
        print(&format!(
            "Warning: {risk}. Continuing in {} s; press Ctrl-C to cancel, or pass --yes to skip this delay.",
            CANCEL_WINDOW.as_secs()
        ));
        std::thread::sleep(CANCEL_WINDOW);
    }
}
