//! Progress reporting on standard error: a bar on a terminal, and log lines otherwise.

use std::io::{IsTerminal, stderr};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

pub struct Progress {
    bar: ProgressBar,
    is_terminal: bool,
}

impl Progress {
    /// Creates a bar for `total` units of work.
    pub fn new(total: usize) -> Self {
        let bar = ProgressBar::new(total as u64);
        let template = "{elapsed} {wide_bar} {pos} of {len} {msg}";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.enable_steady_tick(Duration::from_millis(200));
        let is_terminal = stderr().is_terminal();
        Self { bar, is_terminal }
    }

    /// Sets the status message, and logs it if standard error is not a terminal.
    pub fn set_message(&self, text: impl Into<String>) {
        let text = text.into();
        if !self.is_terminal {
            eprintln!("{:7.1} s  {text}", self.bar.elapsed().as_secs_f64());
        }
        self.bar.set_message(text);
    }

    pub fn advance(&self) {
        self.bar.inc(1);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
