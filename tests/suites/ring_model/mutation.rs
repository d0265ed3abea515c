//! Deliberate violations of single rules. If the model misses one, it does not check that rule.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Rule 1: a vote is sent before it is synced.
    VoteBeforeSync,
    /// Rule 1: a follower acknowledges an append before it is stored.
    AckBeforeStoring,
    /// Rule 2: a majority elects a leader although the election quorum is larger.
    ElectByMajority,
    /// Rule 2: a write is acknowledged once a commit quorum has it, although W is larger.
    AckAtCommitQuorum,
    /// Rule 3: entries of older terms are committed by counting.
    CountOlderTerms,
    /// Rule 3: a leader reads before it has committed an entry of its own term.
    ReadBeforeOwnTerm,
    /// Rule 4: entries are applied when they are stored.
    ApplyBeforeCommit,
    /// Rule 5: a leader serves a read without confirming its leadership.
    ReadUnconfirmed,
    /// Rule 5: confirmations from before the read's arrival count.
    OldConfirmation,
    /// Rule 8: the new configuration replaces the old one without a joint configuration.
    SkipJointConfig,
    /// Rule 8: only the new side of a joint configuration counts.
    NewConfigOnly,
    /// Rule 8: a configuration is in effect when it is committed, not when it is appended.
    ConfigOnCommit,
    /// Rule 9: the vote of a replica that may have lost entries counts like any other.
    CountLossyVotes,
    /// Rule 9: a probe response with an old nonce clears the data-loss flag.
    AnyNonce,
    /// Rule 9: the data-loss flag is cleared once the log is long enough, regardless of its contents.
    ClearLossFlagByLength,
}
