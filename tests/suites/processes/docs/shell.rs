//! A shell in an empty directory, with `trilith` on its path.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::server::binary;

use super::transcript::Example;

const TIMEOUT: Duration = Duration::from_secs(90);

pub struct Shell {
    bash: Child,
    statuses: BufReader<ChildStdout>,
    directory: TempDir,
}

impl Shell {
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (bin, home) = (directory.path().join("bin"), directory.path().join("cwd"));
        fs::create_dir(&bin).unwrap();
        fs::create_dir(&home).unwrap();
        let program = binary().unwrap().canonicalize().unwrap();
        symlink(program, bin.join("trilith")).unwrap();
        let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash")
            .env_clear()
            .env("PATH", path)
            .current_dir(home)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // redis-cli formats replies differently when it has no terminal.
        let prelude = r#"redis-cli() { command redis-cli --no-raw "$@"; }"#;
        writeln!(bash.stdin.as_mut().unwrap(), "{prelude}").unwrap();
        Self {
            statuses: BufReader::new(bash.stdout.take().unwrap()),
            bash,
            directory,
        }
    }

    /// Runs an example. The error describes how its output differs from the page.
    pub fn run(&mut self, example: &Example) -> Result<(), String> {
        let file = self.directory.path().join(format!("line-{}", example.line));
        let (mut succeeded, mut printed) = (self.execute(example, &file), String::new());
        let outcome = poll_for("the output", TIMEOUT, || {
            printed = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
            // A failure is acceptable only if the page shows its message.
            let matches = example.matches(&printed) && (succeeded || !example.output.is_empty());
            if !matches && example.is_retried && !example.is_background() {
                succeeded = self.execute(example, &file);
            }
            let may_change = example.is_retried || example.is_background();
            (matches || !may_change).then_some(matches)
        });
        if outcome.is_ok_and(|matches| matches) {
            return Ok(());
        }
        let (command, expected) = (&example.command, example.output.join("\n"));
        Err(format!(
            "$ {command}\n--- succeeded: {succeeded}; printed:\n{printed}\n--- the page shows:\n{expected}"
        ))
    }

    fn execute(&mut self, example: &Example, output: &Path) -> bool {
        let (command, output) = (&example.command, output.display());
        let script = format!("{{ {command}\n}} >'{output}' 2>&1 </dev/null; echo $?");
        writeln!(self.bash.stdin.as_mut().unwrap(), "{script}").unwrap();
        let mut status = String::new();
        self.statuses.read_line(&mut status).unwrap();
        status.trim() == "0"
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Any other processes that the shell started are killed with the test's namespaces.
        let stdin = self.bash.stdin.as_mut().unwrap();
        let _ = writeln!(stdin, "kill -9 $(jobs -p) 2>/dev/null; exit");
        let _ = self.bash.wait();
    }
}
