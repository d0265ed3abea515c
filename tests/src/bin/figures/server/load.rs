//! redis-benchmark's SET and GET, and commands on small collections, on both servers by turns.

use std::io;

use trilith_tests::process::processor_time;

use super::Options;
use super::line::{Aim, Line, Unit};
use crate::benchmark::{Benchmark, HSET, Measured, SADD, SMALL, ZADD, command_of};
use crate::options::Appendfsync;
use crate::progress::Progress;
use crate::servers::Which;

/// What is measured, and what is to be reached.
struct Test {
    name: &'static str,
    is_on_collections: bool,
    appendfsync: Appendfsync,
    pipeline: usize,
    /// Requests, for each that the options have.
    requests: f64,
    speed: Aim,
    p99: Option<Aim>,
    processor: Option<Aim>,
}

const fn single(name: &'static str) -> Test {
    Test {
        name,
        is_on_collections: false,
        appendfsync: Appendfsync::Everysec,
        pipeline: 1,
        requests: 1.0,
        speed: Aim::TimesAtLeast(1.0),
        p99: Some(Aim::TimesAtMost(1.0)),
        processor: Some(Aim::TimesAtMost(1.0)),
    }
}

const fn pipelined(name: &'static str) -> Test {
    Test {
        pipeline: 16,
        requests: 4.0,
        speed: Aim::TimesAtLeast(1.3),
        p99: None,
        processor: Some(Aim::TimesAtMost(0.75)),
        ..single(name)
    }
}

const fn collection(name: &'static str, requests: f64) -> Test {
    Test {
        is_on_collections: true,
        pipeline: 16,
        requests,
        p99: None,
        processor: None,
        ..single(name)
    }
}

/// Those that sync alike lie side by side: one server runs them all.
static TESTS: [Test; 12] = [
    single("set"),
    single("get"),
    pipelined("set"),
    pipelined("get"),
    collection("LPUSH list:### #", 0.4),
    collection("LRANGE list:### 0 9", 0.4),
    // Fewer pops than there are elements.
    collection("RPOP list:###", 0.2),
    collection(SADD, 0.4),
    collection(HSET, 0.4),
    collection(ZADD, 0.4),
    collection("ZPOPMIN zset:###", 0.15),
    Test {
        appendfsync: Appendfsync::Always,
        requests: 0.2,
        speed: Aim::TimesAtLeast(1.5),
        p99: None,
        processor: None,
        ..single("set")
    },
];

/// One test of one server.
struct Found {
    measured: Measured,
    /// Of the server, for each command.
    processor_us: f64,
}

/// Four lines a test.
pub fn run(options: &Options, progress: &Progress) -> io::Result<Vec<Line>> {
    let is_wanted = |test: &&Test| !(options.strings_only && test.is_on_collections);
    let tests: Vec<&Test> = TESTS.iter().filter(is_wanted).collect();
    let mut rounds = Vec::new();
    for round in 0..options.rounds {
        let mut found = [Vec::new(), Vec::new()];
        for turn in 0..2 {
            let server = (round + turn) % 2;
            let name = Which::NAMES[server];
            progress.say(format!("round {}: {name}", round + 1));
            found[server] = measure(options, &tests, name)?;
            progress.step();
        }
        rounds.push(found);
    }
    let lines = tests.iter().enumerate();
    Ok(lines
        .flat_map(|(at, test)| test.lines(&rounds, at))
        .collect())
}

fn measure(options: &Options, tests: &[&Test], name: &str) -> io::Result<Vec<Found>> {
    let mut found = Vec::new();
    for tests in tests.chunk_by(|a, b| a.appendfsync == b.appendfsync) {
        let directory = tempfile::tempdir()?;
        let server = Which::start(name, directory.path(), tests[0].appendfsync, &[])?;
        server.fill(options.keys, options.value_bytes)?;
        for test in tests {
            found.push(test.run(options, &server)?);
            // What one test has left to do is not for the next one to wait for.
            server.await_rest()?;
        }
    }
    Ok(found)
}

impl Test {
    fn run(&self, options: &Options, server: &Which) -> io::Result<Found> {
        let benchmark = Benchmark {
            tests: self.name,
            requests: (options.requests as f64 * self.requests) as u64,
            clients: options.clients,
            pipeline: self.pipeline,
            keys: if self.is_on_collections {
                SMALL
            } else {
                options.keys
            },
            value_bytes: options.value_bytes,
        };
        let before = processor_time(server.pid())?;
        let measured = benchmark.run_one(server.address())?;
        let worked = processor_time(server.pid())?.saturating_sub(before);
        Ok(Found {
            measured,
            processor_us: worked.as_secs_f64() * 1e6 / benchmark.requests as f64,
        })
    }

    fn title(&self) -> String {
        let synced = match self.appendfsync {
            Appendfsync::Always => ", each synced",
            _ => "",
        };
        format!("{} -P {}{synced}", command_of(self.name), self.pipeline)
    }

    /// This test's lines; it is the one `at` this place.
    fn lines(&self, rounds: &[[Vec<Found>; 2]], at: usize) -> [Line; 4] {
        let line = |what: &str, unit, aim, of: fn(&Found) -> f64| {
            let figures = |server: usize| -> Vec<f64> {
                let rounds = rounds.iter();
                rounds.map(|round| of(&round[server][at])).collect()
            };
            Line {
                what: format!("{}: {what}", self.title()),
                unit,
                trilith: figures(0),
                redis: figures(1),
                aim,
            }
        };
        [
            line("a second", Unit::PerSecond, Some(self.speed), |found| {
                found.measured.per_second
            }),
            line("p50", Unit::Milliseconds, None, |found| {
                found.measured.p50_ms
            }),
            line("p99", Unit::Milliseconds, self.p99, |found| {
                found.measured.p99_ms
            }),
            line(
                "processor time each",
                Unit::Microseconds,
                self.processor,
                |found| found.processor_us,
            ),
        ]
    }
}
