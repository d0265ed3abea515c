//! Tests that the effects of entries do not depend on their grouping into apply batches, or on in-place overwrites.

use super::*;
use trilith_redis::collection::Limits;
use trilith_redis::command::testing::parse;
use trilith_redis::command::{ApplyParams, Quota, Transaction, payload_with_params};
use trilith_store::db::Range;

const RANGE: RangeId = 5;

/// Command templates: `@` stands for a key, `#` for a small number, and `$` for a string of random length.
const COMMANDS: [&str; 26] = [
    "SET @s $",
    "SET @s $ PX #0",
    "APPEND @s $",
    "PEXPIRE @s #0",
    "INCR @n",
    "HSET @h f# $",
    "HSET @h f# $ g# $",
    "HDEL @h f#",
    "LPUSH @l $",
    "RPUSH @l $ $",
    "RPOP @l",
    "LPOP @l 2",
    "LMOVE @l @l LEFT RIGHT",
    "SADD @t m# n# o#",
    "SPOP @t",
    "SUNIONSTORE @t @t @t",
    "ZADD @z # m#",
    "ZINCRBY @z # n#",
    "ZPOPMIN @z",
    "XADD @x MAXLEN 50 * f $",
    "RENAME @h @hh",
    "COPY @z @zz REPLACE",
    "LPUSH @s wrong",
    // This command and a few others exceed the quota.
    "SETRANGE @s 90000 $",
    "ZRANGESTORE @z @z 0 -1",
    "DEL @l",
];

fn random_command(rng: &mut Random, tag: &str) -> Command {
    let pattern = COMMANDS[rng.index(COMMANDS.len())];
    let fill = |letter| match letter {
        '@' => format!("{tag}{}", rng.below(3)),
        '#' => (1 + rng.below(60)).to_string(),
        '$' => "v".repeat(1 + rng.index(90)),
        other => other.to_string(),
    };
    parse(&pattern.chars().map(fill).collect::<String>()).unwrap()
}

fn random_log(seed: u64) -> Vec<Arc<Entry>> {
    let mut rng = Random::new(seed);
    let tag = String::from_utf8(key(RANGE, 0).into()).unwrap();
    let params = ApplyParams {
        limits: Limits {
            packed_bytes: 300,
            chunk_bytes: 128,
        },
        ..ApplyParams::with_quota(Quota::Memory(24 << 10))
    };
    let next = |index| {
        let command = match rng.below(400) {
            0 => Command::FlushAll,
            1..30 => {
                let commands = (0..4).map(|_| random_command(&mut rng, &tag)).collect();
                Command::Exec(Transaction::new(Vec::new(), commands).into())
            }
            _ => random_command(&mut rng, &tag),
        };
        let payload = payload_with_params(&command, Some(params));
        entry(1, index, Content::Command(payload))
    };
    (1..=2_000).map(next).collect()
}

type StoredRecords = Vec<(Vec<u8>, Vec<u8>, u64)>;

async fn records(pin: &trilith_store::db::Pin<FaultyStorage, TestRuntime>) -> StoredRecords {
    let (mut scan, mut all) = (pin.scan(Range::all()).unwrap(), Vec::new());
    while let Some((key, value)) = scan.next().await.unwrap() {
        let (key, value) = (key.to_vec(), value.to_vec());
        all.push((key, value, scan.deadline_ms()));
    }
    all
}

#[test]
fn stored_records_do_not_depend_on_apply_batch_size() {
    for seed in 1..=4 {
        let (log, mut rng) = (random_log(seed), Random::new(seed));
        // The reference replica applies one entry at a time, and a pin prevents in-place overwrites.
        let reference = Process::with_ranges(&[RANGE]);
        let batching = Process::with_ranges(&[RANGE]);
        let (mut remaining, mut pins) = (&log[..], Vec::new());
        while !remaining.is_empty() {
            let len = remaining.len().min(1 + rng.index(150));
            let batch = remaining.split_off(..len).unwrap();
            let apply_one = |entry: &Arc<Entry>| {
                let _pin = reference.store.ranges().pin();
                reference.apply(RANGE, std::slice::from_ref(entry))
            };
            reference.log(RANGE, &as_records(batch));
            let expected: Vec<Reply> = batch.iter().flat_map(apply_one).collect();
            (batching.store.ranges()).set_max_apply_batch_entries(1 + rng.index(64));
            batching.log(RANGE, &as_records(batch));
            assert_eq!(batching.apply(RANGE, batch), expected, "seed {seed}");
            let counts = |process: &Process| process.store.ranges().counts(RANGE);
            assert_eq!(counts(&batching), counts(&reference));
            let state = reference.block_on(records(&reference.store.ranges().pin()));
            pins.push((batching.store.ranges().pin(), state));
            // Older pins still read their original state.
            for (pin, state) in &pins {
                assert!(batching.block_on(records(pin)) == *state, "seed {seed}");
            }
            pins.retain(|_| rng.below(3) == 0);
            if rng.below(8) == 0 {
                batching.flush();
            }
        }
    }
}

/// Sets one key `times` times, in apply batches of one entry.
fn overwrite(process: &Process, times: u64) {
    let write = set(RANGE, 0, &[7; 100]);
    process.store.ranges().set_max_apply_batch_entries(1);
    let entries = Vec::from_iter((1..=times).map(|index| command(1, index, &write)));
    for chunk in entries.chunks(500) {
        process.commit(RANGE, chunk);
    }
}

fn with_large_wal_segment() -> Process {
    let options = Options {
        segment_bytes: 64 << 20,
        ..options(Sync::No)
    };
    Process::bootstrap_with(&[RANGE], &two_voters(), options)
}

#[test]
fn overwrites_do_not_fill_the_memtable() {
    let process = with_large_wal_segment();
    // Without in-place overwrites, these writes would fill the memtable twice.
    overwrite(&process, 6_000);
    process.runtime.advance(Duration::from_secs(1));
    assert_eq!(process.store.ranges().progress()[&RANGE].flushed, 0);
}

#[test]
fn a_memtable_is_flushed_before_overwrites_make_replay_long() {
    let process = with_large_wal_segment();
    overwrite(&process, 25_000);
    process.runtime.advance(Duration::from_secs(1));
    let replayed = process.kill().range(RANGE).entries.len();
    assert!(replayed < 12_000, "{replayed}");
}
