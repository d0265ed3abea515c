//! Locates the repository's root, and lists its source files.

use std::path::{Path, PathBuf};

/// Names to skip: generated files, test inputs, and the store that `cargo run` creates. In a worktree, `.git` is a file.
const IGNORED_NAMES: [&str; 9] = [
    ".git",
    "target",
    "trilith-data",
    "node_modules",
    "dist",
    "pkg",
    "corpus",
    "artifacts",
    "fixtures",
];

/// The repository's root.
pub fn root() -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = tests.parent().expect("the crate is in the repository");
    root.to_path_buf()
}

/// One text file of the repository.
#[derive(Clone, Debug)]
pub struct SourceFile {
    /// The path from the repository's root, with `/` on every system.
    pub path: String,
    /// The file's contents.
    pub text: String,
}

/// Every text file of the repository, in order of path.
pub fn files() -> Vec<SourceFile> {
    let root = root();
    let mut found = Vec::new();
    let mut pending = vec![root.clone()];
    while let Some(directory) = pending.pop() {
        let entries = std::fs::read_dir(&directory).expect("the repository can be read");
        for entry in entries {
            let path = entry.expect("the repository can be read").path();
            if IGNORED_NAMES.iter().any(|name| path.ends_with(name)) {
                continue;
            }
            if path.is_dir() && !path.is_symlink() {
                pending.push(path);
            } else if let Ok(text) = std::fs::read_to_string(&path) {
                let path = path.strip_prefix(&root).expect("it is under the root");
                let path = path.to_string_lossy().replace('\\', "/");
                found.push(SourceFile { path, text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}
