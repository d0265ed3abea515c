//! Scans of keys for a script whose host cannot block.
//!
//! A scan that has to wait for storage ends the run. The driver completes it, and the next run is given the reply. From
//! then on all replies are recorded, because a repeated SCAN returns another cursor, and the script would never get further.

use trilith_redis::command::{Command, Reply, ReplyQuota};

/// The scans of one script, over all its runs.
pub(super) struct Scans {
    /// The first scans of the last run, in order.
    recorded: Vec<(Command, Reply)>,
    quota: ReplyQuota,
    /// How many of them this run has used.
    position: usize,
    is_recording: bool,
    /// The scan that has ended the last run.
    pub(super) pending: Option<Command>,
}

impl Scans {
    pub(super) fn new(quota: ReplyQuota) -> Self {
        Self {
            recorded: Vec::new(),
            quota,
            position: 0,
            is_recording: false,
            pending: None,
        }
    }

    /// Called before each run.
    pub(super) fn rewind(&mut self) {
        self.position = 0;
    }

    /// The recorded reply to the run's next scan, or else that of `scan`.
    pub(super) fn answer(
        &mut self,
        command: &Command,
        scan: impl FnOnce() -> Option<Reply>,
    ) -> Option<Reply> {
        let recorded = self.recorded.get(self.position);
        if let Some((_, reply)) = recorded.filter(|(recorded, _)| recorded == command) {
            self.position += 1;
            return Some(reply.clone());
        }
        self.recorded.truncate(self.position);
        let reply = scan();
        match &reply {
            Some(reply) if self.is_recording => {
                if let Err(error) = self.record(command.clone(), reply.clone()) {
                    return Some(error);
                }
            }
            Some(_) => {}
            None => self.pending = Some(command.clone()),
        }
        reply
    }

    /// Keeps the reply to the next scan. Fails if the replies take too much memory.
    pub(super) fn record(&mut self, command: Command, reply: Reply) -> Result<(), Reply> {
        self.quota.charge(&reply)?;
        self.recorded.push((command, reply));
        (self.position, self.is_recording) = (self.recorded.len(), true);
        Ok(())
    }
}
