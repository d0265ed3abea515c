//! A cluster of real processes, at work, and peers with no business with it: without credentials, with wrong ones, of
//! another version, and peers that hold connections open. They are refused, the log says so, and nothing is harmed.
#![cfg(unix)]

mod certificates;
mod floods;
mod intruder;
mod load;
mod ports;
mod private;
mod rotation;
mod secret;
mod trial;
mod versions;
