//! What is recorded of the commands that are run: SLOWLOG, LATENCY, and INFO's figures of each command.

mod calls;
mod errors;
mod exported;

mod latency;
mod round;
mod slow;
mod stopwatch;
mod times;

pub use calls::Calls;
pub use errors::Errors;

pub use latency::Latency;
pub use round::Round;
pub use slow::{SlowLog, SlowLogLimits};
pub use stopwatch::Stopwatch;
