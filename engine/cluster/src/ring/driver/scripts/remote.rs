//! Forwards jobs to the leader of their range, and runs those of other nodes. A job is one call, and has at most one entry.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::atomic::{TOO_LARGE, is_too_large};
use super::super::calls::{Procedure, encode};
use super::super::inner::Inner;
use super::super::service::{Imported, Service};
use super::super::view::Consistency;
use super::{Job, Progress, Reach};
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::Origin;
use trilith_redis::command::{Author, Command, Reply, Transaction, WatchRegistration};
use trilith_store::{Runtime, Storage};

/// A forwarded job takes no further command at this size, as the leader may run only its first ones.
const MAX_COMMANDS: usize = 256;
const MAX_BYTES: usize = 1 << 20;

const MALFORMED: Reply = Reply::error(
    "ERR the leader cannot decode this request, and nothing was written: check that all nodes run the same version",
);
const REPLY_TOO_LARGE: Reply = Reply::error(
    "ERR the script has only read, and its reply exceeds the 512 MiB limit between nodes: return less data",
);

/// A job on its way to the leader.
#[derive(Serialize, Deserialize)]
pub(in crate::ring::driver) struct ExportedJob {
    pub commands: Vec<Exported>,
    /// W, R, whether reads are weak, and whether long replies may be paged.
    how: (u8, u8, bool, bool),
    author: u64,
    is_slow: bool,
}

#[derive(Serialize, Deserialize)]
pub(in crate::ring::driver) enum Exported {
    Script(Bytes),
    /// Any other command, without the scripts and the registrations of a transaction.
    Command {
        encoded: Bytes,
        /// Each with its position in the transaction.
        scripts: Vec<(usize, Bytes)>,
        registrations: Vec<u128>,
    },
}

/// The result of a forwarded job.
#[derive(Serialize, Deserialize)]
pub(in crate::ring::driver) enum Returned<R> {
    Ran {
        replies: R,
        /// The node that has the pages of long replies.
        node: NodeId,
        /// Those of the scripts in the commands that have replies.
        outputs: Vec<Bytes>,
        is_slow: bool,
    },
    /// Nothing has run, because the leader lacks the code of the first command.
    NeedsCode,
}

impl ExportedJob {
    pub(in crate::ring::driver) fn new(
        commands: &[Command],
        how: Consistency,
        is_slow: bool,
        with_code: bool,
    ) -> Result<Self, Reply> {
        Ok(Self {
            commands: export(commands, with_code)?,
            how: (how.w, how.r, how.weak, how.streams),
            author: Author::number(how.author),
            is_slow,
        })
    }
}

impl Exported {
    fn of(command: &Command, with_code: bool) -> Self {
        let mut encoded = Vec::new();
        let (mut scripts, mut registrations) = (Vec::new(), Vec::new());
        match (command, command.first_script()) {
            (Command::Exec(transaction), _) => {
                let mut others = Vec::new();
                for (position, command) in transaction.commands().iter().enumerate() {
                    match command.first_script() {
                        Some(script) => scripts.push((position, script.export(with_code))),
                        None => others.push(command.clone()),
                    }
                }
                registrations.extend(transaction.registration_ids());
                let others = Transaction::new(transaction.watched().into(), others);
                Command::Exec(others.into()).encode(&mut encoded);
            }
            (_, Some(script)) => return Self::Script(script.export(with_code)),
            (_, None) => command.encode(&mut encoded),
        }
        Self::Command {
            encoded: encoded.into(),
            scripts,
            registrations,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Script(script) => script.len(),
            Self::Command {
                encoded, scripts, ..
            } => encoded.len() + scripts.iter().map(|(_, it)| it.len()).sum::<usize>(),
        }
    }

    /// The command. The error is `None` if some script needs its code, and otherwise the command's reply.
    pub(in crate::ring::driver) async fn import(
        self,
        service: &dyn Service,
    ) -> Result<Command, Option<Reply>> {
        let import = async |exported| match service.import_script(exported).await {
            Imported::Script(script) => Ok(Command::script(script)),
            Imported::NeedsCode => Err(None),
            Imported::Rejected(reply) => Err(Some(reply)),
        };
        let (encoded, scripts, registrations) = match self {
            Self::Script(exported) => return import(exported).await,
            Self::Command {
                encoded,
                scripts,
                registrations,
            } => (encoded, scripts, registrations),
        };
        let transaction = match Command::decode(&encoded).map_err(|_| MALFORMED)? {
            Command::Exec(transaction) => transaction,
            command => return Ok(command),
        };
        let mut others = transaction.commands().iter().cloned();
        let mut commands = Vec::with_capacity(others.len() + scripts.len());
        for (position, exported) in scripts {
            commands.extend(
                others
                    .by_ref()
                    .take(position.saturating_sub(commands.len())),
            );
            commands.push(import(exported).await?);
        }
        commands.extend(others);
        let registration = |id| Arc::new(id) as Arc<dyn WatchRegistration>;
        let transaction = Transaction::new(transaction.watched().into(), commands)
            .registered(registrations.into_iter().map(registration).collect());
        Ok(Command::Exec(transaction.into()))
    }
}

/// Exports the first of these commands, and as many others as fit a call.
fn export(commands: &[Command], with_code: bool) -> Result<Vec<Exported>, Reply> {
    let (mut all, mut bytes) = (Vec::new(), 0);
    for command in commands.iter().take(MAX_COMMANDS) {
        let exported = Exported::of(command, with_code && all.is_empty());
        bytes += exported.bytes();
        match all.is_empty() {
            true if is_too_large(bytes) => return Err(TOO_LARGE),
            false if bytes > MAX_BYTES => break,
            _ => all.push(exported),
        }
    }
    Ok(all)
}

impl Job {
    /// Its result, for the node that has forwarded it.
    pub(super) fn encode_result(&self, node: NodeId, progress: &Progress) -> Bytes {
        let answered = self.commands.iter().take(progress.replies.len());
        let scripts = answered.flat_map(Command::scripts);
        encode(&Returned::Ran {
            replies: &progress.replies,
            node,
            outputs: scripts.map(|script| script.output()).collect(),
            is_slow: progress.is_slow,
        })
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Makes one attempt to run the first of these commands, and maybe others, on the leader of their range.
    pub(super) async fn forward_job(
        self: &Arc<Self>,
        range: RangeId,
        commands: &[Command],
        how: Consistency,
        is_slow: bool,
    ) -> Result<Progress, Outcome> {
        let slow_script = commands[0].first_script().filter(|_| is_slow);
        let _running = slow_script.map(|script| script.runs_remotely());
        for with_code in [false, true] {
            let job = match ExportedJob::new(commands, how, is_slow, with_code) {
                Ok(job) => Procedure::Run(job),
                Err(reply) => return Ok(Progress::repeat(reply, 1)),
            };
            let returned: Returned<Vec<Reply>> = self.call(range, job, how.w).await?;
            if let Returned::Ran {
                mut replies,
                node,
                outputs,
                is_slow,
            } = returned
            {
                replies.truncate(commands.len());
                replies
                    .iter_mut()
                    .for_each(|reply| self.import_pages(node, reply));
                let scripts = commands.iter().flat_map(Command::scripts);
                (scripts.zip(outputs)).for_each(|(script, output)| script.set_output(&output));
                return Ok(Progress {
                    replies,
                    is_slow,
                    has_written: false,
                });
            }
        }
        Err(Outcome::Refused(Refusal::Busy))
    }

    /// Runs another node's job, as far as its scripts can be imported.
    pub(in crate::ring::driver) async fn serve_job(
        self: &Arc<Self>,
        range: RangeId,
        exported: ExportedJob,
        origin: Option<Origin>,
    ) -> Result<Bytes, Outcome> {
        // The host is still starting.
        let service = (self.service.get()).ok_or(Outcome::Refused(Refusal::Busy))?;
        let mut commands = Vec::with_capacity(exported.commands.len());
        for command in exported.commands {
            match command.import(&**service).await {
                Ok(command) => commands.push(command),
                Err(_) if !commands.is_empty() => break,
                Err(None) => return Ok(encode(&Returned::<()>::NeedsCode)),
                Err(Some(reply)) => return Ok(only_reply(self.id, reply)),
            }
        }
        let (w, r, weak, streams) = exported.how;
        let how = Consistency {
            w,
            r,
            weak,
            streams,
            author: Author::new(exported.author),
        };
        let job = Arc::new(Job {
            origin,
            is_forwarded: true,
            ..Job::new(commands, how)
        });
        let ran = self.run_job(Reach::Range(range), Arc::clone(&job), exported.is_slow);
        let progress = ran.await?;
        let result = job.encode_result(self.id, &progress);
        Ok(match is_too_large(result.len()) && !progress.has_written {
            true => only_reply(self.id, REPLY_TOO_LARGE),
            false => result,
        })
    }
}

/// The result of a job whose first command has no effect but this reply.
fn only_reply(node: NodeId, reply: Reply) -> Bytes {
    encode(&Returned::Ran {
        replies: vec![reply],
        node,
        outputs: Vec::new(),
        is_slow: false,
    })
}
