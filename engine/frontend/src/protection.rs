//! Protected mode: without a password, remote clients only get an error that explains how to enable access.

/// The error for remote clients. It begins with Redis's text, which users search for.
pub const DENIED: &str = "-DENIED Trilith is running in protected mode because protected mode is enabled and no password is set \
for the default user. In this mode connections are only accepted from the loopback interface. To accept remote \
clients, do one of the following on the server's host: 1) Set a password with CONFIG SET requirepass, or restart with \
--requirepass. 2) If only trusted clients can reach the port, run CONFIG SET protected-mode no, or restart with \
--protected-mode no.\r\n";

/// The error for remote clients until the users are loaded, and it is known whether there is a password.
pub const STARTING: &str = "-LOADING Trilith is starting and has not loaded its ACL users yet\r\n";
