//! Commands and replies as text. A `line` is a command whose arguments are separated by single spaces.

use std::io;
use std::str::FromStr;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply};

/// Allows for tasks that run once a second, on a busy machine.
const INFO_TIMEOUT: Duration = Duration::from_secs(60);

pub trait ClientExt {
    fn client(&mut self) -> &mut Client;

    #[track_caller]
    fn execute(&mut self, line: &str) -> Reply {
        self.client().call(&split_args(line)).unwrap()
    }

    /// Sends a command, and returns the reply as text.
    #[track_caller]
    fn query(&mut self, line: &str) -> String {
        render(self.execute(line))
    }

    /// Like [`Self::query`], for arguments that contain spaces.
    #[track_caller]
    fn query_args(&mut self, args: &[&str]) -> String {
        render(self.client().call(args).unwrap())
    }

    #[track_caller]
    fn assert_ok(&mut self, line: &str) {
        assert_eq!(self.execute(line), Reply::ok(), "{line}");
    }

    #[track_caller]
    fn assert_reply(&mut self, line: &str, expected: &str) {
        assert_eq!(self.query(line), expected, "{line}");
    }

    /// Sends `; `-separated lines one at a time, and asserts that none is rejected.
    fn run_all(&mut self, lines: &str) -> io::Result<()> {
        for line in lines.split("; ") {
            let reply = self.client().call(&split_args(line))?;
            assert!(!is_error(&reply), "{line}: {reply:?}");
        }
        Ok(())
    }

    /// Sends `; `-separated lines as one pipeline.
    fn pipeline_lines(&mut self, lines: &str) -> io::Result<Vec<Reply>> {
        let commands = Vec::from_iter(lines.split("; ").map(split_args));
        self.client().pipeline(&commands)
    }

    /// Sends inline commands in one write, and returns the first `reply_count` replies as text.
    fn pipe(&mut self, lines: &[&str], reply_count: usize) -> Vec<String> {
        let request = lines.join("\r\n") + "\r\n";
        self.client().send(request.as_bytes()).unwrap();
        (0..reply_count).map(|_| self.receive_text()).collect()
    }

    /// Returns the next reply or message as text.
    #[track_caller]
    fn receive_text(&mut self) -> String {
        render(self.client().receive().unwrap())
    }

    /// Parses a field of the reply to an INFO command, such as `INFO memory`.
    fn field<T: FromStr>(&mut self, line: &str, name: &str) -> io::Result<T> {
        let info = render(self.client().call(&split_args(line))?);
        let mut fields = info.lines().filter_map(|line| line.split_once(':'));
        let field = fields.find(|(found, _)| *found == name);
        let value = field.and_then(|(_, value)| value.trim().parse().ok());
        value.ok_or_else(|| io::Error::other(format!("{line} has no valid {name}: {info}")))
    }

    fn info(&mut self, name: &str) -> io::Result<String> {
        self.field("INFO", name)
    }

    #[track_caller]
    fn info_number(&mut self, name: &str) -> u64 {
        self.field("INFO", name).unwrap()
    }

    /// Waits until an INFO field equals `value`.
    fn await_info(&mut self, name: &str, value: &str) -> io::Result<()> {
        let poll = || match self.info(name) {
            Ok(found) => (found == value).then_some(Ok(())),
            Err(error) => Some(Err(error)),
        };
        poll_for(&format!("{name}:{value}"), INFO_TIMEOUT, poll)?
    }
}

impl ClientExt for Client {
    fn client(&mut self) -> &mut Client {
        self
    }
}

pub fn split_args(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub fn is_error(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(_))
}

pub fn all_ok(replies: &[Reply]) -> bool {
    replies.iter().all(|reply| *reply == Reply::ok())
}

/// Formats a reply as text, roughly as redis-cli does.
pub fn render(reply: Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text,
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Reply::Nil => "(nil)".to_owned(),
        Reply::Array(items) => {
            let items: Vec<_> = items.into_iter().map(render).collect();
            format!("[{}]", items.join(" "))
        }
    }
}
