//! Leader leases: strong reads without a confirmation round, in clusters that choose them (rule 21).
//!
//! A follower that receives an append promises to help elect no other leader for one election timeout. Its response echoes
//! a heartbeat round, which began before the promise did. So once a quorum has echoed a round, no other leader can exist
//! until an election timeout after that round's start, provided that the clocks run at about the same rate.

use std::collections::VecDeque;

use super::leadership::Leadership;
use super::{Mutation, Options, Replica};
use crate::ring::ids::META;
use crate::ring::meta::ReadMode;

/// A lease is shorter than the promises behind it by this percentage, which allows for clock drift and rounding.
const SAFETY_MARGIN_PERCENT: u64 = 10;

/// A follower's promise to grant no vote. It outlasts changes of term, because the leader that relies on it may not know of
/// them.
#[derive(Debug, Default)]
pub(super) struct VotePromise {
    until_ms: u64,
}

/// The leader's record of the heartbeat rounds that are recent enough to support a lease.
#[derive(Debug)]
pub(super) struct Lease {
    duration_ms: u64,
    /// The first round of each millisecond, with its start time, oldest first.
    rounds: VecDeque<(u64, u64)>,
}

impl VotePromise {
    pub(super) fn renew(&mut self, now_ms: u64, options: &Options) {
        self.until_ms = now_ms + options.election_timeout_ms;
    }

    /// Ends the promise early. Only a handover justifies this, because its leader has given up the lease.
    pub(super) fn release(&mut self) {
        self.until_ms = 0;
    }

    pub(super) fn is_binding(&self, now_ms: u64) -> bool {
        now_ms < self.until_ms
    }
}

impl Lease {
    pub(super) fn new(options: &Options) -> Self {
        let percent = match options.has_mutation(Mutation::LengthenLease) {
            true => 500,
            false => 100 - SAFETY_MARGIN_PERCENT,
        };
        Self {
            duration_ms: options.election_timeout_ms * percent / 100,
            rounds: VecDeque::new(),
        }
    }

    pub(super) fn record_round(&mut self, round: u64, now_ms: u64) {
        self.rounds.drain(..self.expired_count(now_ms));
        if self.rounds.back().is_none_or(|&(_, ms)| ms < now_ms) {
            self.rounds.push_back((round, now_ms));
        }
    }

    /// Gives up the lease for the rest of the term. A handover request overrides the followers' promises, and may arrive
    /// long after the handover was cancelled.
    pub(super) fn surrender(&mut self) {
        self.duration_ms = 0;
    }

    fn expired_count(&self, now_ms: u64) -> usize {
        (self.rounds).partition_point(|&(_, start_ms)| start_ms + self.duration_ms <= now_ms)
    }

    /// The oldest round whose confirmation still rules out another leader.
    fn oldest_valid_round(&self, now_ms: u64) -> Option<u64> {
        let (round, _) = self.rounds.get(self.expired_count(now_ms))?;
        Some(*round)
    }
}

impl Replica {
    /// Sets the cluster's choice of how leaders confirm strong reads.
    pub fn set_read_mode(&mut self, mode: ReadMode) {
        self.reads.mode = mode;
    }

    /// Whether this leader may serve strong reads without a confirmation round.
    pub(super) fn holds_lease(&self, leadership: &Leadership) -> bool {
        let configuration = self.log.configuration();
        // The voters that remain after this leader's removal may include a sole member, which campaigns without delay.
        let is_allowed = self.reads.mode == ReadMode::Lease
            && self.id != META
            && !configuration.is_joint()
            && configuration.is_voter(self.me.node);
        let is_confirmed = |round| round <= self.confirmed_round(leadership, 0, None);
        let lease = &leadership.read_rounds.lease;
        is_allowed && (lease.oldest_valid_round(self.now.monotonic_ms)).is_some_and(is_confirmed)
    }
}
