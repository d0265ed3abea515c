//! Statistics of executed commands: SLOWLOG, LATENCY, and the per-command sections of INFO.

mod counters;
mod errors;
mod histogram;
mod latency;
mod pipeline;
mod prometheus;
mod slow_log;
mod stopwatch;

pub use counters::CommandStats;
pub use errors::ErrorStats;
pub use latency::LatencyMonitor;
pub use pipeline::PipelineStats;
pub use slow_log::{SlowLog, SlowLogLimits};
pub use stopwatch::Stopwatch;
