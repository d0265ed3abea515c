//! Replays the files of `corpus/TARGET` in name order.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use trilith_store::random::Random;

/// File counts from the replay of one corpus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayStats {
    /// Files in the corpus.
    pub files: usize,
    /// Seed files, which the real encoders wrote.
    pub seeds: usize,
    /// Seed files that the target accepted as valid.
    pub valid_seeds: usize,
}

fn corpus_files(name: &str) -> Vec<PathBuf> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    let entries = std::fs::read_dir(corpus.join(name)).expect("every target has a corpus");
    let paths = entries.map(|entry| entry.expect("the corpus can be listed").path());
    let mut files: Vec<_> = paths.collect();
    files.sort();
    files
}

/// Runs `target` on every file of its corpus. Prints each path first, so the last one identifies a panic. The target must
/// accept every `valid-*` file, which may be the only input that reaches its decoder.
pub fn replay(name: &str, target: impl Fn(&[u8]) -> bool) -> ReplayStats {
    let files = corpus_files(name);
    let mut stats = ReplayStats {
        files: files.len(),
        ..ReplayStats::default()
    };
    let mut rejected = Vec::new();
    for file in &files {
        println!("{}", file.display());
        let is_valid = target(&std::fs::read(file).expect("the file is readable"));
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("valid-") && !is_valid {
            rejected.push(name);
        } else if name.starts_with("seed-") {
            stats.seeds += 1;
            stats.valid_seeds += usize::from(is_valid);
        }
    }
    assert!(rejected.is_empty(), "rejected: {rejected:?}");
    stats
}

/// Runs `target` on one mutated corpus file per random seed, and prints each input first. Returns all seeds that caused a
/// panic, so that one run shows every failure.
#[must_use]
pub fn mutate(name: &str, target: impl Fn(&[u8]) -> bool, seeds: Range<u64>) -> Vec<u64> {
    let read = |file| std::fs::read(file).expect("the file is readable");
    let inputs: Vec<_> = corpus_files(name).into_iter().map(read).collect();
    let panics = |&seed: &u64| {
        let mut random = Random::new(seed);
        let mut input = inputs[random.index(inputs.len())].clone();
        for _ in 0..=random.below(3) {
            let other = &inputs[random.index(inputs.len())];
            mutate_once(&mut input, other, &mut random);
        }
        println!("{seed}: {}", input.escape_ascii());
        catch_unwind(AssertUnwindSafe(|| target(&input))).is_err()
    };
    seeds.filter(panics).collect()
}

fn mutate_once(input: &mut Vec<u8>, other: &[u8], random: &mut Random) {
    let at = random.index(input.len() + 1);
    let end = input.len().min(at + 1);
    let byte = input.get(at).copied().unwrap_or(0);
    let (end, bytes) = match random.below(8) {
        0 => (input.len(), Vec::new()),
        1 => (input.len().min(at + random.index(8)), Vec::new()),
        // Runs of 0xff decode as very large integers, both as varints and at fixed widths.
        2 => (at, vec![0xff; random.index(10)]),
        3 => (input.len().min(at + 8), vec![0xff; 8]),
        4 => {
            let piece = other.iter().skip(random.index(other.len() + 1));
            (at, piece.take(random.index(24)).copied().collect())
        }
        5 => (end, vec![random.below(8) as u8]),
        _ => (end, vec![byte ^ (1_u8 << random.below(8))]),
    };
    input.splice(at..end, bytes);
}
