//! Setters of the commit index and the vote, with the assertions that release builds keep.
//!
//! A failure aborts the server, which is better than a replica that continues with wrong data. Each assertion therefore
//! depends only on a condition that its callers test locally, never on the good behaviour of a peer.

use super::{Mutation, Replica};
use crate::ring::ids::{Index, NodeId, Term};

impl Replica {
    /// Sets the commit index. It decreases only in [`revoke_commit`](Self::revoke_commit), and when a snapshot replaces
    /// the whole log.
    pub(super) fn raise_commit(&mut self, upto: Index) {
        assert!(upto >= self.commit, "commit index decreased");
        self.commit = upto;
    }

    /// Marks the entries from `from` on as uncommitted, because the leader has different ones.
    ///
    /// A leader can lack committed entries if the quorums allow lost writes (W + E <= N), after an election by replicas
    /// that had lost entries, and after `recover`. A follower cannot distinguish these cases from a bug. It can discard such
    /// entries only until it starts to apply them, and after that must mark itself void, that is, diverged (rule 10).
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
