//! Reads where memory holds a fifth of the data. Redis has no such thing.

use std::io;

use super::Options;
use super::line::{Aim, Line, Unit};
use crate::benchmark::{Benchmark, KEY_BYTES};
use crate::options::Appendfsync;
use crate::progress::Progress;
use crate::servers::Which;

/// How many times the budget the data is.
const TIMES: u64 = 5;

const P99_MOST_MS: f64 = 5.0;

pub fn run(options: &Options, progress: &Progress) -> io::Result<Line> {
    let pair_bytes = KEY_BYTES + options.value_bytes as u64;
    let keys = TIMES * (options.memory_mib << 20) / pair_bytes;
    progress.say(format!("{keys} keys, {TIMES} times what memory may hold"));
    let memory = format!("{}mb", options.memory_mib);
    let directory = tempfile::tempdir()?;
    let arguments = ["--memory", memory.as_str()];
    let name = Which::NAMES[0];
    let server = Which::start(name, directory.path(), Appendfsync::Everysec, &arguments)?;
    server.fill(keys, options.value_bytes)?;
    let benchmark = Benchmark {
        tests: "get",
        requests: options.requests,
        clients: options.clients,
        pipeline: 1,
        keys,
        value_bytes: options.value_bytes,
    };
    let measured = benchmark.run_one(server.address())?;
    progress.step();
    Ok(Line {
        what: format!("GET -P 1, data {TIMES}x the memory: p99"),
        unit: Unit::Milliseconds,
        trilith: vec![measured.p99_ms],
        redis: Vec::new(),
        aim: Some(Aim::AtMost(P99_MOST_MS)),
    })
}
