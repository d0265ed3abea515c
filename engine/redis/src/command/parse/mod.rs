//! Converts between commands and the arguments that clients send.

pub(crate) mod args;
pub(crate) mod argv;
pub(crate) mod elements;
pub(crate) mod lookup;
