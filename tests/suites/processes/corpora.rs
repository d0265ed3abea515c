//! Replays the fuzz corpora: every input that a fuzzer has retained, and every kind of real file.

use std::ops::Range;

use trilith_fuzz::{mutate, replay};

/// The seeds of the mutations for each target. `TRILITH_MUTATIONS=FROM..TO` overrides them.
fn seeds() -> Range<u64> {
    std::env::var("TRILITH_MUTATIONS").map_or(0..200, |text| {
        let (from, to) = text.split_once("..").expect("expected FROM..TO");
        from.parse().expect("it is FROM..TO")..to.parse().expect("it is FROM..TO")
    })
}

macro_rules! corpus {
    ($files_min:literal: $($target:ident),*) => {$(
        #[test]
        fn $target() {
            let replayed = replay(stringify!($target), trilith_fuzz::$target);
            assert!(replayed.files >= $files_min, "{replayed:?}");
            // Some seeds are deliberately invalid. If many are rejected, the format has changed.
            assert!(replayed.valid_seeds * 10 >= replayed.seeds * 8, "{replayed:?}");
            let panicked = mutate(stringify!($target), trilith_fuzz::$target, seeds());
            assert!(panicked.is_empty(), "mutations {panicked:?}");
        }
    )*};
}

corpus!(100: aof, bus, command_decode, hot_keys, log_replay, manifest, rdb, resp, sstable, values);
corpus!(5: backup);
corpus!(10: cluster, dump, follow, lua, payload, records, settings);
