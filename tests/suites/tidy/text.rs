//! Rules for every text file: length, machine-specific paths, registry hosts, and whitespace.

use trilith_tests::source::SourceFile;

use super::{Violation, enforce, fake_file};

const MAX_LINES: usize = 600;

const GENERATED_FILES: [&str; 4] = [
    "Cargo.lock",
    "package-lock.json",
    "LICENSE-MIT",
    "LICENSE-APACHE",
];

fn is_generated(path: &str) -> bool {
    path.starts_with("native/console/") || GENERATED_FILES.iter().any(|name| path.ends_with(name))
}

fn long_files(files: &[SourceFile]) -> Vec<Violation> {
    let too_long = |file: &&SourceFile| {
        !is_generated(&file.path)
            && !file.path.ends_with(".md")
            && file.text.lines().count() > MAX_LINES
    };
    let violation =
        |file| Violation::new(file, MAX_LINES + 1, "too long: keep one concept per file");
    files.iter().filter(too_long).map(violation).collect()
}

/// Whether `path` occurs in `line` as the start of an absolute path.
fn contains_absolute_path(line: &str, path: &str) -> bool {
    line.match_indices(path).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        // A letter, a dot or a variable before it makes it a relative path or a part of a URL.
        !before.is_some_and(|c| c.is_alphanumeric() || "._-/}$:".contains(c))
    })
}

fn machine_paths(files: &[SourceFile]) -> Vec<Violation> {
    // The paths are assembled at run time, so that this file does not violate the rule.
    let paths = ["tmp", "work", "home", "root", "Users"].map(|name| format!("/{name}/"));
    check_lines(files, |line| {
        let found = paths
            .iter()
            .find(|path| contains_absolute_path(line, path))?;
        Some(format!("machine-specific path: {found}"))
    })
}

fn registry_hosts(files: &[SourceFile]) -> Vec<Violation> {
    let locks: Vec<SourceFile> = files
        .iter()
        .filter(|file| file.path.ends_with("lock.json"))
        .cloned()
        .collect();
    let mut violations = check_lines(&locks, |line| {
        let has_host = line.contains("\"resolved\"") && line.contains("http");
        has_host.then(|| "records the registry host of a package".into())
    });
    let crates = "registry+https://github.com/rust-lang/crates.io-index";
    let locks: Vec<SourceFile> = files
        .iter()
        .filter(|file| file.path.ends_with("Cargo.lock"))
        .cloned()
        .collect();
    violations.extend(check_lines(&locks, |line| {
        let is_other_registry = line.starts_with("source = ") && !line.contains(crates);
        is_other_registry.then(|| "a crate that does not come from crates.io".into())
    }));
    violations
}

fn whitespace(files: &[SourceFile]) -> Vec<Violation> {
    let files: Vec<SourceFile> = files
        .iter()
        .filter(|file| !is_generated(&file.path))
        .cloned()
        .collect();
    let mut violations = check_lines(&files, |line| {
        if line.contains('\r') {
            Some("a carriage return".into())
        } else if line.ends_with([' ', '\t']) {
            Some("trailing whitespace".into())
        } else {
            None
        }
    });
    for file in &files {
        if !file.text.is_empty() && !file.text.ends_with('\n') {
            violations.push(Violation::new(
                file,
                file.text.lines().count(),
                "no newline at the end",
            ));
        }
    }
    violations
}

fn check_lines(files: &[SourceFile], rule: impl Fn(&str) -> Option<String>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        for (number, line) in file.text.split('\n').enumerate() {
            if let Some(message) = rule(line) {
                violations.push(Violation::new(file, number + 1, message));
            }
        }
    }
    violations
}

#[test]
fn no_file_is_longer_than_600_lines() {
    enforce(long_files);
    let long = "\n".repeat(MAX_LINES + 1);
    assert_eq!(long_files(&[fake_file("a.rs", &long)]).len(), 1);
    assert_eq!(long_files(&[fake_file("a.rs", &long[1..])]), []);
}

#[test]
fn no_file_has_a_machine_specific_path() {
    enforce(machine_paths);
    let line = format!("let path = \"/{}/store\";", "tmp");
    assert_eq!(machine_paths(&[fake_file("a.rs", &line)]).len(), 1);
    assert_eq!(
        machine_paths(&[fake_file(
            "a.md",
            &format!("see engine/src/{}/mod.rs", "tmp")
        )]),
        []
    );
}

#[test]
fn lock_files_name_no_registry_host() {
    enforce(registry_hosts);
    let npm = "  \"resolved\": \"https://registry.example/a.tgz\",";
    assert_eq!(
        registry_hosts(&[fake_file("www/package-lock.json", npm)]).len(),
        1
    );
    let cargo = "source = \"registry+https://mirror.example/index\"";
    assert_eq!(registry_hosts(&[fake_file("Cargo.lock", cargo)]).len(), 1);
}

#[test]
fn lines_have_no_trailing_whitespace_and_end_in_a_newline() {
    enforce(whitespace);
    for text in ["a \n", "a\t\n", "a\r\n", "a"] {
        assert_eq!(whitespace(&[fake_file("a.md", text)]).len(), 1, "{text:?}");
    }
    assert_eq!(whitespace(&[fake_file("a.md", "a\n\nb\n")]), []);
}
