//! Mutations: switches that each break one protocol rule, to verify that the tests detect the bug.

/// A deliberate violation of a rule. Only tests and the simulator enable one, and only with the feature `mutations`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mutation {
    /// Rule 1: votes and reports are sent, and entries count, before they are durable.
    CountUnsynced,
    /// Rule 2: a leader is elected by a majority, regardless of W.
    ElectByMajority,
    /// Rule 3: entries of older terms are committed by counting.
    CommitOlderTerms,
    /// Rule 4: a leader applies and acknowledges writes before they are committed.
    ApplyUncommitted,
    /// Rule 5: a leader serves reads without confirming its leadership.
    ReadUnconfirmed,
    /// Rule 6: a leader that steps down reports its pending writes as rejected.
    RejectPendingWrites,
    /// Rule 6: a node retries its forwarded requests although their ids (receipts) appear in the log.
    IgnoreReceipts,
    /// Rule 7: a leader does not step down when it loses its quorum.
    NeverStepDown,
    /// Rule 8: voters change without joint consensus.
    ChangeAtOnce,
    /// Rule 8: messages from and to other incarnations are accepted.
    IgnoreIncarnation,
    /// Rule 9: a replica that may have lost entries still votes and counts towards quorums.
    IgnorePossibleLoss,
    /// Rule 10: a diverged replica keeps its state, and continues after the common prefix of the logs.
    KeepDiverged,
    /// Rule 11: entries are timestamped with the host's wall clock.
    TrustWallClock,
    /// Rule 11: the range's clock ignores a step of a majority of the wall clocks.
    IgnoreClockSteps,
    /// Rule 11: the range's clock follows the leader's wall clock only.
    FollowOwnClock,
    /// Rule 11: the clock steps back before expired keys have been removed.
    StepBackUnswept,
    /// Rule 12: after a restart everything in the log counts as committed.
    RunAhead,
    /// Rule 13: a snapshot is merged into the existing state.
    MergeSnapshot,
    /// Rule 14: scripts run as soon as write admission is paused, before the earlier entries are applied.
    RunBeforeDrain,
    /// Rule 16: a node whose disk has stalled keeps leading.
    IgnoreStall,
    /// Rule 16: a node that is cut off from a leader counts as ready.
    ReadyWhenCutOff,
    /// Rule 17: a leader appends writes whose deadline has passed.
    AppendLate,
    /// Rule 17: the writes of a client that disconnected during an outage are executed.
    IgnoreHangUp,
    /// Rule 18: members accept peers with copied and rolled-back data directories.
    AdmitCopies,
    /// Rule 19: a new node counts as ready while the member that it replaces is still a voter.
    ReadyBeforeVoting,
    /// Rule 19: a dead member is replaced while another one is missing.
    ReplaceRashly,
    /// Rule 20: a preferred leader regains its ranges immediately after every crash.
    SkipProbation,
    /// Rule 21: a leader's lease outlasts its followers' promises.
    LengthenLease,
    /// The driver does not wake blocked clients when their keys change.
    SkipWakeUp,
    /// The driver runs the commands of a transaction one by one.
    SplitTransactions,
    /// The driver drops a transaction's watches.
    IgnoreWatches,
}

impl Mutation {
    /// All mutations.
    pub const ALL: [Self; 31] = [
        Self::CountUnsynced,
        Self::ElectByMajority,
        Self::CommitOlderTerms,
        Self::ApplyUncommitted,
        Self::ReadUnconfirmed,
        Self::RejectPendingWrites,
        Self::IgnoreReceipts,
        Self::NeverStepDown,
        Self::ChangeAtOnce,
        Self::IgnoreIncarnation,
        Self::IgnorePossibleLoss,
        Self::KeepDiverged,
        Self::TrustWallClock,
        Self::IgnoreClockSteps,
        Self::FollowOwnClock,
        Self::StepBackUnswept,
        Self::RunAhead,
        Self::MergeSnapshot,
        Self::RunBeforeDrain,
        Self::IgnoreStall,
        Self::ReadyWhenCutOff,
        Self::AppendLate,
        Self::IgnoreHangUp,
        Self::AdmitCopies,
        Self::ReadyBeforeVoting,
        Self::ReplaceRashly,
        Self::SkipProbation,
        Self::LengthenLease,
        Self::SkipWakeUp,
        Self::SplitTransactions,
        Self::IgnoreWatches,
    ];

    /// The number of the replication rule that the mutation breaks; 0 for a mutation of the driver.
    pub fn rule(self) -> u8 {
        match self {
            Self::SkipWakeUp | Self::SplitTransactions | Self::IgnoreWatches => 0,
            Self::CountUnsynced => 1,
            Self::ElectByMajority => 2,
            Self::CommitOlderTerms => 3,
            Self::ApplyUncommitted => 4,
            Self::ReadUnconfirmed => 5,
            Self::RejectPendingWrites | Self::IgnoreReceipts => 6,
            Self::NeverStepDown => 7,
            Self::ChangeAtOnce | Self::IgnoreIncarnation => 8,
            Self::IgnorePossibleLoss => 9,
            Self::KeepDiverged => 10,
            Self::TrustWallClock
            | Self::IgnoreClockSteps
            | Self::FollowOwnClock
            | Self::StepBackUnswept => 11,
            Self::RunAhead => 12,
            Self::MergeSnapshot => 13,
            Self::RunBeforeDrain => 14,
            Self::IgnoreStall | Self::ReadyWhenCutOff => 16,
            Self::AppendLate | Self::IgnoreHangUp => 17,
            Self::AdmitCopies => 18,
            Self::ReadyBeforeVoting | Self::ReplaceRashly => 19,
            Self::SkipProbation => 20,
            Self::LengthenLease => 21,
        }
    }
}
