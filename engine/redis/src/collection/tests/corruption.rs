//! Corrupt records and chunks cause errors or incorrect results, but never a panic or an infinite loop.

use super::*;

fn corrupt(bytes: &mut Bytes, random: &mut Random) {
    let mut corrupted = bytes.to_vec();
    let at = random.index(corrupted.len());
    match random.below(4) {
        0 => corrupted.truncate(at),
        1 => drop(corrupted.splice(at..at, vec![0xff; random.index(10)])),
        2 => corrupted[at] = random.below(8) as u8,
        _ => corrupted[at] ^= 1 << random.below(8),
    }
    *bytes = corrupted.into();
}

fn assert_survives_corruption<C: Collection + Clone, T>(
    add: fn(&mut C, &dyn Chunks, u64) -> Result<T, Abort>,
    operate: fn(&mut C, &dyn Chunks, u64) -> Result<(), Abort>,
) {
    let mut random = Random::new(4);
    let mut errors = 0;
    for intact in [
        build_collection(TINY, 40, add),
        build_collection(Limits::default(), 12, add),
    ] {
        for _ in 0..1000 {
            let mut key = intact.clone();
            let at = random.index(key.disk.chunks.len() * 3 / 2);
            let chunk = key.disk.chunks.values_mut().nth(at);
            let bytes = chunk.unwrap_or(&mut key.record.as_mut().unwrap().bytes);
            corrupt(bytes, &mut random);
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
fn a_corrupt_hash_does_not_panic() {
    assert_survives_corruption(add_field, |hash, disk, number| match number % 4 {
        0 => hash.scan(disk, number, 10).map(drop),
        1 => hash
            .random(disk, &mut Random::new(number), 2, Sampling::Distinct)
            .map(drop),
        2 => hash.all(disk).map(drop),
        _ => hash.remove(disk, &element(number)).map(drop),
    });
}

#[test]
fn a_corrupt_list_does_not_panic() {
    assert_survives_corruption(push_back, |list, disk, number| match number % 4 {
        0 => list.pop(disk, End::Front, number / 4).map(drop),
        1 => list.set(disk, number, b"new").map(drop),
        2 => list.trim(disk, 2..number),
        _ => list.remove(disk, &element(number), End::Back, 2).map(drop),
    });
}

#[test]
fn a_corrupt_sorted_set_does_not_panic() {
    assert_survives_corruption(add_scored, |set, disk, number| match number % 4 {
        0 => set.pop(disk, End::Back, number).map(drop),
        1 => set.rank(disk, &element(number)).map(drop),
        2 => set.remove_range(disk, number..number + 5).map(drop),
        _ => set.remove(disk, &element(number)).map(drop),
    });
}
