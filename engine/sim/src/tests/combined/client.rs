//! A connection that sends pipelines of commands, transactions and scripts.
//!
//! On shared keys the client races with other clients, expiry and eviction. On private keys it compares every reply with
//! that of a model, which runs each command in memory and in one step, however large its result.

use std::time::Duration;

use super::contents::difference;
use super::findings::SharedFindings;
use super::templates::{Keys, TYPES};
use crate::TestRuntime;
use crate::dispatch::{decode, execute_observed};
use crate::output::Node;
use crate::scripts::{Behaviour, KILLED, Program, from_args, to_args};
use crate::workload::{parse_line, split_line};
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::testing::format_reply;
use trilith_redis::command::{Command, MemoryKeyspace, Parsed, Reply, Transaction, parse};
use trilith_store::Runtime;
use trilith_store::random::Random;

const PIPELINES: usize = 6;

/// The prefixes of errors that faults may cause.
const FAULT_ERRORS: [&str; 6] = [
    "CLUSTERDOWN",
    "IOERR",
    "TRYAGAIN",
    "UNKNOWN",
    "NOREPLICAS",
    "READONLY",
];
/// The prefixes of errors that random arguments may cause.
const USAGE_ERRORS: [&str; 8] = [
    "WRONGTYPE",
    "BUSYGROUP",
    "NOGROUP",
    "ERR The XGROUP subcommand requires the key",
    "ERR index out of range",
    "ERR killed",
    "ERR no such key",
    "ERR source and destination",
];

struct Request {
    command: Command,
    /// A command without scripts that has the same effect and reply.
    equivalent: Command,
    method: &'static str,
    lines: Vec<String>,
}

pub(super) struct Client {
    pub(super) node: Node,
    pub(super) process: TestRuntime,
    pub(super) random: Random,
    pub(super) findings: SharedFindings,
    pub(super) keys: Keys,
    pub(super) database: u8,
    /// The database-wide commands that the client may send.
    pub(super) flushes: Vec<&'static str>,
}

impl Client {
    pub(super) async fn run(mut self) {
        let key_type = TYPES[self.random.index(TYPES.len())];
        let mut model = MemoryKeyspace::default();
        let rounds = PIPELINES * (1 + usize::from(self.keys.is_private));
        'connection: for _ in 0..rounds {
            let mut requests = Vec::new();
            for _ in 0..=self.random.below(4) {
                requests.extend(self.random_request(key_type).await);
            }
            let commands = requests.iter().map(|request| request.command.clone());
            let replies = self.send(commands.collect()).await;
            for (request, reply) in requests.iter().zip(replies) {
                self.record(request, &reply);
                if self.keys.is_private && !self.compare(&mut model, request, reply, key_type) {
                    break 'connection;
                }
            }
            let pause = Duration::from_millis(self.random.below(60));
            self.process.sleep(pause).await;
        }
        if self.keys.is_private {
            let delete = self.parse(&format!("DEL {}", self.keys.all().join(" ")));
            self.send(vec![delete]).await;
        }
    }

    fn parse(&self, line: &str) -> Command {
        parse_line(line).in_database(self.database)
    }

    async fn random_request(&mut self, key_type: char) -> Option<Request> {
        let mut lines = Vec::new();
        for _ in 0..[1, 1, 2, 4][self.random.index(4)] {
            match self.flushes.get(self.random.index(150)) {
                Some(&flush) => lines.push(flush.to_owned()),
                None => lines.extend(self.keys.random_commands(key_type, &mut self.random)),
            }
        }
        let mut commands = Vec::new();
        for line in &lines {
            commands.push(self.with_payload(line).await?);
        }
        // The simulator's scripts take only the store's commands, as text, and run in database 0.
        let is_special = |line: &String| line.contains("dump:") || line.starts_with("SWAPDB");
        let fits_script = self.database == 0 && !lines.iter().any(is_special);
        let is_script = fits_script && self.random.below(3) == 0;
        let (method, equivalent) = match commands.len() {
            1 if !is_script => ("command", commands.remove(0)),
            _ => (
                "transaction",
                Command::Exec(Transaction::new(Vec::new(), commands).into()),
            ),
        };
        let (method, command) = match is_script {
            true => self.script(&lines),
            false => (method, equivalent.clone()),
        };
        Some(Request {
            command,
            equivalent,
            method,
            lines,
        })
    }

    fn script(&mut self, lines: &[String]) -> (&'static str, Command) {
        let (method, behaviour) = match self.random.below(8) {
            0 => ("killed script", Behaviour::Killed),
            1 | 2 => ("slow script", Behaviour::Slow),
            _ => ("script", Behaviour::Quick),
        };
        let args = to_args(Program::Commands, &self.keys.all()[..1], behaviour, lines);
        let script = from_args(&args, &self.process).unwrap();
        (method, Command::script(script))
    }

    /// Parses a line, in which `dump:KEY` stands for the key's payload. `None` if that is unavailable.
    async fn with_payload(&self, line: &str) -> Option<Command> {
        let mut args = split_line(line);
        if let Some(arg) = args.iter_mut().find(|arg| arg.starts_with(b"dump:")) {
            let dump = self.parse(&format!("DUMP {}", arg[5..].escape_ascii()));
            let Reply::Bulk(payload) = self.send(vec![dump]).await.remove(0) else {
                return None;
            };
            *arg = payload;
        }
        if args[0] == "SWAPDB" {
            return Some(Command::SwapDatabases([1, 2].map(|at| args[at][0] - b'0')));
        }
        match parse(&mut args) {
            Ok(Parsed::Store(command)) => Some(command.in_database(self.database)),
            other => panic!("cannot parse {line}: {other:?}"),
        }
    }

    /// Sends a pipeline as the server's connections do, so that replies may come in pages.
    async fn send(&self, commands: Vec<Command>) -> Vec<Reply> {
        let count = |reply: &Reply| {
            let mut findings = self.findings.lock();
            findings.count("paged reply", reply.has_long().into());
        };
        execute_observed(&self.node, commands, Consistency::default(), count).await
    }

    fn record(&self, request: &Request, reply: &Reply) {
        let mut findings = self.findings.lock();
        findings.count(request.method, (!reply.is_error()).into());
        let replies = match reply {
            Reply::Array(replies) if request.method != "command" => &replies[..],
            _ => std::slice::from_ref(reply),
        };
        for (line, reply) in request.lines.iter().zip(replies) {
            match reply {
                Reply::Error(text) if text.contains("corrupt") => {
                    findings.corruptions.push(format!("{line:.60}: {text}"));
                }
                Reply::Error(text) if !is_fault(reply) && !starts_with_any(text, &USAGE_ERRORS) => {
                    findings.check(&summary(&request.lines), Err(text.to_string()));
                }
                Reply::Error(_) | Reply::Null | Reply::NullArray | Reply::Int(0) => {}
                _ => findings.count(line.split(' ').next().unwrap(), 1),
            }
        }
    }

    /// Checks a reply against the model. Returns false if the model may no longer match the stored keys.
    fn compare(
        &self,
        model: &mut MemoryKeyspace,
        request: &Request,
        reply: Reply,
        key_type: char,
    ) -> bool {
        if reply == KILLED {
            return true;
        }
        if is_fault(&reply) {
            return false;
        }
        let mut expected = Vec::new();
        model.run(&request.equivalent, 1).encode(&mut expected);
        let is_unordered = matches!(key_type, 's' | 'h');
        let [expected, actual] =
            [decode(&expected), reply].map(|reply| describe(&reply, is_unordered));
        let (now, method) = (self.process.monotonic(), request.method);
        let subject = format!("reply to {method} {} at {now:?}", summary(&request.lines));
        let mut findings = self.findings.lock();
        findings.count("predicted reply", 1);
        findings.check(&subject, difference(&expected, &actual));
        expected == actual
    }
}

fn is_fault(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if starts_with_any(text, &FAULT_ERRORS))
}

fn starts_with_any(text: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix))
}

fn summary(lines: &[String]) -> String {
    let mut lines = Vec::from_iter(lines.iter().map(|line| format!("{line:.60}")));
    lines.dedup_by(|a, b| a.starts_with("XADD") && b.starts_with("XADD"));
    lines.join("; ")
}

fn describe(reply: &Reply, is_unordered: bool) -> String {
    match reply {
        Reply::Array(items) => {
            let mut texts = Vec::from_iter(items.iter().map(|item| describe(item, is_unordered)));
            if is_unordered && items.iter().all(|item| matches!(item, Reply::Bulk(_))) {
                texts.sort();
            }
            format!("[{}]", texts.join(" "))
        }
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        _ => format_reply(reply),
    }
}
