//! The state of one client, and of its operation in progress.

use std::sync::Arc;

use super::connection::Connection;
use super::{AttemptResult, ClientEvent};
use crate::checkers::OpId;
use crate::checkers::overtaking::UnknownCause;
use crate::cluster::Cluster;
use crate::simulation::{Event, Simulation};
use crate::workload::PlannedRequest;
use trilith_store::random::Random;

/// The time for which a client avoids a machine after a failed operation.
const AVOID_US: u64 = 3_000_000;

pub(super) struct Client {
    pub(super) number: usize,
    pub(super) random: Random,
    /// Changes when an operation starts or ends, so that events of earlier operations are ignored.
    pub(super) generation: u64,
    pub(super) operation: Option<Operation>,
    /// The write to send next, after a write with an unknown outcome.
    pub(super) follow_up: Option<PlannedRequest>,
    /// The machine on which an operation last failed, and the time of that failure.
    pub(super) last_failure: Option<(usize, u64)>,
}

/// An operation in progress. It may take several requests.
pub(super) struct Operation {
    pub(super) planned: PlannedRequest,
    /// The operation's ID in the history. Weak reads are not recorded.
    pub(super) op: Option<OpId>,
    /// The ID of the request in flight, if any.
    pub(super) request: Option<u64>,
    /// The machine of the last attempt.
    pub(super) machine: usize,
    pub(super) connection: Arc<Connection>,
    /// The time at which the last request was sent.
    pub(super) sent_us: u64,
    /// The time for which the request's node has been suspended since then, excluding a pause in progress.
    pub(super) suspended_us: u64,
    /// The machine to try next.
    pub(super) redirect: Option<usize>,
    pub(super) last_result: Option<AttemptResult>,
}

impl Operation {
    pub(super) fn unknown_cause(&self) -> UnknownCause {
        match (self.request, &self.last_result) {
            (None, Some(AttemptResult::Reply(_))) => UnknownCause::RepliedUnknown,
            _ => UnknownCause::Disconnected {
                sent_at: self.sent_us,
                suspended_us: self.suspended_us,
            },
        }
    }
}

impl Client {
    pub(super) fn choose_machine(&mut self, cluster: &Cluster<Simulation>) -> usize {
        let count = cluster.machines.len();
        match self.last_failure {
            Some((index, since_us)) if count > 1 && cluster.now_us < since_us + AVOID_US => {
                (index + 1 + self.random.index(count - 1)) % count
            }
            _ => self.random.index(count),
        }
    }

    pub(super) fn schedule(
        &self,
        delay_us: u64,
        event: ClientEvent,
        cluster: &mut Cluster<Simulation>,
    ) {
        cluster.schedule_after(delay_us, Event::Client(self.number, self.generation, event));
    }
}
