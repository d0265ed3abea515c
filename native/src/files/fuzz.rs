//! What the fuzz target needs of a store's directory.

/// Whether a text is a LOCK.node that names a process.
pub fn lock_note(text: &str) -> bool {
    super::note::Note::read(text).is_some()
}
