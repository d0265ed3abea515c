//! Entry points for fuzzing the parsers of a store's directory.

/// Returns whether `text` parses as a LOCK.node file that identifies a process.
pub fn pid_file(text: &str) -> bool {
    super::pid_file::PidFile::parse(text).is_some()
}
