//! What a choice of N, W and R promises and costs, in the words of docs/guarantees.md: all of it follows from
//! [`Quorum::tolerates`].

use trilith::ring::Quorum;

use super::show::count;

/// What clients are promised.
pub fn promise(quorum: Quorum) -> &'static str {
    match (quorum.reads_are_strong(), quorum.writes_survive()) {
        (true, _) => "linearizable: reads see every acknowledged write",
        (false, true) => "reads may be stale; acknowledged writes survive a failover",
        (false, false) => "reads may be stale",
    }
}

/// What it costs: how many nodes may be away, and what a lost disk takes.
pub fn price(quorum: Quorum) -> String {
    let may = quorum.tolerates();
    let followers = |away: u8| match away {
        0 => "need every follower".to_owned(),
        away => format!("tolerate {} down", count(away.into(), "follower")),
    };
    let served = match may.writes == may.reads {
        true => format!("writes and reads {}", followers(may.writes)),
        false => format!(
            "writes {}, reads {}",
            followers(may.writes),
            followers(may.reads)
        ),
    };
    let elected = match may.elections {
        0 => "failover needs every node, so a range is unavailable while its leader is down"
            .to_owned(),
        away => format!("failover tolerates {} down", count(away.into(), "node")),
    };
    let lost = match may.disks {
        0 if quorum.writes_survive() => "losing 1 disk can lose acknowledged writes".to_owned(),
        0 => "a failover can lose acknowledged writes even if no disk is lost".to_owned(),
        disks => format!(
            "acknowledged writes survive the loss of {}",
            count(disks.into(), "disk")
        ),
    };
    if quorum.replicas() == 1 {
        return format!("a range is unavailable while its node is down; {lost}");
    }
    format!("{served}; {elected}; {lost}")
}

/// Whether `wanted` may lose acknowledged writes with one machine, where `now` may not.
pub fn loses_more(now: Option<Quorum>, wanted: Quorum) -> bool {
    let is_safe = |quorum: Quorum| quorum.tolerates().disks > 0;
    !is_safe(wanted) && now.is_none_or(is_safe)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUARANTEES: &str = include_str!("../../../docs/guarantees.md");
    const RING: &str = include_str!("../../../docs/internals/ring.md");

    #[test]
    fn the_manual_says_of_each_choice_what_the_program_says() {
        for (n, w, r) in [(3, 2, 2), (3, 3, 1), (3, 1, 3), (3, 1, 1)] {
            let quorum = Quorum::new(n, w, r).unwrap();
            let start = format!("| {n}, {w}, {r} |");
            let row = GUARANTEES.lines().find(|line| line.starts_with(&start));
            let cells: Vec<&str> = row.unwrap().split('|').map(str::trim).collect();
            assert_eq!(cells[3..5], [promise(quorum), price(quorum).as_str()]);
            let (e, c, k) = (quorum.elect(), quorum.commit(), quorum.confirm());
            let row = format!("{start} {e} | {c} | {k} |");
            assert!(RING.contains(&row), "{row}");
        }
    }

    #[test]
    fn only_a_step_towards_loss_is_one() {
        let quorum = |w, r| Quorum::new(3, w, r).unwrap();
        assert!(loses_more(Some(quorum(2, 2)), quorum(1, 3)));
        assert!(!loses_more(Some(quorum(1, 1)), quorum(1, 3)));
        assert!(!loses_more(Some(quorum(2, 2)), quorum(3, 1)));
    }
}
