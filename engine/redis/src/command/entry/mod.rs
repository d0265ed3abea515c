//! Log entries: the encoding of their payloads, and the state machine that applies them.

pub(crate) mod author;
pub(crate) mod clock_step;
pub(crate) mod effects;
pub(crate) mod encoding;
pub(crate) mod machine;
pub(crate) mod payload;
pub(crate) mod pipeline;
pub(crate) mod read_set;
pub(crate) mod receipts;
