//! Counts the commands of one pipeline locally, and adds them to the shared counters once they have their replies.
//!
//! The clock is read once before and once after the pipeline. The elapsed time is divided equally among its commands.

use std::time::Duration;

use trilith_session::CommandId;

use super::counters::{CommandStats, Counts};

/// The command counts of one connection's current pipeline.
#[derive(Debug, Default)]
pub struct PipelineStats {
    start: Option<Duration>,
    rows: Vec<(CommandId, Counts)>,
    /// The index in `rows` of the current command, if it is a known one.
    current: Option<usize>,
}

impl PipelineStats {
    /// Starts timing a pipeline.
    pub fn begin(&mut self, now: Duration) {
        self.start = Some(now);
    }

    /// Counts a command and makes it the current one; `None` for an unknown command.
    pub fn begin_command(&mut self, id: Option<CommandId>) {
        self.current = id.map(|id| self.row_index(id));
        self.record_call(id);
    }

    fn row_index(&mut self, id: CommandId) -> usize {
        // Most commands are the same as the previous one.
        if let Some(current) = self.current
            && self.rows[current].0 == id
        {
            return current;
        }
        let known = self.rows.iter().position(|(known, _)| *known == id);
        known.unwrap_or_else(|| {
            self.rows.push((id, Counts::default()));
            self.rows.len() - 1
        })
    }

    /// The command that is being processed.
    pub fn current_command(&self) -> Option<CommandId> {
        self.current.map(|index| self.rows[index].0)
    }

    /// Removes the current command from the call count, because it is queued or rejected. Returns its ID.
    pub fn undo_call(&mut self) -> Option<CommandId> {
        let index = self.current.take()?;
        let (id, counts) = &mut self.rows[index];
        counts.calls -= 1;
        Some(*id)
    }

    /// Counts the current command as rejected before execution.
    pub fn reject(&mut self) {
        if let Some(id) = self.undo_call() {
            let index = self.row_index(id);
            self.rows[index].1.rejected += 1;
        }
    }

    /// Counts an execution of a command, such as one that MULTI had queued.
    pub fn record_call(&mut self, id: Option<CommandId>) {
        if let Some(id) = id {
            let index = self.row_index(id);
            self.rows[index].1.calls += 1;
        }
    }

    /// Counts a failure of a command of this pipeline.
    pub fn record_failure(&mut self, id: Option<CommandId>) {
        if let Some(id) = id {
            let index = self.row_index(id);
            self.rows[index].1.failed += 1;
        }
    }

    /// Adds the completed commands to the shared counters, so that the current command (such as INFO) can report them. The
    /// current command itself is not added yet.
    pub fn flush_completed(&mut self, shared: &CommandStats, now: Duration) {
        let current = self.undo_call();
        self.end(shared, now);
        self.begin(now);
        self.begin_command(current);
    }

    /// Adds all commands to the shared counters, and stops timing.
    pub fn end(&mut self, shared: &CommandStats, now: Duration) {
        self.current = None;
        let Some(start) = self.start.take() else {
            return;
        };
        let count: u32 = self.rows.iter().map(|(_, counts)| counts.calls).sum();
        let elapsed = now.saturating_sub(start);
        let latency = elapsed.checked_div(count).unwrap_or_default();
        for (id, counts) in self.rows.drain(..) {
            if counts != Counts::default() {
                shared.add(id, counts, latency);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use trilith_redis::command::table::find;

    use super::*;

    #[test]
    fn each_command_is_counted_with_its_outcome() {
        let shared = CommandStats::default();
        let id = |name: &'static str| {
            let spec = find(name.as_bytes()).unwrap();
            Some(CommandId::new(spec, &[Bytes::from_static(name.as_bytes())]))
        };
        let mut pipeline = PipelineStats::default();
        pipeline.begin(Duration::ZERO);
        for name in ["set", "set", "get", "set", "incr", "del"] {
            pipeline.begin_command(id(name));
        }
        pipeline.reject();
        pipeline.record_failure(id("incr"));
        // An unknown command is not counted.
        pipeline.begin_command(None);
        pipeline.record_failure(pipeline.current_command());
        pipeline.begin_command(id("info"));
        pipeline.flush_completed(&shared, Duration::ZERO);
        let text = shared.commandstats();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 4, "{text}");
        let has_counts = |index: usize, counts| lines[index].ends_with(counts);
        assert!(lines[0].starts_with("cmdstat_del:calls=0,"), "{text}");
        assert!(has_counts(0, "rejected_calls=1,failed_calls=0"), "{text}");
        assert!(lines[1].starts_with("cmdstat_get:calls=1,"), "{text}");
        assert!(has_counts(2, "rejected_calls=0,failed_calls=1"), "{text}");
        assert!(lines[3].starts_with("cmdstat_set:calls=3,"), "{text}");
        pipeline.end(&shared, Duration::ZERO);
        assert!(shared.commandstats().contains("cmdstat_info:calls=1,"));
    }
}
