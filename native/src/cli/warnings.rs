//! Prints warnings for the command-line tools, which have no log.

use std::fmt::Debug;
use std::io::{self, Write};

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, registry};

use crate::embedded::sys;

/// Prints warnings about the system to standard error. Other events concern a running node, and are discarded.
///
/// # Panics
/// If the process already has a `tracing` subscriber.
pub fn print_warnings() {
    let targets = Targets::new().with_target(sys::LOG_TARGET, Level::WARN);
    registry().with(targets).with(WarningPrinter).init();
}

struct WarningPrinter;

impl<S: Subscriber> Layer<S> for WarningPrinter {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "message" {
                let _ = writeln!(io::stderr(), "trilith: warning: {value:?}");
            }
        });
    }
}
