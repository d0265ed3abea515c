//! Model test of all collection types across splits, flushes, compactions, crashes, replay and garbage collection.

mod model;

use std::time::Duration;

use futures_lite::future;
use trilith::storage::faulty::CrashMode;
use trilith::{FaultyStorage, Options, Runtime, Sync};
use trilith_redis::collection::Limits;
use trilith_redis::command::Reply;
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;

use super::support::node::{Node, command};
use model::{DATABASES, Key, Model, Operation};

/// The tag (third byte) of a garbage marker's internal key. Chunks have higher tags, so every record with this tag or a
/// higher one must be gone once all collections have been deleted and swept.
const GARBAGE_TAG: u8 = 33;

async fn open(storage: &FaultyStorage, runtime: &TestRuntime) -> Node {
    let options = Options {
        sync: Sync::Always,
        memory_bytes: 8 << 20,
        memtable_bytes: Some(64 << 10),
        segment_bytes: 64 << 10,
        large_value_bytes: 512,
        ..Options::default()
    };
    let opening = Node::open(storage.clone(), runtime.clone(), options);
    opening.await.unwrap()
}

/// Flattens a reply into space-separated text. Unordered replies are sorted.
fn flatten_reply(reply: &Reply) -> String {
    let mut parts: Vec<String> = match reply {
        Reply::Simple(text) => return text.to_string(),
        Reply::Int(number) => return number.to_string(),
        Reply::Bulk(bytes) | Reply::Double(bytes) => return String::from_utf8_lossy(bytes).into(),
        Reply::Null | Reply::NullArray => Vec::new(),
        Reply::Array(items) | Reply::Set(items) => items.iter().map(flatten_reply).collect(),
        Reply::Map(pairs) | Reply::Pairs(pairs) => pairs
            .iter()
            .map(|(first, second)| format!("{} {}", flatten_reply(first), flatten_reply(second)))
            .collect(),
        other => return format!("{other:?}"),
    };
    if matches!(reply, Reply::Set(_) | Reply::Map(_)) {
        parts.sort();
    }
    parts.join(" ")
}

/// Runs `operations` as one pipeline. Returns a description of the first unexpected reply as the error.
async fn run(node: &Node, operations: &[Operation]) -> Result<(), String> {
    let commands = operations.iter().map(|operation| {
        let line = operation.line.replace('@', &operation.key.name());
        command(&Vec::from_iter(line.split(' ').map(str::as_bytes)))
            .in_database(operation.key.database)
    });
    let replies = node.run(commands.collect()).await;
    for (operation, found) in operations.iter().zip(replies.iter().map(flatten_reply)) {
        let Operation { key, line, reply } = operation;
        if found != *reply {
            return Err(format!("{key:?} {line}: {found} instead of {reply}"));
        }
    }
    Ok(())
}

async fn compare_with_model(node: &Node, model: &Model) -> Result<(), String> {
    let count_in = |database| {
        let keys = model.keys.keys();
        keys.filter(|key| key.database == database).count()
    };
    let sizes = DATABASES.map(|database| Operation {
        key: Key::all().find(|key| key.database == database).unwrap(),
        line: "DBSIZE".into(),
        reply: count_in(database).to_string(),
    });
    let reads = Key::all().map(|key| model.read(key));
    run(node, &Vec::from_iter(reads.chain(sizes))).await
}

/// Runs random commands, and may cancel the last one in flight. Returns the model from before the cancelled command, or the
/// current model if all completed.
async fn run_workload(
    node: &Node,
    runtime: &TestRuntime,
    model: &mut Model,
    random: &mut Random,
) -> Model {
    for _ in 0..random.below(200) {
        let mut operations = Vec::new();
        let max_len = if random.below(16) == 0 { 40 } else { 5 };
        for _ in 0..=random.below(max_len) {
            let operation = model.next_operation(random);
            let read = (random.below(8) == 0).then(|| model.read(operation.key));
            operations.extend([operation].into_iter().chain(read));
        }
        (node.store().ranges()).set_max_apply_batch_entries(1 + random.index(16));
        run(node, &operations).await.unwrap();
        match random.below(100) {
            0 => node.store().db().flush().await.unwrap(),
            1 => node.store().db().compact().await.unwrap(),
            2..6 => runtime.sleep(Duration::from_millis(150)).await,
            _ => {}
        }
    }
    let (before, last) = (model.clone(), [model.next_operation(random)]);
    let finished = async {
        run(node, &last).await.unwrap();
        model.clone()
    };
    let interrupted = async {
        for _ in 0..random.below(6) {
            future::yield_now().await;
        }
        before
    };
    future::or(finished, interrupted).await
}

/// Returns the number of chunks and the maximum height of a sorted set's tree. The height is valid only if all sorted sets
/// are large.
async fn inspect_chunks(node: &Node) -> (usize, u8) {
    let mut records = node.store().db().scan(trilith::Range::all()).unwrap();
    let (mut chunks, mut levels) = (0, 0);
    while let Some((key, value)) = records.next().await.unwrap() {
        match key {
            [0, _, GARBAGE_TAG..=u8::MAX, ..] => chunks += 1,
            // The header ends with the tree's height.
            [0, _, 0, name @ ..] if name.ends_with(b"zset") => {
                levels = levels.max(value[value.len() - 1].saturating_add(1))
            }
            _ => {}
        }
    }
    (chunks, levels)
}

/// Starts a node, runs `body` on it, and crashes it.
fn run_then_crash<T>(
    runtime: &TestRuntime,
    storage: &mut FaultyStorage,
    crash_mode: CrashMode,
    body: impl AsyncFnOnce(&Node) -> T,
) -> T {
    let process = runtime.new_process();
    let node = runtime.block_on(open(storage, &process));
    let result = runtime.block_on(body(&node));
    process.kill();
    drop(node);
    *storage = storage.restart(crash_mode);
    result
}

/// Runs the model test for one seed. Returns the maximum tree height that [`inspect_chunks`] reported.
fn run_model_test(seed: u64, limits: &[(usize, usize)]) -> u8 {
    let (runtime, mut storage) = (TestRuntime::new(seed), FaultyStorage::new());
    let (mut model, mut random, mut levels) = (Model::default(), Random::new(seed), 0);
    for (crash, &(packed_bytes, chunk_bytes)) in
        CrashMode::all(seed..seed + 3).zip(limits.iter().cycle())
    {
        storage.set_cold_reads(random.coin_flip());
        let before = run_then_crash(&runtime, &mut storage, crash, async |node| {
            node.store().set_limits(Limits {
                packed_bytes,
                chunk_bytes,
            });
            run_workload(node, &runtime, &mut model, &mut random).await
        });
        // The comparison loads every chunk. It runs in a separate process, so that the next writes encounter uncached
        // chunks.
        storage.set_cold_reads(random.coin_flip());
        let mode = CrashMode::ProcessKilled;
        run_then_crash(&runtime, &mut storage, mode, async |node| {
            if compare_with_model(node, &model).await.is_err() {
                model = before;
                compare_with_model(node, &model).await.unwrap();
            }
            levels = levels.max(inspect_chunks(node).await.1);
        });
    }
    run_then_crash(&runtime, &mut storage, CrashMode::PowerLoss, async |node| {
        assert!(inspect_chunks(node).await.0 > 0);
        let expire = |&key| Operation {
            key,
            line: "PEXPIRE @ 50".into(),
            reply: "1".into(),
        };
        let operations = Vec::from_iter(model.keys.keys().map(expire));
        run(node, &operations).await.unwrap();
        let delay = Duration::from_millis(random.below(300));
        runtime.sleep(delay).await;
    });
    run_then_crash(&runtime, &mut storage, CrashMode::PowerLoss, async |node| {
        runtime.sleep(Duration::from_secs(20)).await;
        compare_with_model(node, &Model::default()).await.unwrap();
        assert_eq!(inspect_chunks(node).await.0, 0, "chunks were leaked");
    });
    levels
}

#[test]
fn deep_trees_agree_with_the_model() {
    let levels = (1..=3).map(|seed| run_model_test(seed, &[(0, 64)])).max();
    assert!(levels >= Some(5), "{levels:?}");
}

#[test]
fn collections_agree_with_the_model_while_the_limits_change() {
    for seed in 4..=6 {
        run_model_test(seed, &[(4095, 1024), (300, 128), (4095, 1024), (0, 64)]);
    }
}
