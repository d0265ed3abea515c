//! What is compared: each section's servers, data and workloads.

use std::io;
use std::net::SocketAddr;

use super::clients::{self, Caller, Script};
use super::report::Speed;
use super::servers::{Kind, Setup};
use super::{Options, large};
use crate::benchmark::{Benchmark, HGET, HSET, KEY_BYTES, SADD, SMALL, ZADD, command_of};
use crate::options::Appendfsync;

/// Commands that a client with a pipeline sends in one piece.
pub const PIPELINE: usize = 16;

/// How many times the memory budget the strings of [`Section::Cold`] are.
const COLD_TIMES: u64 = 10;

/// A rate limiter's script, without a blank, and the command that runs it by its SHA-1.
const SCRIPT: &str = "redis.call('INCR',KEYS[1]);redis.call('PEXPIRE',KEYS[1],600000);return(redis.call('PTTL',KEYS[1]))";
const EVALSHA: &str = "EVALSHA d2bcd019d8272256e96ec4a36945f736ad2cac35 1 limit:###";

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub enum Section {
    /// SET and GET, one by one and pipelined
    Strings,
    /// SET with every write synced
    Synced,
    /// The first reply after kill -9, with every write synced
    Restart,
    /// SET and GET with ten times as much data as memory, beside Kvrocks
    Cold,
    /// Small hashes, sets and sorted sets
    Small,
    /// A script with three calls on one small key
    Scripts,
    /// A large list, sorted set, hash and stream, beside Redis and Kvrocks
    Large,
    /// The same with little memory, beside Kvrocks
    LargeCold,
}

impl Section {
    pub fn is_for(self, server: Kind) -> bool {
        match server {
            Kind::Trilith | Kind::Kvrocks => true,
            Kind::Baseline => !matches!(
                self,
                Self::Small | Self::Scripts | Self::Large | Self::LargeCold
            ),
            Kind::Redis => !self.is_cold(),
            Kind::Valkey => !self.is_cold() && self != Self::Large,
        }
    }

    fn is_cold(self) -> bool {
        matches!(self, Self::Cold | Self::LargeCold)
    }

    pub fn setup(self, options: &Options) -> Setup {
        Setup {
            appendfsync: match self {
                Self::Synced | Self::Restart => Appendfsync::Always,
                _ => Appendfsync::Everysec,
            },
            memory_mib: self
                .is_cold()
                .then_some(options.cold_memory_mib)
                .or(options.memory_mib),
        }
    }

    /// How many numbers redis-benchmark chooses from.
    fn keys(self, options: &Options) -> u64 {
        match self {
            Self::Cold => {
                COLD_TIMES * (options.cold_memory_mib << 20)
                    / (KEY_BYTES + options.value_bytes as u64)
            }
            Self::Small | Self::Scripts => SMALL,
            _ => options.keys,
        }
    }

    pub fn title(self, options: &Options) -> String {
        let data = match self {
            Self::Small => format!("{} collections of up to {SMALL} elements", SMALL.pow(3)),
            Self::Scripts => format!("INCR, PEXPIRE and PTTL in a script, {} keys", SMALL.pow(3)),
            Self::Large | Self::LargeCold => large::describe(options),
            _ => format!(
                "{} keys, values of {} bytes",
                self.keys(options),
                options.value_bytes
            ),
        };
        let setup = self.setup(options);
        let budget = setup
            .memory_mib
            .map(|mib| format!(", a budget of {mib} MiB"));
        format!(
            "{data}{}, `{}`",
            budget.unwrap_or_default(),
            setup.appendfsync.name()
        )
    }

    pub fn fill(self, address: SocketAddr, options: &Options) -> io::Result<()> {
        let pair = |number| format!("key:{number:012} {}", clients::value(number, options));
        match self {
            Self::Small => {
                // So that HGET finds nearly every field.
                let sets = Benchmark {
                    requests: 3 * SMALL.pow(4),
                    ..self.benchmark(HSET, 4 * PIPELINE, options)
                };
                sets.run_one(address).map(drop)
            }
            Self::Scripts => Caller::connect(address)?
                .call([format!("SCRIPT LOAD {SCRIPT}")])
                .map(drop),
            Self::Large | Self::LargeCold => large::fill(address, options),
            _ => clients::fill(address, "MSET", clients::AT_ONCE, self.keys(options), pair),
        }
    }

    pub fn workloads(self, options: &Options) -> Vec<Workload> {
        let (tests, pipelines): (&[&str], &[usize]) = match self {
            Self::Strings | Self::Cold => (&["set", "get"], &[1, PIPELINE]),
            Self::Synced => (&["set"], &[1]),
            Self::Small => (&[HSET, HGET, SADD, ZADD], &[1, PIPELINE]),
            Self::Scripts => (&[EVALSHA], &[PIPELINE]),
            Self::Restart => return Vec::new(),
            Self::Large | Self::LargeCold => return large::workloads(options),
        };
        let mut workloads = Vec::new();
        for &pipeline in pipelines {
            for test in tests {
                let benchmark = self.benchmark(test, pipeline, options);
                workloads.push(Workload {
                    name: format!("{}, `-P {pipeline}`", command_of(test)),
                    load: Load::Benchmark(benchmark),
                });
            }
        }
        workloads
    }

    /// With ten batches for each client.
    fn benchmark(self, tests: &'static str, pipeline: usize, options: &Options) -> Benchmark {
        Benchmark {
            tests,
            requests: 10 * u64::from(options.clients) * pipeline as u64,
            clients: options.clients.into(),
            pipeline,
            keys: self.keys(options),
            value_bytes: options.value_bytes,
        }
    }
}

/// One row of a table.
pub struct Workload {
    pub name: String,
    pub load: Load,
}

pub enum Load {
    /// redis-benchmark, with the least number of requests.
    Benchmark(Benchmark),
    /// So many clients that repeat a script.
    Clients(u16, Script),
}

impl Workload {
    /// Commands a second, roughly, where a turn needs that: redis-benchmark runs for a count, not for a time.
    pub fn estimate_rate(&self, address: SocketAddr) -> io::Result<f64> {
        match &self.load {
            Load::Benchmark(benchmark) => {
                // Its own figure is infinite for a run of less than a millisecond.
                let most = benchmark.requests as f64 * 1e3;
                Ok(benchmark.run_one(address)?.per_second.min(most))
            }
            Load::Clients(..) => Ok(0.0),
        }
    }

    /// One turn of a server that runs about `rate` commands a second.
    pub fn run(
        &self,
        address: SocketAddr,
        round: usize,
        rate: f64,
        options: &Options,
    ) -> io::Result<Speed> {
        match &self.load {
            Load::Benchmark(benchmark) => {
                let requests = benchmark
                    .requests
                    .max((rate * options.turn().as_secs_f64()) as u64);
                let measured = Benchmark {
                    requests,
                    ..*benchmark
                }
                .run_one(address)?;
                Ok(Speed {
                    commands: requests,
                    per_second: measured.per_second.min(requests as f64 * 1e3),
                    p99_ms: measured.p99_ms,
                })
            }
            Load::Clients(count, script) => clients::run(address, *count, *script, round, options),
        }
    }
}
