//! What a choice of N, W and R promises and costs, in the words of docs/internals/ring.md: all of it follows from
//! [`Quorum::tolerates`].

use trilith::ring::Quorum;

use super::show::count;

/// What clients are promised.
pub fn promise(quorum: Quorum) -> &'static str {
    match (quorum.reads_are_strong(), quorum.writes_survive()) {
        (true, _) => "linearizable: reads see every acknowledged write",
        (false, true) => "acknowledged writes outlive their leader; reads may be stale",
        (false, false) => "speed; reads may be stale",
    }
}

/// What it costs: how many nodes may be away, and what a lost disk takes.
pub fn price(quorum: Quorum) -> String {
    let may = quorum.tolerates();
    let followers = |away: u8| match away {
        0 => "wait while any follower is away".to_owned(),
        away => format!("go on with {} away", count(away.into(), "follower")),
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
        0 => "no other leader is elected while any node is away, so that a range whose leader is away answers nothing until it is back".to_owned(),
        away => format!("another leader is elected with {} away", count(away.into(), "node")),
    };
    let lost = match may.disks {
        0 if quorum.writes_survive() => "a lost disk takes acknowledged writes with it".to_owned(),
        0 => "acknowledged writes may be lost with a leader, even if its disk is not".to_owned(),
        1 => "a lost disk takes no acknowledged write with it".to_owned(),
        disks => format!("{disks} lost disks take no acknowledged write with them"),
    };
    if quorum.replicas() == 1 {
        return format!("a range answers nothing while its node is away; {lost}");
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

    /// The page that states the same for people who choose.
    const PAGE: &str = include_str!("../../../docs/internals/ring.md");

    #[test]
    fn the_page_about_the_ring_says_of_each_choice_what_the_program_says() {
        for (n, w, r) in [(3, 2, 2), (3, 3, 1), (3, 1, 3), (3, 1, 1)] {
            let quorum = Quorum::new(n, w, r).unwrap();
            let row = format!("| {n} {w} {r} |");
            let row = PAGE.lines().find(|line| line.starts_with(&row));
            let cells: Vec<&str> = row.unwrap().split('|').map(str::trim).collect();
            let numbers = [quorum.elect(), quorum.commit(), quorum.confirm()];
            let numbers = numbers.map(|number| number.to_string()).join(" ");
            assert_eq!(cells[3..6], [&numbers, promise(quorum), &price(quorum)]);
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
