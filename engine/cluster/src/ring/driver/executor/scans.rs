//! Key scans for a script that runs on a thread that cannot block.
//!
//! A scan that must wait for storage aborts the run. The driver completes the scan, and the next run replays the reply.
//! From then on all replies are recorded, because a repeated SCAN returns a different cursor, and the script would never
//! make progress.

use trilith_redis::command::{Command, Reply, ReplyQuota};

/// The scans of one script, over all its runs.
pub(super) struct ScriptScans {
    /// A prefix of the last run's scans, in order, each with its reply.
    recorded: Vec<(Command, Reply)>,
    quota: ReplyQuota,
    /// The number of recorded scans that the current run has consumed.
    position: usize,
    is_recording: bool,
    /// The scan that aborted the last run.
    pub(super) pending: Option<Command>,
}

impl ScriptScans {
    pub(super) fn new(quota: ReplyQuota) -> Self {
        Self {
            recorded: Vec::new(),
            quota,
            position: 0,
            is_recording: false,
            pending: None,
        }
    }

    /// Restarts the replay at the first recorded scan. Called before each run.
    pub(super) fn rewind(&mut self) {
        self.position = 0;
    }

    /// Returns the recorded reply to the run's next scan, or calls `scan` if there is none.
    pub(super) fn replay_or_scan(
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

    /// Records the reply to the next scan. Fails if the replies exceed the memory quota.
    pub(super) fn record(&mut self, command: Command, reply: Reply) -> Result<(), Reply> {
        self.quota.charge(&reply)?;
        self.recorded.push((command, reply));
        (self.position, self.is_recording) = (self.recorded.len(), true);
        Ok(())
    }
}
