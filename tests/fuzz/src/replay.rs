//! Replaying corpora: the files of `corpus/TARGET`, in order of name.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use trilith::random::Random;

/// What came of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Files in the corpus.
    pub files: usize,
    /// Files that the real encoders wrote.
    pub seeds: usize,
    /// Those of them that the target understood.
    pub understood: usize,
}

fn files(name: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("corpus")
        .join(name);
    let entries = std::fs::read_dir(&folder).expect("every target has a corpus");
    let mut files: Vec<_> = entries
        .map(|entry| entry.expect("it can be listed").path())
        .collect();
    files.sort();
    files
}

/// Runs `target` over every file of its corpus. A file that panics is the last that is printed. The target must
/// understand every `valid-*` file, which may be the only one to reach its decoder.
pub fn replay(name: &str, target: impl Fn(&[u8]) -> bool) -> Replayed {
    let files = files(name);
    let mut replayed = Replayed {
        files: files.len(),
        ..Replayed::default()
    };
    let mut rejected = Vec::new();
    for file in &files {
        println!("{}", file.display());
        let understood = target(&std::fs::read(file).expect("it can be read"));
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("valid-") && !understood {
            rejected.push(name);
        } else if name.starts_with("seed-") {
            replayed.seeds += 1;
            replayed.understood += usize::from(understood);
        }
    }
    assert!(rejected.is_empty(), "not understood: {rejected:?}");
    replayed
}

/// Runs `target` over one mutation of its corpus for each seed, and prints each input first. Returns the seeds at which
/// it has panicked, so that one run shows all faults.
#[must_use]
pub fn mutate(name: &str, target: impl Fn(&[u8]) -> bool, seeds: Range<u64>) -> Vec<u64> {
    let read = |file| std::fs::read(file).expect("it can be read");
    let inputs: Vec<_> = files(name).into_iter().map(read).collect();
    let panics = |&seed: &u64| {
        let mut random = Random::new(seed);
        let mut input = inputs[random.index(inputs.len())].clone();
        for _ in 0..=random.below(3) {
            let other = &inputs[random.index(inputs.len())];
            change(&mut input, other, &mut random);
        }
        println!("{seed}: {}", input.escape_ascii());
        catch_unwind(AssertUnwindSafe(|| target(&input))).is_err()
    };
    seeds.filter(panics).collect()
}

fn change(input: &mut Vec<u8>, other: &[u8], random: &mut Random) {
    let at = random.index(input.len() + 1);
    let end = input.len().min(at + 1);
    let (end, bytes) = match random.below(8) {
        0 => (input.len(), Vec::new()),
        1 => (input.len().min(at + random.index(8)), Vec::new()),
        // The largest numbers, as varints and in fixed widths.
        2 => (at, vec![0xff; random.index(10)]),
        3 => (input.len().min(at + 8), vec![0xff; 8]),
        4 => {
            let piece = other.iter().skip(random.index(other.len() + 1));
            (at, piece.take(random.index(24)).copied().collect())
        }
        5 => (end, vec![random.below(8) as u8]),
        _ => (
            end,
            vec![input.get(at).copied().unwrap_or(0) ^ (1_u8 << random.below(8))],
        ),
    };
    input.splice(at..end, bytes);
}
