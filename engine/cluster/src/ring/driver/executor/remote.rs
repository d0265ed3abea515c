//! Forwards jobs to the leader of their range, and runs jobs forwarded by other nodes. A job is one request, and logs at
//! most one entry.

use std::sync::Arc;

use bytes::Bytes;

use super::Executor;
use super::job::{Deadline, Job, KeyScope, Progress, is_plain_read};
use crate::ring::driver::Consistency;
use crate::ring::driver::remote::calls::{CallPayload, ExportedJob, JobResult, encode};
use crate::ring::driver::response::MAX_ATOMIC_BYTES;
use crate::ring::effect::{Outcome, Rejection};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::mux::{CallOptions, CallOrigin};
use trilith_redis::command::{Command, Reply};
use trilith_store::{Runtime, Storage};

const REPLY_TOO_LARGE: Reply = Reply::error(
    "ERR the script has only read, and its reply exceeds the 512 MiB limit between nodes: return less data",
);

impl<S: Storage, R: Runtime> Executor<S, R> {
    /// Makes one attempt to run a prefix of `commands` on the leader of their range.
    pub(super) async fn forward_job(
        &self,
        range: RangeId,
        commands: &[Command],
        consistency: Consistency,
        is_slow: bool,
        deadline_ms: u64,
    ) -> Result<Progress, Outcome> {
        let slow_script = commands[0].first_script().filter(|_| is_slow);
        let _running = slow_script.map(|script| script.mark_running_remotely());
        let options = CallOptions {
            min_replicas: consistency.w,
            deadline_ms,
            has_partial_receipt: commands.iter().any(is_plain_read),
        };
        for with_code in [false, true] {
            let job = match ExportedJob::new(commands, consistency, is_slow, with_code) {
                Ok(job) => CallPayload::Run(job),
                Err(reply) => return Ok(Progress::repeat(reply, 1)),
            };
            let log = &self.logs.replicated;
            let result = job.call(log, range, options).await?;
            if let JobResult::<Vec<Reply>>::Executed {
                mut replies,
                node,
                outputs,
                is_slow,
            } = result
            {
                replies.truncate(commands.len());
                for reply in &mut replies {
                    self.pages.import(node, reply);
                }
                let scripts = commands.iter().flat_map(Command::scripts);
                (scripts.zip(outputs)).for_each(|(script, output)| script.set_output(&output));
                return Ok(Progress {
                    replies,
                    is_slow,
                    ..Progress::default()
                });
            }
        }
        Err(Outcome::Rejected(Rejection::Busy))
    }

    /// Runs a job forwarded by another node, up to the first command that cannot be imported.
    pub async fn serve_job(
        self: &Arc<Self>,
        range: RangeId,
        exported: ExportedJob,
        origin: Option<CallOrigin>,
        deadline: Deadline,
    ) -> Result<Bytes, Outcome> {
        // The server is still starting, and cannot import scripts yet.
        let service = (self.env.service.get()).ok_or(Outcome::Rejected(Rejection::Busy))?;
        if exported.commands.is_empty() {
            return Err(Outcome::Rejected(Rejection::Busy));
        }
        let consistency = exported.consistency();
        let mut commands = Vec::with_capacity(exported.commands.len());
        for command in exported.commands {
            match command.import(&**service).await {
                Ok(command) => commands.push(command),
                Err(_) if !commands.is_empty() => break,
                Err(None) => return Ok(encode(&JobResult::<()>::NeedsCode)),
                Err(Some(reply)) => return Ok(encode_single_reply(self.env.id, reply)),
            }
        }
        let scope = KeyScope::Range(range);
        let mut job = Job::new(scope, commands, consistency, exported.is_slow, deadline);
        job.origin = origin;
        let job = Arc::new(job);
        let progress = self.run_job(&job).await?;
        let result = job.encode_result(self.env.id, &progress);
        match result.len() > MAX_ATOMIC_BYTES && !progress.has_written {
            true => Ok(encode_single_reply(self.env.id, REPLY_TOO_LARGE)),
            false => Ok(result),
        }
    }
}

/// Encodes the result of a job whose first command returns `reply` and has no effect.
fn encode_single_reply(node: NodeId, reply: Reply) -> Bytes {
    encode(&JobResult::Executed {
        replies: vec![reply],
        node,
        outputs: Vec::new(),
        is_slow: false,
    })
}
