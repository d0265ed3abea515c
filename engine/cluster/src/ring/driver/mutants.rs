//! Breaks transactions on purpose, to show that the simulator's checkers notice. Only a [`Mutation`] leads here.

use std::sync::Arc;

use super::execute::UNKNOWN;
use super::inner::Inner;
use super::view::Consistency;
use crate::ring::replica::Mutation;
use trilith_redis::command::{Command, Reply, Transaction};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Whether batches have to go through [`execute_mutated`](Self::execute_mutated).
    pub(super) fn mutates_transactions(&self) -> bool {
        let ring = &self.options.ring;
        ring.breaks(Mutation::SplitTransactions) || ring.breaks(Mutation::IgnoreWatches)
    }

    /// Executes a batch with [`Mutation::SplitTransactions`] or [`Mutation::IgnoreWatches`].
    pub(super) async fn execute_mutated(
        self: &Arc<Self>,
        batch: Vec<Command>,
        how: Consistency,
    ) -> Vec<Reply> {
        let splits = self.options.ring.breaks(Mutation::SplitTransactions);
        let mut replies = Vec::new();
        for command in batch {
            let is_split = splits && !command.has_watches() && command.first_script().is_none();
            let (parts, is_split) = match command {
                Command::Exec(exec) if is_split => (exec.commands().to_vec(), true),
                Command::Exec(exec) if !splits => {
                    let unwatched = Transaction::new(Vec::new(), exec.commands().to_vec());
                    (vec![Command::Exec(unwatched.into())], false)
                }
                command => (vec![command], false),
            };
            let first = replies.len();
            for part in parts {
                replies.extend(self.execute(vec![part], how).await);
            }
            if is_split {
                let parts = replies.split_off(first);
                let has_failed = parts.iter().any(Reply::is_error);
                replies.push(if has_failed {
                    UNKNOWN
                } else {
                    Reply::Array(parts)
                });
            }
        }
        replies
    }
}
