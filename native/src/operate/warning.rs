//! What a command says before it changes the cluster. It goes to standard error, because scripts read the result.

use std::io::{IsTerminal, Write};
use std::time::Duration;

/// How long a change that puts acknowledged writes at risk can be cancelled at a terminal.
const RECONSIDER: Duration = Duration::from_secs(5);

/// Prints a line.
pub fn say(text: &str) {
    // Text that cannot be written does not stop the command.
    let _unread = writeln!(std::io::stderr(), "{text}");
}

/// Names a risk and pauses, if somebody is there to cancel the command.
pub fn allow_cancelling(risk: &str) {
    if std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
        say(&format!(
            "Warning: {risk}. Continuing in {} s; press Ctrl-C to cancel, or pass --yes to skip this delay.",
            RECONSIDER.as_secs()
        ));
        std::thread::sleep(RECONSIDER);
    }
}
