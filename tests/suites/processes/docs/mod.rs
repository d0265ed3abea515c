//! Runs the terminal sessions of the README and the manual verbatim, each page in its own network namespace.
//!
//! Their Rust examples are doc tests in `tests/suites/programs`; `tests/suites/web/apps/readme.mjs` runs their JavaScript.

mod shell;
mod transcript;

use std::fs;

use trilith_tests::{redis, source};

use crate::support::in_namespaces;
use shell::Shell;

/// Documented commands that need a build of several minutes, each with the step of `tests/all` that covers it.
const BUILDS: [(&str, &str); 6] = [
    ("cargo run --release", "release"),
    ("cargo install --locked --path native", "cargo-install"),
    ("npm install git+file:///path/to/clone", "web-install"),
    ("npx trilith", "redis-npm"),
    ("cd www && npm ci && npm start", "build/demo"),
    ("tests/all", "unit/engine"),
];

fn read(path: &str) -> String {
    fs::read_to_string(source::root().join(path)).unwrap()
}

fn run_page(path: &str) {
    if redis::version().is_none() {
        return;
    }
    in_namespaces(|| {
        let (examples, mut shell) = (transcript::examples(&read(path)), Shell::start());
        assert!(!examples.is_empty(), "{path} has no session");
        for example in examples {
            if let Err(difference) = shell.run(&example) {
                panic!("{path}:{}: {difference}", example.line);
            }
        }
    });
}

macro_rules! pages {
    ($($test:ident: $path:literal,)*) => {
        const PAGES: &[&str] = &[$($path),*];
        $(
            #[test]
            fn $test() {
                run_page($path);
            }
        )*
    };
}

pages! {
    readme: "README.md",
    getting_started: "docs/getting-started.md",
    backups: "docs/backups.md",
    modes: "docs/modes.md",
    migrating: "docs/migrating.md",
}

#[test]
fn every_page_with_a_session_is_run() {
    for file in source::files() {
        let has_session =
            file.path.ends_with(".md") && !transcript::examples(&file.text).is_empty();
        assert_eq!(has_session, PAGES.contains(&&*file.path), "{}", file.path);
    }
}

#[test]
fn build_commands_in_the_introductory_pages_are_covered_by_test_steps() {
    let steps = read("tests/runner/steps.sh");
    for path in ["README.md", "docs/getting-started.md"] {
        for (number, _, line) in transcript::code_lines(&read(path), "sh") {
            let command = line.split(" #").next().unwrap().trim();
            let build = BUILDS.iter().find(|(known, _)| *known == command);
            let (_, step) =
                build.unwrap_or_else(|| panic!("{path}:{number}: nothing runs {command}"));
            assert!(steps.contains(&format!("\"{step} ")), "no step {step}");
        }
    }
}

#[test]
fn the_rust_example_of_the_readme_is_the_one_that_is_compiled() {
    let (readme, compiled) = (read("README.md"), read("tests/suites/programs/readme.txt"));
    let documented = transcript::code_lines(&readme, "rust");
    let documented: Vec<&str> = documented.into_iter().map(|(_, _, line)| line).collect();
    assert_eq!(documented, compiled.lines().collect::<Vec<_>>());
}
