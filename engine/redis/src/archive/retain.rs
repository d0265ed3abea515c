//! Retention of replaced AOF files, which point-in-time restores use.

use super::aof::File;
use trilith_store::sorted::{SortedSet, sort_short};

/// Returns the names of the history files to remove. A base and its incremental files are removed together, oldest first,
/// while they ended before `oldest_s` or the total size exceeds `max_bytes`.
pub(super) fn files_to_remove(
    history: &[File],
    oldest_s: u64,
    max_bytes: u64,
    bytes_of: impl Fn(&File) -> u64,
) -> SortedSet<String> {
    let mut files: Vec<&File> = history.iter().collect();
    // Files that were replaced together have the same `until`; sort their base first.
    sort_short(&mut files, |file| (file.until, !file.is_base(), file.seq));
    let mut bytes: u64 = files.iter().map(|file| bytes_of(file)).sum();
    let mut removed = SortedSet::new();
    for group in files.chunk_by(|_, next| !next.is_base()) {
        let until = group.iter().filter_map(|file| file.until).max();
        let is_old = until.is_none_or(|until| until < oldest_s);
        if !is_old && bytes <= max_bytes {
            break;
        }
        bytes -= group.iter().map(|file| bytes_of(file)).sum::<u64>();
        removed.extend(group.iter().map(|file| file.name.clone()));
    }
    removed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::aof::{Kind, names};

    fn base(seq: u64, until: u64) -> File {
        File {
            until: Some(until),
            ..File::new(names::base(seq), seq, Kind::History)
        }
    }

    fn incremental(seq: u64, until: u64) -> File {
        File {
            until: Some(until),
            ..File::new(names::incremental(seq), seq, Kind::History)
        }
    }

    fn retained(history: &[File], oldest_s: u64, max_bytes: u64) -> Vec<String> {
        let removed = files_to_remove(history, oldest_s, max_bytes, |_| 10);
        let kept = history.iter().filter(|file| !removed.contains(&file.name));
        kept.map(|file| file.name.clone()).collect()
    }

    #[test]
    fn expired_files_are_removed_with_their_base() {
        let history = [
            base(1, 100),
            incremental(1, 100),
            incremental(2, 100),
            base(2, 200),
            incremental(3, 200),
        ];
        assert_eq!(retained(&history, 100, 1000).len(), 5);
        let newer = [names::base(2), names::incremental(3)];
        assert_eq!(retained(&history, 101, 1000), newer);
        assert!(retained(&history, 201, 1000).is_empty());
    }

    #[test]
    fn files_over_the_size_limit_are_removed_oldest_first() {
        let history = [
            incremental(3, 200),
            base(2, 200),
            base(1, 100),
            incremental(1, 100),
            incremental(2, 100),
        ];
        assert_eq!(retained(&history, 0, 50).len(), 5);
        let newer = [names::incremental(3), names::base(2)];
        assert_eq!(retained(&history, 0, 49), newer);
        assert!(retained(&history, 0, 19).is_empty());
    }
}
