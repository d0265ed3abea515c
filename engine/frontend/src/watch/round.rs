//! The commands that a connection was sent in one piece: counted here, and added to the shared counters once they are
//! answered.
//!
//! The clock is read once before and once after. The commands share the time between them in equal parts.

use std::time::Duration;

use trilith_session::CommandId;

use super::calls::{Calls, Counts};

/// See the module.
#[derive(Debug, Default)]
pub struct Round {
    began: Option<Duration>,
    parts: Vec<(CommandId, Counts)>,
    /// The part of the command that is being taken, if there is such a command.
    now: Option<usize>,
}

impl Round {
    /// Commands have come.
    pub fn begin(&mut self, now: Duration) {
        self.began = Some(now);
    }

    /// A command is taken; `None` if there is none of its name.
    pub fn take(&mut self, which: Option<CommandId>) {
        self.now = which.map(|which| self.part(which));
        self.ran(which);
    }

    fn part(&mut self, which: CommandId) -> usize {
        // Most are what the one before was.
        if let Some(now) = self.now
            && self.parts[now].0 == which
        {
            return now;
        }
        let known = self.parts.iter().position(|(known, _)| *known == which);
        known.unwrap_or_else(|| {
            self.parts.push((which, Counts::default()));
            self.parts.len() - 1
        })
    }

    /// The command that is being taken.
    pub fn which(&self) -> Option<CommandId> {
        self.now.map(|part| self.parts[part].0)
    }

    /// It is not run, at least not now. Which it is, for when it is run.
    pub fn put_back(&mut self) -> Option<CommandId> {
        let part = self.now.take()?;
        let (which, counts) = &mut self.parts[part];
        counts.calls -= 1;
        Some(*which)
    }

    /// It is refused before it is run.
    pub fn reject(&mut self) {
        if let Some(which) = self.put_back() {
            let part = self.part(which);
            self.parts[part].1.rejected += 1;
        }
    }

    /// A command that was put back has been run after all.
    pub fn ran(&mut self, which: Option<CommandId>) {
        if let Some(which) = which {
            let part = self.part(which);
            self.parts[part].1.calls += 1;
        }
    }

    /// A command that was taken in this round has failed.
    pub fn fail(&mut self, which: Option<CommandId>) {
        if let Some(which) = which {
            let part = self.part(which);
            self.parts[part].1.failed += 1;
        }
    }

    /// Adds what was answered so far to the shared counters. The command that is being taken asks about it, and is not
    /// among it yet.
    pub fn tell_before(&mut self, calls: &Calls, now: Duration) {
        let asks = self.put_back();
        self.end(calls, now);
        self.begin(now);
        self.take(asks);
    }

    /// All is answered.
    pub fn end(&mut self, calls: &Calls, now: Duration) {
        self.now = None;
        let Some(began) = self.began.take() else {
            return;
        };
        let count: u32 = self.parts.iter().map(|(_, counts)| counts.calls).sum();
        let each = now
            .saturating_sub(began)
            .checked_div(count)
            .unwrap_or(Duration::ZERO);
        for (which, counts) in self.parts.drain(..) {
            if counts != Counts::default() {
                calls.add(which, counts, each);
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
    fn each_command_is_told_with_what_became_of_it() {
        let calls = Calls::default();
        let which = |name: &'static str| {
            let spec = find(name.as_bytes()).unwrap();
            Some(CommandId::new(spec, &[Bytes::from_static(name.as_bytes())]))
        };
        let mut round = Round::default();
        round.begin(Duration::ZERO);
        for name in ["set", "set", "get", "set", "incr", "del"] {
            round.take(which(name));
        }
        round.reject();
        round.fail(which("incr"));
        // Not of any known command.
        round.take(None);
        round.fail(round.which());
        round.take(which("info"));
        round.tell_before(&calls, Duration::ZERO);
        let told = calls.commandstats();
        let lines: Vec<&str> = told.lines().collect();
        assert_eq!(lines.len(), 4, "{told}");
        assert!(lines[0].starts_with("cmdstat_del:calls=0,"), "{told}");
        assert!(
            lines[0].ends_with("rejected_calls=1,failed_calls=0"),
            "{told}"
        );
        assert!(lines[1].starts_with("cmdstat_get:calls=1,"), "{told}");
        assert!(
            lines[2].ends_with("rejected_calls=0,failed_calls=1"),
            "{told}"
        );
        assert!(lines[3].starts_with("cmdstat_set:calls=3,"), "{told}");
        round.end(&calls, Duration::ZERO);
        assert!(calls.commandstats().contains("cmdstat_info:calls=1,"));
    }
}
