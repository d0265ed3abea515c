//! The workloads: the data of each, and the commands that its clients repeat.
//!
//! Commands are written with the placeholders of [`super::batch`]. An iteration must never get a nil reply, and its writes
//! must change the data: Redis does not log a write that changes nothing.

/// Commands modelled on one use of Redis.
pub struct Workload {
    /// The workload's name on the command line and in reports.
    pub name: &'static str,
    pub description: &'static str,
    /// A script that is loaded first. `<sha>` stands for its digest.
    pub script: Option<&'static str>,
    /// The commands that create one item.
    pub fill: &'static [&'static str],
    /// The commands that a client repeats, each time for a random item.
    pub iteration: &'static [&'static str],
    /// Iterations that a client sends before it waits for their replies.
    pub iterations_per_batch: usize,
    /// The weight of one item against `--keys`, so that workloads with large items get fewer of them.
    pub keys_per_item: u64,
    /// Whether a cluster accepts the commands, because none spans hash slots.
    pub is_single_slot: bool,
}

impl Workload {
    /// Commands per round trip.
    pub fn pipeline(&self) -> usize {
        self.iteration.len() * self.iterations_per_batch
    }
}

/// Commands that read the first item of [`SET_PIPELINED`] and of [`LEADERBOARD`].
pub const GET_FIRST_KEY: &[&str] = &["GET", "key:000000000"];
pub const GET_FIRST_SCORE: &[&str] = &["ZSCORE", "board", "player:000000000"];

/// The size of a string's key and value.
pub const STRING_BYTES: u64 = 113;

const GET: &str = "GET key:<item>";
const SET: &str = "SET key:<item> <text:100>";
const HSET: &str = "HSET hash:<group> field:<index> <text:20>";
const RATE_LIMIT: &str = "EVALSHA <sha> 1 limit:<group> 600000";
pub const RATE_LIMIT_SCRIPT: &str = "local count = redis.call('INCR', KEYS[1]) \
    redis.call('PEXPIRE', KEYS[1], ARGV[1]) \
    return {count, redis.call('PTTL', KEYS[1])}";

/// The pipelined SET workload, which also supplies the defaults of the other workloads.
pub const SET_PIPELINED: Workload = Workload {
    name: "set-pipelined",
    description: "SET of 100 bytes",
    script: None,
    fill: &[SET],
    iteration: &[SET],
    iterations_per_batch: 16,
    keys_per_item: 1,
    is_single_slot: true,
};

pub const LEADERBOARD: Workload = Workload {
    name: "leaderboard",
    description: "ZADD of new scores in one large sorted set",
    fill: &["ZADD board <random> player:<item>"],
    iteration: &["ZADD board <random> player:<item>"],
    ..SET_PIPELINED
};

/// All workloads, in the order of the report.
pub static WORKLOADS: &[Workload] = &[
    Workload {
        name: "get",
        description: "GET of 100 bytes",
        iteration: &[GET],
        iterations_per_batch: 1,
        ..SET_PIPELINED
    },
    Workload {
        name: "set",
        iterations_per_batch: 1,
        ..SET_PIPELINED
    },
    Workload {
        name: "get-pipelined",
        description: "GET of 100 bytes",
        iteration: &[GET],
        ..SET_PIPELINED
    },
    SET_PIPELINED,
    Workload {
        name: "set-ttl",
        description: "SET with EX",
        iteration: &["SET key:<item> <text:100> EX 3600"],
        ..SET_PIPELINED
    },
    Workload {
        name: "mixed",
        description: "GET and SET, alternating",
        iteration: &["GET key:<other-item>", SET],
        iterations_per_batch: 8,
        ..SET_PIPELINED
    },
    Workload {
        name: "counters",
        description: "INCR",
        fill: &["INCR counter:<item>"],
        iteration: &["INCR counter:<item>"],
        ..SET_PIPELINED
    },
    Workload {
        name: "hash-read",
        description: "HGETALL of 16 fields",
        fill: &[HSET],
        iteration: &["HGETALL hash:<group>"],
        ..SET_PIPELINED
    },
    Workload {
        name: "hash-write",
        description: "HSET of one of 16 fields",
        fill: &[HSET],
        iteration: &[HSET],
        ..SET_PIPELINED
    },
    Workload {
        name: "sessions",
        description: "HSET, EXPIRE and HGETALL of 16 fields",
        fill: &[HSET, "EXPIRE hash:<group> 3600"],
        iteration: &[HSET, "EXPIRE hash:<group> 3600", "HGETALL hash:<group>"],
        iterations_per_batch: 4,
        ..SET_PIPELINED
    },
    Workload {
        name: "sets",
        description: "SISMEMBER and SADD on small, growing sets",
        fill: &["SADD set:<group> user:<item>"],
        iteration: &[
            "SISMEMBER set:<group> user:<item>",
            "SADD set:<group> user:<random>",
        ],
        iterations_per_batch: 8,
        ..SET_PIPELINED
    },
    Workload {
        name: "queue",
        description: "LPUSH and RPOP of 100 bytes on one long list",
        fill: &["LPUSH queue <text:100>"],
        iteration: &["LPUSH queue <text:100>", "RPOP queue"],
        iterations_per_batch: 8,
        ..SET_PIPELINED
    },
    Workload {
        name: "jobs",
        description: "LPUSH and RPOP of 1 kB on one long list",
        fill: &["LPUSH jobs <text:1000>"],
        iteration: &["LPUSH jobs <text:1000>", "RPOP jobs"],
        iterations_per_batch: 1,
        keys_per_item: 10,
        ..SET_PIPELINED
    },
    LEADERBOARD,
    Workload {
        name: "sliding-window",
        description: "ZADD, ZREMRANGEBYSCORE, ZCARD and EXPIRE on small sorted sets",
        fill: &[
            "ZADD window:<group> <now> request:<now>",
            "EXPIRE window:<group> 3600",
        ],
        iteration: &[
            "ZADD window:<group> <now> request:<now>",
            "ZREMRANGEBYSCORE window:<group> 0 <window-start>",
            "ZCARD window:<group>",
            "EXPIRE window:<group> 3600",
        ],
        iterations_per_batch: 4,
        ..SET_PIPELINED
    },
    Workload {
        name: "stream",
        description: "XADD of 100 bytes to one capped stream",
        fill: &["XADD events * payload <text:100>"],
        iteration: &["XADD events MAXLEN ~ <items> * payload <text:100>"],
        ..SET_PIPELINED
    },
    Workload {
        name: "transaction",
        description: "MULTI with HSET, INCR and LPUSH in three slots",
        fill: &[HSET],
        iteration: &[
            "MULTI",
            HSET,
            "INCR updates",
            "LPUSH outbox <text:100>",
            "EXEC",
        ],
        iterations_per_batch: 1,
        is_single_slot: false,
        ..SET_PIPELINED
    },
    Workload {
        name: "rate-limiter",
        description: "EVALSHA of a script with INCR, PEXPIRE and PTTL",
        script: Some(RATE_LIMIT_SCRIPT),
        fill: &[RATE_LIMIT],
        iteration: &[RATE_LIMIT],
        ..SET_PIPELINED
    },
];

#[cfg(test)]
mod tests {
    use super::super::batch::RequestBatch;
    use super::*;

    #[test]
    fn every_placeholder_is_known() {
        for workload in WORKLOADS {
            for commands in [workload.fill, workload.iteration] {
                RequestBatch::new(commands, 1, 100, "digest").unwrap();
            }
        }
    }
}
