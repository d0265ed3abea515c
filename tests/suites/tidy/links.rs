//! Links in Markdown, and pages that other files mention, must exist.

use std::path::{Component, Path, PathBuf};

use trilith_tests::source::{self, SourceFile};

use super::{Violation, enforce, fake_file};

/// The lines of a Markdown file outside code blocks, numbered from 1.
fn prose_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// The anchor that Markdown renderers derive from a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim();
    let kept = title.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
    Some(kept.to_lowercase().replace(' ', "-"))
}

/// Resolves `..` without accessing the file system.
fn normalize(path: &Path) -> PathBuf {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(out.pop()),
            Component::Normal(name) => out.push(name),
            _ => {}
        }
    }
    out
}

/// Whether `target` names a file relative to `directory` and, if it has a `#` fragment, one of that file's headings.
fn target_exists(files: &[SourceFile], directory: &Path, target: &str) -> bool {
    let (path, fragment) = target.split_once('#').unwrap_or((target, ""));
    let path = normalize(&directory.join(path));
    match files.iter().find(|file| Path::new(&file.path) == path) {
        Some(file) if !fragment.is_empty() => prose_lines(&file.text)
            .any(|(_, line)| anchor(line).is_some_and(|found| found == fragment)),
        Some(_) => true,
        None => fragment.is_empty() && source::root().join(path).exists(),
    }
}

fn dead_links(files: &[SourceFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        let (directory, name) = file.path.rsplit_once('/').unwrap_or(("", &file.path));
        for (number, line) in prose_lines(&file.text) {
            for rest in line.split("](").skip(1) {
                let target = rest.split([')', ' ']).next().unwrap_or_default();
                let own_page = if target.starts_with('#') { name } else { "" };
                let is_external = target.contains("://") || target.starts_with("mailto:");
                let full = format!("{own_page}{target}");
                if !is_external && !target_exists(files, Path::new(directory), &full) {
                    violations.push(Violation::new(file, number, format!("dead link: {target}")));
                }
            }
        }
    }
    violations
}

/// Finds references to missing pages in comments and messages, which name pages by their path from the root.
fn dead_references(files: &[SourceFile]) -> Vec<Violation> {
    let is_in_path = |c: char| c.is_alphanumeric() || "/-_.#".contains(c);
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| !file.path.ends_with(".md")) {
        for (number, line) in (1..).zip(file.text.lines()) {
            for word in line.split(|c| !is_in_path(c)) {
                let page = word.trim_start_matches("../").trim_end_matches('.');
                let is_page = page.starts_with("docs/") && page.contains(".md");
                if is_page && !target_exists(files, Path::new(""), page) {
                    violations.push(Violation::new(
                        file,
                        number,
                        format!("no such page: {page}"),
                    ));
                }
            }
        }
    }
    violations
}

#[test]
fn links_resolve() {
    enforce(dead_links);
}

#[test]
fn mentioned_pages_exist() {
    enforce(dead_references);
}

#[test]
fn missing_files_and_headings_are_found() {
    let other = fake_file("b.md", "## N, W and `R`\n```sh\n# comment\n```\n");
    for (text, dead) in [
        ("[x](../b.md#n-w-and-r) [y](../LICENSE-MIT)", 0),
        ("# Top\n[x](#top)", 0),
        ("[x](../nowhere.md)", 1),
        ("[x](../b.md#comment) [y](#top)", 2),
    ] {
        let files = [fake_file("a/a.md", text), other.clone()];
        assert_eq!(dead_links(&files).len(), dead, "{text}");
    }
    let comment = fake_file("a.rs", &format!("// See docs/{}.md.", "nowhere"));
    assert_eq!(dead_references(&[comment]).len(), 1);
}
