//! Switches that break one rule each, to show that the tests notice.

/// A rule that is broken on purpose. Only tests and the simulator set one, and only with the feature `mutations`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mutation {
    /// Rule 1: votes and reports are sent, and entries count, before they are durable.
    CountUnsynced,
    /// Rule 2: a leader is elected by a majority, whatever W is.
    ElectByMajority,
    /// Rule 3: entries of older terms are committed by counting.
    CommitOlderTerms,
    /// Rule 4: a leader applies and answers before anything is committed.
    ApplyUncommitted,
    /// Rule 5: a leader reads without being confirmed.
    ReadUnconfirmed,
    /// Rule 6: a leader that steps down reports pending writes as not written.
    CallItNotWritten,
    /// Rule 6: a node overlooks the receipts of its forwarded requests, and sends them again.
    IgnoreReceipts,
    /// Rule 7: a leader that is not confirmed keeps leading.
    NeverStepDown,
    /// Rule 8: voters change at once, without a joint phase.
    ChangeAtOnce,
    /// Rule 8: messages from and to other incarnations are accepted.
    IgnoreIncarnation,
    /// Rule 9: a replica that may have forgotten entries votes and counts.
    ForgetAmnesia,
    /// Rule 10: a replica that has diverged continues after the common part.
    KeepDiverged,
    /// Rule 11: an entry's time is the host's clock.
    TrustWallClock,
    /// Rule 11: the range's clock does not follow the steps of a majority.
    IgnoreClockSteps,
    /// Rule 11: the range's clock follows the steps of the leader's alone.
    FollowOwnClock,
    /// Rule 11: the clock steps back while expired keys are still there.
    StepBackUnswept,
    /// Rule 12: after a restart everything in the log counts as committed.
    RunAhead,
    /// Rule 13: a snapshot is installed over what is there.
    MergeSnapshot,
    /// Rule 14: scripts run before the entries in front of the fence are applied.
    FenceUndrained,
    /// Rule 16: a node whose disk has stalled keeps leading.
    IgnoreStall,
    /// Rule 16: a node that is cut off from a leader counts as ready.
    ReadyWhenCutOff,
    /// Rule 17: a leader appends writes whose deadline has passed.
    AppendLate,
    /// Rule 17: the writes of a client that hung up during an outage are executed.
    IgnoreHangUp,
    /// Rule 18: witnesses admit copied and rolled-back data directories.
    AdmitCopies,
    /// Rule 19: a new node counts as ready while its predecessor has the votes.
    ReadyBeforeVoting,
    /// Rule 19: a dead member is replaced while another one is missing.
    ReplaceRashly,
    /// Rule 20: a preferred leader gets its ranges back at once after every crash.
    SkipProbation,
    /// The driver does not wake blocked clients when their keys change.
    SkipWakeUp,
    /// The driver runs the commands of a transaction one by one.
    SplitTransactions,
    /// The driver drops a transaction's watches.
    IgnoreWatches,
}

impl Mutation {
    /// Every switch.
    pub const ALL: [Self; 30] = [
        Self::CountUnsynced,
        Self::ElectByMajority,
        Self::CommitOlderTerms,
        Self::ApplyUncommitted,
        Self::ReadUnconfirmed,
        Self::CallItNotWritten,
        Self::IgnoreReceipts,
        Self::NeverStepDown,
        Self::ChangeAtOnce,
        Self::IgnoreIncarnation,
        Self::ForgetAmnesia,
        Self::KeepDiverged,
        Self::TrustWallClock,
        Self::IgnoreClockSteps,
        Self::FollowOwnClock,
        Self::StepBackUnswept,
        Self::RunAhead,
        Self::MergeSnapshot,
        Self::FenceUndrained,
        Self::IgnoreStall,
        Self::ReadyWhenCutOff,
        Self::AppendLate,
        Self::IgnoreHangUp,
        Self::AdmitCopies,
        Self::ReadyBeforeVoting,
        Self::ReplaceRashly,
        Self::SkipProbation,
        Self::SkipWakeUp,
        Self::SplitTransactions,
        Self::IgnoreWatches,
    ];

    /// The rule of ranges that it breaks; 0 if it is about the driver.
    pub fn rule(self) -> u8 {
        match self {
            Self::SkipWakeUp | Self::SplitTransactions | Self::IgnoreWatches => 0,
            Self::CountUnsynced => 1,
            Self::ElectByMajority => 2,
            Self::CommitOlderTerms => 3,
            Self::ApplyUncommitted => 4,
            Self::ReadUnconfirmed => 5,
            Self::CallItNotWritten | Self::IgnoreReceipts => 6,
            Self::NeverStepDown => 7,
            Self::ChangeAtOnce | Self::IgnoreIncarnation => 8,
            Self::ForgetAmnesia => 9,
            Self::KeepDiverged => 10,
            Self::TrustWallClock
            | Self::IgnoreClockSteps
            | Self::FollowOwnClock
            | Self::StepBackUnswept => 11,
            Self::RunAhead => 12,
            Self::MergeSnapshot => 13,
            Self::FenceUndrained => 14,
            Self::IgnoreStall | Self::ReadyWhenCutOff => 16,
            Self::AppendLate | Self::IgnoreHangUp => 17,
            Self::AdmitCopies => 18,
            Self::ReadyBeforeVoting | Self::ReplaceRashly => 19,
            Self::SkipProbation => 20,
        }
    }
}
