//! Protected mode: where there is no password, clients from elsewhere are told what to do, and nothing else.

/// What clients from other machines are told. It begins as Redis's does, which people search for.
pub const DENIED: &str = "-DENIED Trilith is running in protected mode because protected mode is enabled and no password is set \
for the default user. In this mode connections are only accepted from the loopback interface. To accept remote \
clients, do one of the following on the server's host: 1) Set a password with CONFIG SET requirepass, or restart with \
--requirepass. 2) If only trusted clients can reach the port, run CONFIG SET protected-mode no, or restart with \
--protected-mode no.\r\n";

/// What they are told before it is known whether there is a password.
pub const STARTING: &str = "-LOADING Trilith is starting and has not loaded its ACL users yet\r\n";
