//! Entry points for fuzzing the parsers of a store's directory.

/// Returns whether `text` parses as a LOCK.node file that identifies a process.
pub fn lock_note(text: &str) -> bool {
    super::lock_note::LockNote::parse(text).is_some()
}
