//! Passwords across restarts and membership changes: no client is ever admitted without one, and an operator can reset a
//! lost password.
#![cfg(unix)]

mod fixture;
mod members;
mod reset;
mod restarts;
mod unauthenticated;
