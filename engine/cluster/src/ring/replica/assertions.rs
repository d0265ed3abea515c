//! Setters of the commit index and the vote, with the assertions that release builds keep.
//!
//! A failed assertion aborts the server, so that a replica never continues with wrong data. A faulty peer must not be able
//! to trigger an assertion, so each setter asserts only a condition that its callers have checked locally.

use super::{Mutation, Replica};
use crate::ring::ids::{Index, NodeId, Term};

impl Replica {
    /// Sets the commit index. It decreases only in [`revoke_commit`](Self::revoke_commit), and when a snapshot replaces
    /// the whole log.
    pub(super) fn raise_commit(&mut self, upto: Index) {
        assert!(upto >= self.commit, "commit index decreased");
        self.commit = upto;
    }

    /// Lowers the commit index to below `from`, where this replica's log conflicts with the leader's.
    ///
    /// Unlike in Raft, a leader can lack committed entries: if the quorums allow lost writes (W + E <= N), if its voters had
    /// lost entries, or after `trilith cluster recover`. A follower cannot distinguish these cases from a bug, so it accepts
    /// the conflict. The replica must not have started to apply the revoked entries. If it has, the caller must instead mark
    /// the replica as diverged, so that a snapshot replaces its state (rule 10).
    pub(super) fn revoke_commit(&mut self, from: Index) {
        if self.has_mutation(Mutation::KeepDiverged) {
            self.applying = self.applying.min(from - 1);
        }
        assert!(from > self.applying, "applied entry revoked");
        self.commit = self.commit.min(from - 1);
    }

    /// Sets the term and the vote. The caller must persist them.
    pub(super) fn set_vote(&mut self, term: Term, vote: Option<NodeId>) {
        let may_vote = term != self.state.term || self.state.vote.is_none();
        assert!(may_vote, "second vote in a term");
        (self.state.term, self.state.vote) = (term, vote);
    }
}
