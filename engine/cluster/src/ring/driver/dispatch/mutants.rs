//! Breaks transactions deliberately, to verify that the simulator's checkers detect it. Enabled only by a [`Mutation`].

use std::pin::Pin;

use super::Dispatcher;
use crate::ring::driver::response::into_replies;
use crate::ring::driver::{Consistency, Failure, Response};
use crate::ring::replica::Mutation;
use trilith_redis::command::{Command, Reply, Task, Transaction};
use trilith_store::{Runtime, Storage};

type BoxedResponses<'a> = Pin<Box<dyn Task<Vec<Response>> + 'a>>;

impl<S: Storage, R: Runtime> Dispatcher<S, R> {
    /// Applies the enabled mutations: drops the watches of transactions, or splits transactions. If it splits a
    /// transaction, it also runs all commands and returns their responses.
    pub(super) async fn apply_mutations(
        &self,
        commands: &mut Vec<Command>,
        consistency: Consistency,
    ) -> Option<Vec<Response>> {
        if self.env.has_mutation(Mutation::IgnoreWatches) {
            for command in commands.iter_mut() {
                if let Command::Exec(exec) = command {
                    *exec = Transaction::new(Vec::new(), exec.commands().to_vec()).into();
                }
            }
        }
        let splits = self.env.has_mutation(Mutation::SplitTransactions);
        if !splits || !commands.iter().any(is_plain_exec) {
            return None;
        }
        let mut responses = Vec::new();
        for command in std::mem::take(commands) {
            if !is_plain_exec(&command) {
                responses.extend(self.execute_one(command, consistency).await);
                continue;
            }
            let mut parts = Vec::new();
            for part in command.parts() {
                let responses = self.execute_one(part.clone(), consistency).await;
                parts.extend(into_replies(responses));
            }
            responses.push(match parts.iter().any(Reply::is_error) {
                true => Err(Failure::Unknown),
                false => Ok(Reply::Array(parts)),
            });
        }
        Some(responses)
    }

    fn execute_one(&self, command: Command, consistency: Consistency) -> BoxedResponses<'_> {
        Box::pin(self.execute(vec![command], consistency))
    }
}

fn is_plain_exec(command: &Command) -> bool {
    matches!(command, Command::Exec(_))
        && !command.has_watches()
        && command.first_script().is_none()
}
