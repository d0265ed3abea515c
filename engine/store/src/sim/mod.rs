//! A runtime in virtual time, for tests and for the simulator.

mod runtime;

pub use runtime::TestRuntime;
