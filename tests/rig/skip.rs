//! Reports a test as skipped when this machine lacks something that it needs.
//!
//! Rust's test harness counts a test that returns early as passed. `tests/all` corrects that from the lines written here.

use std::io::{self, Write};
use std::{env, thread};

/// Reports the current test as skipped, wholly or in part. Call it on the test's own thread, which has the test's name.
pub fn skip(reason: impl AsRef<str>) {
    let program = env::current_exe().unwrap_or_default();
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    let (program, _hash) = program.rsplit_once('-').unwrap_or((&program, ""));
    let thread = thread::current();
    let (test, reason) = (thread.name().unwrap_or("unnamed"), reason.as_ref().trim());
    // One write, on a line of its own, as other tests print at the same time. The harness would capture `eprintln!`.
    let line = format!("\nSKIPPED {program}::{test}: {reason}\n");
    (io::stderr().write_all(line.as_bytes())).expect("standard error is open");
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::source;

    const CHILD: &str = "TRILITH_TEST_CHILD";

    /// Returns the passed, failed and skipped counts that `tests/all` derives from a shell command's output.
    fn count_results(command: &str) -> String {
        let script = format!("({command}) 2>&1 | awk -f tests/runner/count.awk");
        let output = Command::new("sh")
            .args(["-c", &script])
            .arg(env::current_exe().unwrap())
            .env(CHILD, "1")
            .current_dir(source::root())
            .output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        output.trim().to_owned()
    }

    #[test]
    fn a_test_that_skips_itself_does_not_count_as_passed() {
        if env::var_os(CHILD).is_some() {
            skip("one tool is missing");
            return skip("and another");
        }
        let name = "a_test_that_skips_itself_does_not_count_as_passed";
        for threads in [1, 2] {
            let command = format!("\"$0\" {name} --test-threads {threads}");
            assert_eq!(count_results(&command), "0 0 1");
        }
    }

    #[test]
    fn skips_that_a_runner_has_counted_itself_are_not_subtracted_again() {
        let runner =
            "echo 'SKIPPED a: b: why'; echo 'test result: ok. 2 passed; 0 failed; 1 skipped'";
        assert_eq!(count_results(runner), "2 0 1");
        assert_eq!(count_results("echo 'SKIPPED advisories: offline'"), "1 0 1");
    }
}
