//! A cluster with passwords whose nodes come and go: no client is ever let in without one, and an operator who has lost it gets back in.
#![cfg(unix)]

mod lost;
mod members;
mod restarts;
mod strangers;
mod trial;
