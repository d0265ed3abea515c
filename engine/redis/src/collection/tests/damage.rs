//! Damaged records and nodes give errors or wrong answers, never a panic or an endless loop.

use super::*;

fn damage(bytes: &mut Bytes, random: &mut Random) {
    let mut damaged = bytes.to_vec();
    let at = random.index(damaged.len());
    match random.below(4) {
        0 => damaged.truncate(at),
        1 => drop(damaged.splice(at..at, vec![0xff; random.index(10)])),
        2 => damaged[at] = random.below(8) as u8,
        _ => damaged[at] ^= 1 << random.below(8),
    }
    *bytes = damaged.into();
}

fn survives<C: Collection + Clone, T>(
    add: fn(&mut C, &dyn Nodes, u64) -> Result<T, Abort>,
    operate: fn(&mut C, &dyn Nodes, u64) -> Result<(), Abort>,
) {
    let mut random = Random::new(4);
    let mut errors = 0;
    for sound in [filled(TINY, 40, add), filled(Limits::default(), 12, add)] {
        for _ in 0..1000 {
            let mut key = sound.clone();
            let at = random.index(key.disk.nodes.len() * 3 / 2);
            let node = key.disk.nodes.values_mut().nth(at);
            damage(
                node.unwrap_or(&mut key.record.as_mut().unwrap().bytes),
                &mut random,
            );
            let outcome = key.open().and_then(|mut handle| {
                for _ in 0..6 {
                    add(&mut handle, &key.disk, random.below(60))?;
                    operate(&mut handle, &key.disk, random.below(40))?;
                }
                handle.save(&mut || Ok(1))
            });
            errors += usize::from(outcome.is_err());
        }
    }
    assert!(errors > 100, "{errors}");
}

#[test]
fn a_damaged_hash_does_not_panic() {
    survives(add_field, |hash, n, number| match number % 4 {
        0 => hash.scan(n, number, 10).map(drop),
        1 => hash
            .random(n, &mut Random::new(number), 2, Picks::Distinct)
            .map(drop),
        2 => hash.all(n).map(drop),
        _ => hash.remove(n, &element(number)).map(drop),
    });
}

#[test]
fn a_damaged_list_does_not_panic() {
    survives(add_last, |list, n, number| match number % 4 {
        0 => list.pop(n, End::Front, number / 4).map(drop),
        1 => list.set(n, number, b"new").map(drop),
        2 => list.trim(n, 2..number),
        _ => list.remove(n, &element(number), End::Back, 2).map(drop),
    });
}

#[test]
fn a_damaged_sorted_set_does_not_panic() {
    survives(add_scored, |set, n, number| match number % 4 {
        0 => set.pop(n, End::Back, number).map(drop),
        1 => set.rank(n, &element(number)).map(drop),
        2 => set.remove_range(n, number..number + 5).map(drop),
        _ => set.remove(n, &element(number)).map(drop),
    });
}
