//! Describes the consistency and fault tolerance of a choice of N, W and R, with the wording of docs/guarantees.md. The
//! fault tolerance is derived from [`Quorum::tolerance`].

use trilith_cluster::ring::Quorum;

use crate::tools::output::count;

pub fn consistency(quorum: Quorum) -> &'static str {
    match (quorum.reads_are_strong(), quorum.writes_survive_failover()) {
        (true, _) => "linearizable: reads see every acknowledged write",
        (false, true) => "reads may be stale; acknowledged writes survive a failover",
        (false, false) => "reads may be stale",
    }
}

/// Describes how many node failures and lost disks `quorum` tolerates.
pub fn fault_tolerance(quorum: Quorum) -> String {
    let tolerated = quorum.tolerance();
    let followers = |down: u8| match down {
        0 => "need every follower".to_owned(),
        down => format!("tolerate {} down", count(down.into(), "follower")),
    };
    let (writes, reads) = (followers(tolerated.writes), followers(tolerated.reads));
    let availability = match tolerated.writes == tolerated.reads {
        true => format!("writes and reads {writes}"),
        false => format!("writes {writes}, reads {reads}"),
    };
    let failover = match tolerated.elections {
        0 => "failover needs every node, so a range is unavailable while its leader is down"
            .to_owned(),
        down => format!("failover tolerates {} down", count(down.into(), "node")),
    };
    let durability = match tolerated.disks {
        0 if quorum.writes_survive_failover() => {
            "losing 1 disk can lose acknowledged writes".to_owned()
        }
        0 => "a failover can lose acknowledged writes even if no disk is lost".to_owned(),
        disks => format!(
            "acknowledged writes survive the loss of {}",
            count(disks.into(), "disk")
        ),
    };
    if quorum.replica_count() == 1 {
        return format!("a range is unavailable while its node is down; {durability}");
    }
    format!("{availability}; {failover}; {durability}")
}

/// Whether losing one machine can lose acknowledged writes with the `requested` quorum, but not with the `current` one.
pub fn weakens_durability(current: Option<Quorum>, requested: Quorum) -> bool {
    let is_safe = |quorum: Quorum| quorum.tolerance().disks > 0;
    !is_safe(requested) && current.is_none_or(is_safe)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUARANTEES_DOC: &str = include_str!("../../../../docs/guarantees.md");
    const RING_DOC: &str = include_str!("../../../../docs/internals/ring.md");

    #[test]
    fn the_manual_matches_the_descriptions_of_each_quorum() {
        for (n, w, r) in [(3, 2, 2), (3, 3, 1), (3, 1, 3), (3, 1, 1)] {
            let quorum = Quorum::new(n, w, r).unwrap();
            let start = format!("| {n}, {w}, {r} |");
            let row = GUARANTEES_DOC.lines().find(|line| line.starts_with(&start));
            let cells: Vec<&str> = row.unwrap().split('|').map(str::trim).collect();
            let tolerance = fault_tolerance(quorum);
            assert_eq!(cells[3..5], [consistency(quorum), &tolerance]);
            let (e, c, k) = (
                quorum.election_quorum(),
                quorum.commit_quorum(),
                quorum.confirm_quorum(),
            );
            let row = format!("{start} {e} | {c} | {k} |");
            assert!(RING_DOC.contains(&row), "{row}");
        }
    }

    #[test]
    fn only_a_change_from_safe_to_unsafe_weakens_durability() {
        let quorum = |w, r| Quorum::new(3, w, r).unwrap();
        assert!(weakens_durability(Some(quorum(2, 2)), quorum(1, 3)));
        assert!(!weakens_durability(Some(quorum(1, 1)), quorum(1, 3)));
        assert!(!weakens_durability(Some(quorum(2, 2)), quorum(3, 1)));
    }
}
