//! The state of one client, and of its operation in progress.

use std::sync::Arc;

use super::connection::Connection;
use super::{Answer, ClientEvent};
use crate::checkers::OpId;
use crate::checkers::overtaking::Doubt;
use crate::cluster::Cluster;
use crate::simulation::{Event, Simulation};
use crate::workload::Intent;
use trilith_store::random::Random;

/// For how long a client prefers other machines after a timeout.
const AVOID_US: u64 = 3_000_000;

pub(super) struct Client {
    pub(super) number: usize,
    pub(super) random: Random,
    /// Changes when an operation starts or ends, so that events of earlier operations are ignored.
    pub(super) serial: u64,
    pub(super) operation: Option<Operation>,
    /// The write that follows one with an unknown outcome.
    pub(super) sequel: Option<Intent>,
    /// The machine that has last failed it, and when.
    pub(super) avoided: Option<(usize, u64)>,
}

/// An operation in progress. It may take several requests.
pub(super) struct Operation {
    pub(super) intent: Intent,
    /// Its entry in the history. Weak reads have none.
    pub(super) op: Option<OpId>,
    /// The request whose answer has not arrived yet, and the machine of the last attempt.
    pub(super) request: Option<u64>,
    pub(super) machine: usize,
    pub(super) connection: Arc<Connection>,
    /// When the last request was sent, and for how long its node has been suspended since, not counting a present pause.
    pub(super) sent_us: u64,
    pub(super) suspended_us: u64,
    /// The machine to try next.
    pub(super) redirect: Option<usize>,
    pub(super) last_answer: Option<Answer>,
}

impl Operation {
    /// Why its outcome is unknown.
    pub(super) fn doubt(&self) -> Doubt {
        match (self.request, &self.last_answer) {
            (None, Some(Answer::Reply(_))) => Doubt::Answered,
            _ => Doubt::Unanswered {
                sent_at: self.sent_us,
                suspended_us: self.suspended_us,
            },
        }
    }
}

impl Client {
    pub(super) fn choose_machine(&mut self, cluster: &Cluster<Simulation>) -> usize {
        let count = cluster.machines.len();
        match self.avoided {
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
        cluster.schedule_after(delay_us, Event::Client(self.number, self.serial, event));
    }
}
