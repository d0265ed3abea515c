//! Rules for Rust code: leftover markers and debugging, panics, use of the operating system, and module comments.

use std::ops::Range;

use trilith_tests::source::SourceFile;

use super::{Violation, enforce, fake_file};

/// Returns a file's lines without comments and test-only code. Removed lines are blank, to preserve line numbers.
fn code_outside_tests(file: &SourceFile) -> Vec<String> {
    let mut lines: Vec<String> = file
        .text
        .lines()
        .map(|line| strip_comment(line).to_owned())
        .collect();
    for range in test_items(&file.text) {
        for line in &mut lines[range] {
            line.clear();
        }
    }
    lines
}

/// Returns the line range of each item under `#[cfg(test)]`. Relies on rustfmt aligning an item's closing brace with its
/// start.
pub(super) fn test_items(text: &str) -> Vec<Range<usize>> {
    let lines: Vec<&str> = text.lines().collect();
    let mut items = Vec::new();
    let mut at = 0;
    while at < lines.len() {
        let line = lines[at];
        if !is_cfg_test(line) {
            at += 1;
            continue;
        }
        let end_of_block = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let is_item = |line: &&str| !line.trim_start().starts_with('#');
        let first = at + lines[at..].iter().take_while(|line| !is_item(line)).count();
        // A field or variant ends with a comma.
        let is_single_line = (lines.get(first)).is_none_or(|line| line.ends_with([';', ',', '}']));
        let rest = lines[first.min(lines.len())..].iter();
        let last = match is_single_line {
            true => first,
            false => {
                first
                    + rest
                        .take_while(|line| !line.starts_with(&end_of_block))
                        .count()
            }
        };
        items.push(at..(last + 1).min(lines.len()));
        at = last + 1;
    }
    items
}

/// Whether `line` is an attribute that compiles the next item only for tests.
fn is_cfg_test(line: &str) -> bool {
    let line = line.trim_start();
    line == "#[cfg(test)]" || line.starts_with("#[cfg(all(test, ")
}

/// Returns the modules declared under `#[cfg(test)]`, as paths without `.rs`.
pub(super) fn test_modules(files: &[SourceFile]) -> Vec<String> {
    let mut found = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".rs")) {
        let (directory, name) = file.path.rsplit_once('/').unwrap_or(("", &file.path));
        let module_dir = match name {
            "lib.rs" | "main.rs" | "mod.rs" => directory.to_owned(),
            _ => file.path[..file.path.len() - ".rs".len()].to_owned(),
        };
        let lines: Vec<&str> = file.text.lines().collect();
        for range in test_items(&file.text) {
            let last = lines[range.end - 1].trim();
            if let Some((_, module)) = last
                .strip_suffix(';')
                .and_then(|line| line.split_once("mod "))
            {
                found.push(format!("{module_dir}/{module}"));
            }
        }
    }
    found
}

/// Removes a line's comment. A URL in a string is kept, because no space precedes its `//`.
fn strip_comment(line: &str) -> &str {
    if line.trim_start().starts_with("//") {
        return "";
    }
    line.find(" // ").map_or(line, |at| &line[..at])
}

/// Whether `path` belongs to one of the modules that [`test_modules`] found.
pub(super) fn is_test(path: &str, modules: &[String]) -> bool {
    let path = path.strip_suffix(".rs").unwrap_or(path);
    modules.iter().any(|module| {
        let rest = path.strip_prefix(module.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// Returns the source files of the released crates, without test-only files.
fn production_files(files: &[SourceFile]) -> impl Iterator<Item = &SourceFile> {
    let roots = ["engine/", "native/", "web/src/"];
    let tests = test_modules(files);
    files.iter().filter(move |file| {
        let path = &file.path;
        path.ends_with(".rs")
            && roots.iter().any(|root| path.starts_with(root))
            && path.contains("/src/")
            && !is_test(path, &tests)
    })
}

fn search<'a>(files: impl Iterator<Item = &'a SourceFile>, patterns: &[&str]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        for (number, line) in code_outside_tests(file).iter().enumerate() {
            for pattern in patterns.iter().filter(|pattern| line.contains(**pattern)) {
                violations.push(Violation::new(
                    file,
                    number + 1,
                    format!("{pattern:?} does not belong here"),
                ));
            }
        }
    }
    violations
}

fn unfinished_markers(files: &[SourceFile]) -> Vec<Violation> {
    // Each marker is split in two, so that this file does not violate the rule.
    let patterns = [
        ("TO", "DO"),
        ("FIX", "ME"),
        ("XX", "X"),
        ("to", "do!("),
        ("unimple", "mented!("),
    ]
    .map(|(a, b)| format!("{a}{b}"));
    let mut violations = Vec::new();
    let is_checked = |path: &str| !path.ends_with(".md") && !path.ends_with("lock.json");
    for file in files.iter().filter(|file| is_checked(&file.path)) {
        for (number, line) in file.text.lines().enumerate() {
            for pattern in patterns
                .iter()
                .filter(|pattern| contains_word(line, pattern))
            {
                violations.push(Violation::new(
                    file,
                    number + 1,
                    format!("unfinished work: {pattern}"),
                ));
            }
        }
    }
    violations
}

/// Whether `pattern` occurs in `line` as a whole word.
fn contains_word(line: &str, pattern: &str) -> bool {
    line.match_indices(pattern).any(|(at, _)| {
        let is_word_char = |c: Option<char>| c.is_some_and(char::is_alphanumeric);
        !is_word_char(line[..at].chars().next_back())
            && (pattern.ends_with('(') || !is_word_char(line[at + pattern.len()..].chars().next()))
    })
}

fn debug_macros(files: &[SourceFile]) -> Vec<Violation> {
    search(
        files.iter().filter(|file| file.path.ends_with(".rs")),
        &[concat!("dbg", "!(")],
    )
}

fn unwraps(files: &[SourceFile]) -> Vec<Violation> {
    search(
        production_files(files),
        &[".unwrap()", "allow(clippy::unwrap_used", "expect(\"\")"],
    )
}

fn os_access_in_engine(files: &[SourceFile]) -> Vec<Violation> {
    // The Lua crate is exempt: it wraps C, limits scripts by real CPU time, and runs only in the server.
    let is_portable = |path: &str| path.starts_with("engine/") && !path.starts_with("engine/lua/");
    let engine = production_files(files).filter(|file| is_portable(&file.path));
    let patterns = [
        "std::fs",
        "std::net",
        "thread::spawn",
        "thread::sleep",
        "thread::scope",
        "std::process",
        "std::env",
        "tokio",
    ];
    search(engine, &patterns)
}

fn undocumented_modules(files: &[SourceFile]) -> Vec<Violation> {
    let tests = test_modules(files);
    let is_undocumented = |file: &&SourceFile| {
        let is_checked = file.path.ends_with(".rs") && !file.path.contains("/fuzz_targets/");
        is_checked && !is_test(&file.path, &tests) && !file.text.starts_with("//!")
    };
    let violation = |file| Violation::new(file, 1, "does not start with a module comment (//!)");
    files
        .iter()
        .filter(is_undocumented)
        .map(violation)
        .collect()
}

#[test]
fn no_unfinished_work_markers() {
    enforce(unfinished_markers);
    assert_eq!(
        unfinished_markers(&[fake_file("a.rs", concat!("// TO", "DO: more"))]).len(),
        1
    );
    assert_eq!(
        unfinished_markers(&[fake_file("a.rs", concat!("to", "do!()"))]).len(),
        1
    );
    assert_eq!(
        unfinished_markers(&[fake_file("a.rs", concat!("let MYTO", "DOS = 1;"))]),
        []
    );
}

#[test]
fn no_debug_macros() {
    enforce(debug_macros);
    assert_eq!(
        debug_macros(&[fake_file("a.rs", concat!("let x = dbg", "!(y);"))]).len(),
        1
    );
}

#[test]
fn production_code_does_not_unwrap() {
    enforce(unwraps);
    let text = "fn a() { b().unwrap(); }\n";
    assert_eq!(unwraps(&[fake_file("engine/src/a.rs", text)]).len(), 1);
    for test_code in [
        format!("/// x.unwrap()\n#[cfg(test)]\nmod tests {{\n{text}}}\n"),
        "    #[cfg(all(test, unix))]\n    #[inline]\n    fn a() {\n        b().unwrap();\n    }\n"
            .into(),
    ] {
        assert_eq!(
            unwraps(&[fake_file("engine/src/a.rs", &test_code)]),
            [],
            "{test_code}"
        );
    }
    let after = format!("#[cfg(test)]\nmod tests {{\n}}\n{text}");
    assert_eq!(unwraps(&[fake_file("engine/src/a.rs", &after)]).len(), 1);
    let declared = fake_file(
        "engine/src/lsm/mod.rs",
        "#[cfg(test)]\npub(crate) mod testing;\n",
    );
    let testing = fake_file("engine/src/lsm/testing.rs", text);
    assert_eq!(unwraps(&[declared, testing]), []);
}

#[test]
fn the_engine_does_not_use_the_operating_system() {
    enforce(os_access_in_engine);
    let file = fake_file("engine/src/a.rs", "use std::fs::File;\n");
    assert_eq!(os_access_in_engine(&[file]).len(), 1);
    let file = fake_file("engine/src/a.rs", "//! Under tokio, say.\n");
    assert_eq!(os_access_in_engine(&[file]), []);
}

#[test]
fn every_module_has_a_doc_comment() {
    enforce(undocumented_modules);
    assert_eq!(
        undocumented_modules(&[fake_file("engine/src/a.rs", "use x;\n")]).len(),
        1
    );
}
