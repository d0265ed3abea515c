//! Sends the same commands to both servers and collects the differences.
//!
//! A run consists of rounds that begin with empty servers. After a difference the states may have diverged, so the rest of
//! that round is ignored. The run continues, and reports one example of each kind of difference.

use std::collections::BTreeMap;

use trilith_tests::ServerOptions;
use trilith_tests::client::encode;
use trilith_tests::redis::Oracle;

use crate::differential::allowed::{events_may_differ, ignores_transaction, may_differ};
use crate::differential::generator::{Args, Family, Generator};
use crate::differential::replies::{Connection, Frame};

/// The commands of a round are sent as one pipeline.
const COMMANDS_PER_ROUND: usize = 2_000;
/// The maximum number of recent commands on the same key that are printed with a difference.
const MAX_HISTORY: usize = 6;
/// Separates the keyspace events of one template's commands from those of the next.
const MARKER: [&str; 3] = ["PUBLISH", "__keyspace@mark", ""];

/// The commands and server configuration of a differential test.
pub struct RunConfig {
    pub oracle: Oracle,
    pub families: &'static [Family],
    pub seed: u64,
    pub commands: u64,
    pub protocol: &'static str,
    /// Whether every collection uses the large encoding, with tiny chunks.
    pub is_large: bool,
    pub compares_events: bool,
}

/// A command, with Redis's reply and this server's.
struct Exchange<'a> {
    args: &'a Args,
    expected: &'a Frame,
    actual: &'a Frame,
}

/// The count and the shortest example of each kind of difference.
#[derive(Default)]
struct Differences(BTreeMap<String, (usize, String)>);

impl RunConfig {
    pub fn assert_no_difference(&self) {
        if !self.oracle.is_installed() {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let args = ["--appendonly", "no", "--hz", "500"];
        let oracle = self.oracle.start(directory.path(), &args).unwrap();
        let options = ServerOptions::default().appendfsync("no");
        let server = options.start(&directory.path().join("store")).unwrap();
        let connect = || [oracle.address(), server.address()].map(Connection::open);
        let (mut clients, mut subscribers) = (connect(), connect());
        self.set_up(&mut clients, &mut subscribers);

        let seed = env_number("TRILITH_SEED").unwrap_or(self.seed);
        let mut generator = Generator::new(seed, self.families);
        let mut differences = Differences::default();
        let (mut sent, mut rejected) = (0, 0);
        while (sent as u64) < env_number("TRILITH_COMMANDS").unwrap_or(self.commands) {
            let commands = self.generate_round(&mut generator);
            let bytes = Vec::from_iter(commands.iter().map(|args| encode(args))).concat();
            let replies = clients
                .each_mut()
                .map(|client| client.pipeline(&bytes, commands.len()));
            if let Some(args) = commands.get(replies[0].len().min(replies[1].len())) {
                let logs = [server.output(), oracle.output()].join("\n");
                panic!("no reply to {}\n{logs}", format_command(args));
            }
            let exchanges = exchanges(&commands, &replies);
            let in_sync = differences.compare_replies(&exchanges);
            if self.compares_events {
                differences.compare_events(&exchanges, in_sync, &mut subscribers);
            }
            record_payloads(&exchanges[..in_sync], &mut generator);
            sent += commands.len();
            rejected += replies[0].iter().filter(|reply| reply.is_error()).count();
        }
        for (kind, (count, example)) in &differences.0 {
            println!("{count} times: {kind}\n{example}");
        }
        assert!(
            differences.0.is_empty(),
            "the servers differ with TRILITH_SEED={seed}"
        );
        assert!(
            rejected < sent / 3,
            "the templates produce too many errors: {rejected} of {sent} commands are rejected"
        );
    }

    fn set_up(&self, clients: &mut [Connection; 2], subscribers: &mut [Connection; 2]) {
        if self.is_large {
            clients[1].call(&["DEBUG", "COLLECTION-LIMITS", "0", "64"]);
        }
        for (client, subscriber) in clients.iter_mut().zip(subscribers) {
            client.call(&["HELLO", self.protocol]);
            if self.compares_events {
                client.call(&["CONFIG", "SET", "notify-keyspace-events", "KA"]);
                subscriber.call(&["PSUBSCRIBE", "__keyspace@*"]);
            }
        }
    }

    fn generate_round(&self, generator: &mut Generator) -> Vec<Args> {
        generator.focus_on_next_family();
        let mut commands = vec![vec!["FLUSHALL".into()]];
        while commands.len() < COMMANDS_PER_ROUND {
            commands.extend(generator.commands());
            if self.compares_events {
                commands.push(MARKER.map(Vec::from).into());
            }
        }
        commands
    }
}

fn env_number(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().expect(name))
}

/// Pairs commands with their replies. The replies of a transaction's commands are taken from the reply to EXEC.
fn exchanges<'a>(commands: &'a [Args], replies: &'a [Vec<Frame>; 2]) -> Vec<Exchange<'a>> {
    let [expected, actual] = replies;
    let (mut exchanges, mut queued) = (Vec::new(), Vec::new());
    for (args, (expected, actual)) in commands.iter().zip(expected.iter().zip(actual)) {
        let is_same_header = (expected.kind, &expected.text) == (actual.kind, &actual.text);
        if is_same_header && expected.text == b"QUEUED" {
            queued.push(args);
        } else if is_same_header && args[0] == b"EXEC" {
            let replies = expected.items.iter().zip(&actual.items);
            let results = queued.drain(..).zip(replies);
            let results = results.filter(|(args, _)| !ignores_transaction(args));
            exchanges.extend(results.map(|(args, (expected, actual))| Exchange {
                args,
                expected,
                actual,
            }));
        } else {
            if args[0] == b"MULTI" && !expected.is_error() {
                queued.clear();
            }
            exchanges.push(Exchange {
                args,
                expected,
                actual,
            });
        }
    }
    exchanges
}

fn record_payloads(exchanges: &[Exchange<'_>], generator: &mut Generator) {
    for exchange in exchanges {
        if exchange.args[0] == b"DUMP" && exchange.expected.kind == b'$' {
            generator.record_payload(&exchange.expected.text);
            generator.record_payload(&exchange.actual.text);
        }
    }
}

impl Differences {
    /// Records differences, and returns the number of exchanges before the states may have diverged.
    fn compare_replies(&mut self, exchanges: &[Exchange<'_>]) -> usize {
        for (at, exchange) in exchanges.iter().enumerate() {
            let (args, expected, actual) = (exchange.args, exchange.expected, exchange.actual);
            let previous = exchanges[at.saturating_sub(1)].expected;
            if expected == actual || may_differ(args, previous, expected, actual) {
                continue;
            }
            let key = args.get(1);
            let related = exchanges[..=at]
                .iter()
                .filter(|earlier| key.is_none_or(|key| earlier.args.contains(key)));
            let related: Vec<_> = related.rev().take(MAX_HISTORY).collect();
            let (name, replies) = (format_command(&args[..1]), [expected, actual]);
            let kind = format!("{name} ({})", replies.map(category).join(", "));
            self.record(
                kind,
                related.into_iter().rev(),
                replies.map(Frame::to_string),
            );
            if !(expected.is_error() && actual.is_error()) {
                return at;
            }
        }
        exchanges.len()
    }

    /// Reads the events of a round, and compares the events of the first `in_sync` exchanges.
    fn compare_events(
        &mut self,
        exchanges: &[Exchange<'_>],
        in_sync: usize,
        subscribers: &mut [Connection; 2],
    ) {
        let mut seen = 0;
        let is_marker = |exchange: &Exchange<'_>| exchange.args[0] == MARKER[0].as_bytes();
        for group in exchanges.split_inclusive(is_marker) {
            let events = subscribers.each_mut().map(events_before_marker);
            seen += group.len();
            let is_exact = !group
                .iter()
                .any(|exchange| events_may_differ(exchange.args));
            if seen <= in_sync && is_exact && events[0] != events[1] {
                let kind = format!("events of {}", format_command(&group[0].args[..1]));
                self.record(kind, group[..group.len() - 1].iter(), events);
            }
        }
    }

    fn record<'a>(
        &mut self,
        kind: String,
        history: impl Iterator<Item = &'a Exchange<'a>>,
        [expected, actual]: [String; 2],
    ) {
        let lines = history.map(|exchange| {
            let (command, reply) = (format_command(exchange.args), exchange.expected.to_string());
            format!("    {command:.300} => {reply:.60}")
        });
        let history = lines.collect::<Vec<_>>().join("\n");
        let example =
            format!("{history}\n  redis-server: {expected:.1000}\n  this server:  {actual:.1000}");
        let (count, shortest) = self.0.entry(kind).or_default();
        *count += 1;
        if shortest.is_empty() || example.len() < shortest.len() {
            *shortest = example;
        }
    }
}

/// Reads the events up to the next marker, sorted by key, because their order across ranges is unspecified.
fn events_before_marker(subscriber: &mut Connection) -> String {
    let messages = std::iter::repeat_with(|| subscriber.read().items);
    let mut events: Vec<_> = messages
        .take_while(|message| message[2].text != MARKER[1].as_bytes())
        .collect();
    events.sort_by(|a, b| a[2].cmp(&b[2]));
    let events = events
        .iter()
        .map(|message| format!("{} {}", message[2], message[3]));
    events.collect::<Vec<_>>().join(", ")
}

/// The type of a reply, or the start of its message if it is an error.
fn category(reply: &Frame) -> String {
    match reply.is_error() {
        true => format!("{:.32}", reply.to_string()),
        false => reply.kind.escape_ascii().to_string(),
    }
}

fn format_command(args: &[Vec<u8>]) -> String {
    let args = args.iter().map(|arg| match arg.is_empty() {
        true => "\"\"".to_owned(),
        false => format!("{:.150}", arg.escape_ascii().to_string()),
    });
    args.collect::<Vec<_>>().join(" ")
}
