//! The result of a command inside the driver. Failures that the driver handles are typed, and become error replies only
//! when they leave the driver.

use crate::ring::effect::Outcome;
use trilith_redis::command::{Command, Reply};

/// How long a request waits for its range to have a leader. Also the maximum time from a write's arrival to its append.
pub const RETRY_TIMEOUT_MS: u64 = 5_000;

/// The maximum size of an atomic write.
pub const MAX_ATOMIC_BYTES: usize = 512 << 20;

pub const ATOMIC_WRITE_TOO_LARGE: Reply = Reply::error(
    "ERR the request exceeds the 512 MiB limit for an atomic write, and nothing was written: split it into \
     smaller requests",
);
pub const CLUSTER_NOT_UPGRADED: Reply = Reply::error(
    "ERR this command is unavailable until every member of the cluster is upgraded, and nothing was written: \
     upgrade the other nodes first",
);
pub const PARTIALLY_APPLIED: Reply = Reply::error(
    "UNKNOWN this write spans several slots and was applied in some of them; the outcome in the others is unknown",
);

/// A command's reply, which may be an error for the client, or a failure that the driver may handle.
pub type Response = Result<Reply, Failure>;

/// A failure to execute a command, as opposed to an error reply from the command itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The write may or may not take effect.
    Unknown,
    /// No node could serve the command in time.
    NoLeader,
    /// The memory budget for in-flight commands is exhausted.
    TooBusy,
    /// The client disconnected during an outage, and its write was dropped.
    Abandoned,
    /// The read did not run, and a later write of its pipeline may have taken effect.
    ReadOvertakenByWrite,
    /// The command exceeds the memory quota of a log entry and has had no effect. It may still succeed on an overlay (a
    /// private write buffer), where it runs incrementally.
    TooLarge(Box<Reply>),
}

impl Failure {
    /// Whether the command had no effect for a temporary reason, such as an election.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::NoLeader | Self::TooBusy | Self::ReadOvertakenByWrite
        )
    }
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Self {
        Self::error(match failure {
            Failure::Unknown => {
                "UNKNOWN the outcome of this write is unknown: it may or may not take effect"
            }
            Failure::NoLeader => {
                "TRYAGAIN timed out waiting for a node that can serve this command: nothing was written, try again"
            }
            Failure::TooBusy => {
                "TRYAGAIN too many commands are in progress: nothing was written, try again"
            }
            Failure::Abandoned => {
                "TRYAGAIN the connection was closed while this node could not serve it: nothing was written"
            }
            Failure::ReadOvertakenByWrite => {
                "TRYAGAIN the leader changed or this node fell behind before this read ran, and a later write of the \
                 pipeline may have taken effect: try again"
            }
            Failure::TooLarge(reply) => return *reply,
        })
    }
}

/// The reason that a job (commands that run on a private write buffer) did not take effect, or may not have.
pub enum JobError {
    /// The final reply to all of the job's commands.
    Reply(Reply),
    /// The log's outcome, which determines whether the job is retried.
    Outcome(Outcome),
}

/// The job had no effect, and is retried on the current leader of its range.
pub const RETRY: JobError = JobError::Outcome(Outcome::NotLeader(None));

impl<E: Into<Reply>> From<E> for JobError {
    fn from(error: E) -> Self {
        Self::Reply(error.into())
    }
}

/// Converts the reply of an applied entry into a `Response`. Nodes exchange plain replies, so the typed failure is
/// recovered here.
#[inline]
pub fn from_applied_reply(reply: Reply) -> Response {
    match reply.is_over_quota() {
        true => Err(Failure::TooLarge(reply.into())),
        false => Ok(reply),
    }
}

#[inline]
pub fn into_reply(response: Response) -> Reply {
    response.unwrap_or_else(Reply::from)
}

pub fn into_replies(responses: Vec<Response>) -> Vec<Reply> {
    responses.into_iter().map(into_reply).collect()
}

/// Returns the error of a command that ran in parts, if any part failed. Most errors guarantee that nothing was written, so
/// a write returns such an error only if the guarantee holds for every part.
pub fn merge_part_errors(command: &Command, parts: &[Response]) -> Option<Response> {
    let is_error = |part: &Response| part.as_ref().map_or(true, Reply::is_error);
    let first = parts.iter().find(|part| is_error(part))?;
    if command.is_write() && !parts.iter().all(is_error) {
        return Some(Ok(PARTIALLY_APPLIED));
    }
    let is_unknown = |part: &&Response| matches!(part, Err(Failure::Unknown));
    let unknown = parts.iter().find(is_unknown);
    Some(unknown.unwrap_or(first).clone())
}
