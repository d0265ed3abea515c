//! A shell in an empty directory, with `trilith` on its path.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use trilith_tests::cluster::await_some;
use trilith_tests::server::binary;

use super::transcript::Step;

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

    /// Runs a step. The error describes how its output differs from the page.
    pub fn run(&mut self, step: &Step) -> Result<(), String> {
        let file = self.directory.path().join(format!("line-{}", step.line));
        let (mut succeeded, mut printed) = (self.execute(step, &file), String::new());
        let outcome = await_some("the output", TIMEOUT, || {
            printed = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
            // A failure is acceptable only if the page shows its message.
            let is_right = step.matches(&printed) && (succeeded || !step.output.is_empty());
            if !is_right && step.is_repeated && !step.is_background() {
                succeeded = self.execute(step, &file);
            }
            let may_change = step.is_repeated || step.is_background();
            (is_right || !may_change).then_some(is_right)
        });
        if outcome.is_ok_and(|is_right| is_right) {
            return Ok(());
        }
        let (command, shown) = (&step.command, step.output.join("\n"));
        Err(format!(
            "$ {command}\n--- succeeded: {succeeded}; printed:\n{printed}\n--- the page shows:\n{shown}"
        ))
    }

    fn execute(&mut self, step: &Step, output: &Path) -> bool {
        let (command, output) = (&step.command, output.display());
        let script = format!("{{ {command}\n}} >'{output}' 2>&1 </dev/null; echo $?");
        writeln!(self.bash.stdin.as_mut().unwrap(), "{script}").unwrap();
        let mut status = String::new();
        self.statuses.read_line(&mut status).unwrap();
        status.trim() == "0"
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Whatever else it has started ends with the test's namespaces.
        let stdin = self.bash.stdin.as_mut().unwrap();
        let _ = writeln!(stdin, "kill -9 $(jobs -p) 2>/dev/null; exit");
        let _ = self.bash.wait();
    }
}
