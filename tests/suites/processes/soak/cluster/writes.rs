//! Random pipelines. They share a few keys, so that each feature operates on values that the others have written.

use std::io;

use trilith_store::random::Random;
use trilith_tests::{Client, Reply};

use crate::archive::types::workload::{NEWER_WRITES, RARE_WRITES, WRITES, generate};

pub type Command = Vec<Vec<u8>>;

/// Chunked strings, large removals, deadlines that pass during a round, and reads among the writes.
#[rustfmt::skip]
const EXTRA_TEMPLATES: &[&str] = &[
    "SETRANGE $string 65530 $e", "SETRANGE $string 9000 $e", "SETBIT $string 700000 1", "INCR $string",
    "BITFIELD $string INCRBY u16 16380 $n", "GETEX $string PX 300",
    "LPOP $list 200", "LTRIM $list 100 -100", "SPOP $set 200", "ZPOPMIN $zset 200", "ZREMRANGEBYRANK $zset 50 -50",
    "PEXPIRE $key 30", "PEXPIRE $key 2500", "HPEXPIRE $hash 30 FIELDS 2 $n $n", "HSETEX $hash PX 2500 FIELDS 2 $n $n $e $e",
    "GET $string", "HGETALL $hash", "LRANGE $list 0 -1", "ZRANGE $zset 0 -1", "DUMP $key", "SCAN 0", "DBSIZE", "RANDOMKEY",
];

/// Command prefixes, each of which is followed by `BULK_PAIRS` pairs of numbers.
#[rustfmt::skip]
const BULK_PREFIXES: &[&str] = &[
    "RPUSH $list", "SADD $set", "ZADD $zset", "HSET $hash", "XADD $stream *",
    "HSETEX $hash PX 500 FIELDS 200", "HSETEX $hash EX 90000 FIELDS 200",
];
const BULK_PAIRS: usize = 200;

/// Commands that change one node's collection limits. With the first, values of 4 kB are built incrementally.
const LIMIT_COMMANDS: &[&str] = &[
    "DEBUG COLLECTION-LIMITS 0 64",
    "DEBUG COLLECTION-LIMITS 200 128",
    "DEBUG COLLECTION-LIMITS 4095 1024",
];

/// A script that runs the commands in its arguments. Each command is preceded by its argument count.
const SCRIPT: &str = "
    local replies, at = {}, 1
    while at <= #ARGV do
        local last = at + ARGV[at]
        replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, last))
        at = last + 1
    end
    return replies";

/// The errors that random arguments cause.
const EXPECTED_ERRORS: &[&str] = &[
    "WRONGTYPE",
    "NOGROUP",
    "BUSYGROUP",
    "ERR no such key",
    "ERR index out of range",
    "ERR value is not an integer",
    "ERR hash value is not a",
    "ERR increment or decrement would overflow",
    "ERR resulting score is not a number",
    "ERR source and destination objects are the same",
    "ERR Key should be of string type",
    "ERR The ID specified in XADD",
    "ERR The XGROUP subcommand requires the key",
];

/// Enough keys that the cache would take several times `max-data`.
const CACHE_KEYS: u64 = 10_000;
const MAX_CACHED_BYTES: usize = 12_000;

pub fn parse_command(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}

pub fn as_transaction(commands: Vec<Command>) -> Vec<Command> {
    let [multi, exec] = ["MULTI", "EXEC"].map(parse_command);
    [vec![multi], commands, vec![exec]].concat()
}

pub fn as_script(commands: Vec<Command>) -> Vec<Command> {
    let mut eval = Vec::from(["EVAL", SCRIPT, "0"].map(Vec::from));
    for command in commands {
        eval.push(command.len().to_string().into());
        eval.extend(command);
    }
    vec![eval]
}

/// Whether a fault may cause this error, and the error guarantees that nothing was written.
pub fn is_clean_rejection(error: &str) -> bool {
    let codes = ["TRYAGAIN", "NOREPLICAS", "READONLY", "CLUSTERDOWN"];
    codes.iter().any(|code| error.starts_with(code))
}

fn random_commands(rng: &mut Random) -> Vec<Command> {
    match rng.below(1000) {
        0 => generate(RARE_WRITES, rng),
        1..40 => {
            let mut commands = generate(BULK_PREFIXES, rng);
            commands[0].extend((0..2 * BULK_PAIRS).map(|_| rng.below(2000).to_string().into()));
            commands
        }
        40..250 => generate(EXTRA_TEMPLATES, rng),
        250..400 => generate(NEWER_WRITES, rng),
        _ => generate(WRITES, rng),
    }
}

/// Sends one pipeline of commands, transactions and scripts.
pub fn send_mixed(client: &mut Client, rng: &mut Random) -> io::Result<()> {
    let mut pipeline = Vec::new();
    if rng.below(50) == 0 {
        pipeline = generate(LIMIT_COMMANDS, rng);
    }
    for _ in 0..=rng.below(6) {
        let commands = Vec::from_iter((0..=rng.below(6)).flat_map(|_| random_commands(rng)));
        pipeline.extend(match rng.below(6) {
            _ if commands.contains(&parse_command("MULTI")) => commands,
            0 => as_transaction(commands),
            1 => as_script(commands),
            2 => as_transaction(as_script(commands)),
            _ => commands,
        });
    }
    send_checked(client, &pipeline)
}

/// Reads and replaces a key with a TTL, which keeps the nodes evicting.
pub fn send_cache_update(client: &mut Client, rng: &mut Random) -> io::Result<()> {
    send_checked(client, &cache_commands(rng))
}

/// Writes more than `max-data`.
pub fn fill_cache(client: &mut Client, rng: &mut Random) -> io::Result<()> {
    for _ in 0..CACHE_KEYS / 40 {
        let pipeline = Vec::from_iter((0..10).flat_map(|_| cache_commands(rng)));
        send_checked(client, &pipeline)?;
    }
    Ok(())
}

fn cache_commands(rng: &mut Random) -> [Command; 3] {
    let key = rng.below(CACHE_KEYS);
    let mut set = parse_command(&format!("SETEX cached:{key} 90000"));
    let length = rng.index(MAX_CACHED_BYTES);
    set.push((0..length).map(|_| b'a' + rng.below(26) as u8).collect());
    let get = parse_command(&format!("GET cached:{key}"));
    [parse_command("SELECT 2"), get, set]
}

fn send_checked(client: &mut Client, pipeline: &[Command]) -> io::Result<()> {
    for (command, reply) in pipeline.iter().zip(client.pipeline(pipeline)?) {
        check_errors(command, &reply);
    }
    Ok(())
}

fn check_errors(command: &Command, reply: &Reply) {
    match reply {
        Reply::Array(items) => items.iter().for_each(|item| check_errors(command, item)),
        Reply::Error(error) => {
            let is_expected = EXPECTED_ERRORS.iter().any(|text| error.starts_with(text));
            let name = command[0].escape_ascii();
            let is_fault = is_clean_rejection(error) || error.starts_with("UNKNOWN");
            assert!(is_expected || is_fault, "{name}: {error}");
        }
        _ => {}
    }
}
