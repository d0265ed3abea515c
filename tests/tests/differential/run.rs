//! Sends the same commands to both servers and collects the differences.
//!
//! A run consists of rounds that begin with empty servers. After a difference the states may differ too, so the rest of
//! that round is ignored. The run goes on, and reports one example of each kind of difference.

use std::collections::BTreeMap;

use trilith_tests::ServerOptions;
use trilith_tests::client::encode;
use trilith_tests::redis::Oracle;

use crate::differential::allowed::{events_may_differ, ignores_transaction, may_differ};
use crate::differential::generator::{Family, Generator, Words};
use crate::differential::replies::{Connection, Frame};

/// Commands in a round. They are sent at once.
const ROUND: usize = 2_000;
/// Earlier commands on the same key that are shown with a difference.
const SHOWN: usize = 6;
/// Separates the keyspace events of one template's commands from those of the next.
const MARK: [&str; 3] = ["PUBLISH", "__keyspace@mark", ""];

/// What a run sends, and how the servers are set up.
pub struct Run {
    pub oracle: Oracle,
    pub families: &'static [Family],
    pub seed: u64,
    pub commands: u64,
    pub protocol: &'static str,
    /// Whether every collection is a large one, with tiny nodes.
    pub is_large: bool,
    pub compares_events: bool,
}

/// A command, with Redis's reply and this server's.
struct Exchange<'a> {
    words: &'a Words,
    theirs: &'a Frame,
    ours: &'a Frame,
}

/// For each kind of difference, how often it was seen and the shortest example.
#[derive(Default)]
struct Differences(BTreeMap<String, (usize, String)>);

impl Run {
    pub fn assert_no_difference(&self) {
        if !self.oracle.is_installed() {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let theirs = self
            .oracle
            .start(directory.path(), &["--appendonly", "no", "--hz", "500"])
            .unwrap();
        let options = ServerOptions::default().appendfsync("no");
        let ours = options.start(&directory.path().join("store")).unwrap();
        let connect = || [theirs.address(), ours.address()].map(Connection::open);
        let (mut clients, mut subscribers) = (connect(), connect());
        self.set_up(&mut clients, &mut subscribers);

        let seed = variable("TRILITH_SEED").unwrap_or(self.seed);
        let (mut generator, mut differences) =
            (Generator::new(seed, self.families), Differences::default());
        let (mut sent, mut refused) = (0, 0);
        while (sent as u64) < variable("TRILITH_COMMANDS").unwrap_or(self.commands) {
            let commands = self.round(&mut generator);
            let bytes = commands
                .iter()
                .map(|words| encode(words))
                .collect::<Vec<_>>()
                .concat();
            let replies = clients
                .each_mut()
                .map(|client| client.pipeline(&bytes, commands.len()));
            if let Some(words) = commands.get(replies[0].len().min(replies[1].len())) {
                panic!(
                    "no reply to {}\n{}\n{}",
                    shown(words),
                    ours.output(),
                    theirs.output()
                );
            }
            let exchanges = exchanges(&commands, &replies);
            let agreed = differences.compare_replies(&exchanges);
            if self.compares_events {
                differences.compare_events(&exchanges, agreed, &mut subscribers);
            }
            keep_payloads(&exchanges[..agreed], &mut generator);
            sent += commands.len();
            refused += replies[0].iter().filter(|reply| reply.is_error()).count();
        }
        for (kind, (count, example)) in &differences.0 {
            println!("{count} times: {kind}\n{example}");
        }
        assert!(
            differences.0.is_empty(),
            "the servers differ with TRILITH_SEED={seed}"
        );
        assert!(
            refused < sent / 3,
            "the templates test little: {refused} of {sent} commands are refused"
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

    fn round(&self, generator: &mut Generator) -> Vec<Words> {
        generator.focus_on_next_family();
        let mut commands = vec![vec!["FLUSHALL".into()]];
        while commands.len() < ROUND {
            commands.extend(generator.commands());
            if self.compares_events {
                commands.push(MARK.map(Vec::from).into());
            }
        }
        commands
    }
}

fn variable(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().expect(name))
}

/// Pairs commands with their replies. The commands of a transaction get theirs out of the reply to EXEC.
fn exchanges<'a>(commands: &'a [Words], [theirs, ours]: &'a [Vec<Frame>; 2]) -> Vec<Exchange<'a>> {
    let (mut exchanges, mut queued) = (Vec::new(), Vec::new());
    for (words, (theirs, ours)) in commands.iter().zip(theirs.iter().zip(ours)) {
        let is_same_header = (theirs.kind, &theirs.text) == (ours.kind, &ours.text);
        if is_same_header && theirs.text == b"QUEUED" {
            queued.push(words);
        } else if is_same_header && words[0] == b"EXEC" {
            let results = queued.drain(..).zip(theirs.items.iter().zip(&ours.items));
            let results = results.filter(|(words, _)| !ignores_transaction(words));
            exchanges.extend(results.map(|(words, (theirs, ours))| Exchange {
                words,
                theirs,
                ours,
            }));
        } else {
            if words[0] == b"MULTI" && !theirs.is_error() {
                queued.clear();
            }
            exchanges.push(Exchange {
                words,
                theirs,
                ours,
            });
        }
    }
    exchanges
}

fn keep_payloads(exchanges: &[Exchange<'_>], generator: &mut Generator) {
    for Exchange {
        words,
        theirs,
        ours,
    } in exchanges
    {
        if words[0] == b"DUMP" && theirs.kind == b'$' {
            generator.keep_payload(&theirs.text);
            generator.keep_payload(&ours.text);
        }
    }
}

impl Differences {
    /// Returns the number of exchanges before the states may differ.
    fn compare_replies(&mut self, exchanges: &[Exchange<'_>]) -> usize {
        for (
            at,
            &Exchange {
                words,
                theirs,
                ours,
            },
        ) in exchanges.iter().enumerate()
        {
            if theirs == ours
                || may_differ(words, exchanges[at.saturating_sub(1)].theirs, theirs, ours)
            {
                continue;
            }
            let key = words.get(1);
            let related = exchanges[..=at]
                .iter()
                .filter(|earlier| key.is_none_or(|key| earlier.words.contains(key)));
            let related: Vec<_> = related.rev().take(SHOWN).collect();
            let kind = format!(
                "{} ({}, {})",
                shown(&words[..1]),
                category(theirs),
                category(ours)
            );
            self.note(
                kind,
                related.into_iter().rev(),
                [theirs, ours].map(Frame::to_string),
            );
            if !(theirs.is_error() && ours.is_error()) {
                return at;
            }
        }
        exchanges.len()
    }

    /// Reads the events of a round, and compares those of the first `agreed` exchanges.
    fn compare_events(
        &mut self,
        exchanges: &[Exchange<'_>],
        agreed: usize,
        subscribers: &mut [Connection; 2],
    ) {
        let mut seen = 0;
        for group in exchanges.split_inclusive(|exchange| exchange.words[0] == MARK[0].as_bytes()) {
            let events = subscribers.each_mut().map(events_before_mark);
            seen += group.len();
            let is_exact = !group
                .iter()
                .any(|exchange| events_may_differ(exchange.words));
            if seen <= agreed && is_exact && events[0] != events[1] {
                let kind = format!("events of {}", shown(&group[0].words[..1]));
                self.note(kind, group[..group.len() - 1].iter(), events);
            }
        }
    }

    fn note<'a>(
        &mut self,
        kind: String,
        history: impl Iterator<Item = &'a Exchange<'a>>,
        [theirs, ours]: [String; 2],
    ) {
        let lines = history.map(|step| {
            format!(
                "    {:.300} => {:.60}",
                shown(step.words),
                step.theirs.to_string()
            )
        });
        let history = lines.collect::<Vec<_>>().join("\n");
        let example =
            format!("{history}\n  redis-server: {theirs:.1000}\n  this server:  {ours:.1000}");
        let (count, shortest) = self.0.entry(kind).or_default();
        *count += 1;
        if shortest.is_empty() || example.len() < shortest.len() {
            *shortest = example;
        }
    }
}

/// The next events, by key: those of different ranges come in no promised order.
fn events_before_mark(subscriber: &mut Connection) -> String {
    let messages = std::iter::repeat_with(|| subscriber.read().items);
    let mut events: Vec<_> = messages
        .take_while(|message| message[2].text != MARK[1].as_bytes())
        .collect();
    events.sort_by(|a, b| a[2].cmp(&b[2]));
    let events = events
        .iter()
        .map(|message| format!("{} {}", message[2], message[3]));
    events.collect::<Vec<_>>().join(", ")
}

/// The kind of a reply, and of an error its first words.
fn category(reply: &Frame) -> String {
    match reply.is_error() {
        true => format!("{:.32}", reply.to_string()),
        false => reply.kind.escape_ascii().to_string(),
    }
}

fn shown(words: &[Vec<u8>]) -> String {
    let words = words.iter().map(|word| match word.is_empty() {
        true => "\"\"".to_owned(),
        false => format!("{:.150}", word.escape_ascii().to_string()),
    });
    words.collect::<Vec<_>>().join(" ")
}
