//! Calls: RPCs by which a range's leader runs scripts, transactions and `WATCH` for other nodes. Calls are forwarded like
//! writes.
//!
//! These types are part of the cluster bus protocol. Postcard encodes variants and fields by position, so their order must
//! not change.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ring::driver::log::ReplicatedLog;
use crate::ring::driver::response::{ATOMIC_WRITE_TOO_LARGE, MAX_ATOMIC_BYTES};
use crate::ring::driver::{Consistency, ImportResult, Service};
use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::mux::CallOptions;
use trilith_redis::command::{Author, Command, Reply, Transaction, WatchRegistration};
use trilith_store::{Runtime, Storage};

/// Limits the size of a forwarded job, because the leader may run only a prefix of its commands.
const MAX_JOB_COMMANDS: usize = 256;
const MAX_JOB_BYTES: usize = 1 << 20;

const MALFORMED: Reply = Reply::error(
    "ERR the leader cannot decode this request, and nothing was written: check that all nodes run the same version",
);

/// The payload of a call.
#[derive(Serialize, Deserialize)]
pub enum CallPayload {
    Run(ExportedJob),
    Watch(WatchCall),
}

/// A request to a leader to register a `WATCH` on keys of its range.
#[derive(Serialize, Deserialize)]
pub struct WatchCall {
    pub id: u128,
    pub database: u8,
    pub keys: Vec<Bytes>,
}

/// The wire format of a job: consecutive commands of one client that are forwarded to the leader to run there.
#[derive(Serialize, Deserialize)]
pub struct ExportedJob {
    pub commands: Vec<ExportedCommand>,
    /// W, R, whether reads are weak, and whether large replies may be paged.
    consistency: (u8, u8, bool, bool),
    author: u64,
    pub is_slow: bool,
}

#[derive(Serialize, Deserialize)]
pub enum ExportedCommand {
    Script(Bytes),
    /// Any other command. A transaction's scripts and `WATCH` registrations are encoded separately.
    Command {
        encoded: Bytes,
        /// The transaction's scripts, each with its position.
        scripts: Vec<(usize, Bytes)>,
        registrations: Vec<u128>,
    },
}

/// The result of a forwarded job.
#[derive(Serialize, Deserialize)]
pub enum JobResult<R> {
    Executed {
        replies: R,
        /// The node that serves the pages of large replies.
        node: NodeId,
        /// The outputs of the scripts in the commands that were executed.
        outputs: Vec<Bytes>,
        is_slow: bool,
    },
    /// Nothing has run, because the leader lacks the code of a script in the first command.
    NeedsCode,
}

/// Encodes a call's payload or result. Returns empty bytes if encoding fails.
pub fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_allocvec(value).unwrap_or_default().into()
}

impl CallPayload {
    /// Makes one attempt to run the call on the remote leader of a range.
    pub async fn call<S: Storage, R: Runtime, T: DeserializeOwned>(
        self,
        log: &ReplicatedLog<S, R>,
        range: RangeId,
        options: CallOptions,
    ) -> Result<T, Outcome> {
        let payload = encode(&self);
        drop(self);
        match log.call(range, payload, options).await {
            Outcome::CallResult(result) => postcard::from_bytes(&result).or(Err(Outcome::Unknown)),
            outcome => Err(outcome),
        }
    }
}

impl ExportedJob {
    pub fn new(
        commands: &[Command],
        consistency: Consistency,
        is_slow: bool,
        with_code: bool,
    ) -> Result<Self, Reply> {
        let Consistency { w, r, weak, .. } = consistency;
        Ok(Self {
            commands: export(commands, with_code)?,
            consistency: (w, r, weak, consistency.accepts_streaming),
            author: Author::number(consistency.author),
            is_slow,
        })
    }

    pub fn consistency(&self) -> Consistency {
        let (w, r, weak, accepts_streaming) = self.consistency;
        Consistency {
            w,
            r,
            weak,
            accepts_streaming,
            author: Author::new(self.author),
        }
    }
}

impl ExportedCommand {
    fn new(command: &Command, with_code: bool) -> Self {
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
            } => {
                let script_bytes: usize = scripts.iter().map(|(_, script)| script.len()).sum();
                encoded.len() + script_bytes
            }
        }
    }

    /// Decodes the command. The error is the command's reply, or `None` if the code of a script is missing.
    pub async fn import(self, service: &dyn Service) -> Result<Command, Option<Reply>> {
        let import = async |exported| match service.import_script(exported).await {
            ImportResult::Script(script) => Ok(Command::script(script)),
            ImportResult::NeedsCode => Err(None),
            ImportResult::Rejected(reply) => Err(Some(reply)),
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
            let preceding = position.saturating_sub(commands.len());
            commands.extend(others.by_ref().take(preceding));
            commands.push(import(exported).await?);
        }
        commands.extend(others);
        let registration = |id| Arc::new(id) as Arc<dyn WatchRegistration>;
        let transaction = Transaction::new(transaction.watched().into(), commands)
            .with_registrations(registrations.into_iter().map(registration).collect());
        Ok(Command::Exec(transaction.into()))
    }
}

/// Exports the first command, and as many of the following ones as fit in a call.
fn export(commands: &[Command], with_code: bool) -> Result<Vec<ExportedCommand>, Reply> {
    let (mut prefix, mut bytes) = (Vec::new(), 0);
    for command in commands.iter().take(MAX_JOB_COMMANDS) {
        let exported = ExportedCommand::new(command, with_code && prefix.is_empty());
        bytes += exported.bytes();
        match prefix.is_empty() {
            true if bytes > MAX_ATOMIC_BYTES => return Err(ATOMIC_WRITE_TOO_LARGE),
            false if bytes > MAX_JOB_BYTES => break,
            _ => prefix.push(exported),
        }
    }
    Ok(prefix)
}
