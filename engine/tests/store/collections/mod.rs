//! Collections of all types against a model, through splits, flushes, compactions, crashes, replays and sweeps.

mod model;

use std::time::Duration;

use futures_lite::future;
use trilith::collection::Limits;
use trilith::command::Reply;
use trilith::random::Random;
use trilith::sim::TestRuntime;
use trilith::storage::faulty::CrashMode;
use trilith::{FaultyStorage, Options, Runtime, Sync};

use super::support::node::{Node, command};
use model::{DATABASES, Key, Model, Step};

/// The third byte of an internal key is at least this in nodes, and in the notes of collections to be swept.
const GARBAGE: u8 = 33;

async fn open(storage: &FaultyStorage, runtime: &TestRuntime) -> Node {
    let options = Options {
        sync: Sync::Always,
        memory_bytes: 8 << 20,
        memtable_bytes: Some(64 << 10),
        segment_bytes: 64 << 10,
        large_value_bytes: 512,
        ..Options::default()
    };
    Node::open(storage.clone(), runtime.clone(), options)
        .await
        .unwrap()
}

/// The words of a reply; sorted where it has no order.
fn words(reply: &Reply) -> String {
    let mut parts: Vec<String> = match reply {
        Reply::Simple(text) => return text.to_string(),
        Reply::Int(number) => return number.to_string(),
        Reply::Bulk(bytes) | Reply::Double(bytes) => return String::from_utf8_lossy(bytes).into(),
        Reply::Null | Reply::NullArray => Vec::new(),
        Reply::Array(items) | Reply::Set(items) => items.iter().map(words).collect(),
        Reply::Map(pairs) | Reply::Pairs(pairs) => pairs
            .iter()
            .map(|(first, second)| format!("{} {}", words(first), words(second)))
            .collect(),
        other => return format!("{other:?}"),
    };
    if matches!(reply, Reply::Set(_) | Reply::Map(_)) {
        parts.sort();
    }
    parts.join(" ")
}

/// Runs steps as one pipeline, and describes the first wrong reply.
async fn run(node: &Node, steps: &[Step]) -> Result<(), String> {
    let commands = steps.iter().map(|step| {
        let line = step.line.replace('@', &step.key.name());
        command(&Vec::from_iter(line.split(' ').map(str::as_bytes))).in_database(step.key.database)
    });
    let replies = node.run(commands.collect()).await;
    match steps
        .iter()
        .zip(replies.iter().map(words))
        .find(|(step, found)| step.reply != *found)
    {
        Some((Step { key, line, reply }, found)) => {
            Err(format!("{key:?} {line}: {found} instead of {reply}"))
        }
        None => Ok(()),
    }
}

async fn compare(node: &Node, model: &Model) -> Result<(), String> {
    let sizes = DATABASES.map(|database| Step {
        key: Key::all().find(|key| key.database == database).unwrap(),
        line: "DBSIZE".into(),
        reply: model
            .keys
            .keys()
            .filter(|key| key.database == database)
            .count()
            .to_string(),
    });
    run(
        node,
        &Vec::from_iter(Key::all().map(|key| model.read(key)).chain(sizes)),
    )
    .await
}

/// Runs random commands, and returns the model as it was before the last, which may be under way still.
async fn work(node: &Node, runtime: &TestRuntime, model: &mut Model, random: &mut Random) -> Model {
    for _ in 0..random.below(200) {
        let mut steps = Vec::new();
        let longest = if random.below(16) == 0 { 40 } else { 5 };
        for _ in 0..=random.below(longest) {
            let step = model.step(random);
            let read = (random.below(8) == 0).then(|| model.read(step.key));
            steps.extend([step].into_iter().chain(read));
        }
        (node.store().ranges()).set_max_step_entries(1 + random.index(16));
        run(node, &steps).await.unwrap();
        match random.below(100) {
            0 => node.store().db().flush().await.unwrap(),
            1 => node.store().db().compact().await.unwrap(),
            2..6 => runtime.sleep(Duration::from_millis(150)).await,
            _ => {}
        }
    }
    let (before, last) = (model.clone(), [model.step(random)]);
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

/// The number of nodes, and the most levels of a sorted set's tree. All sorted sets must be large for the latter.
async fn survey(node: &Node) -> (usize, u8) {
    let mut records = node.store().db().scan(trilith::Range::all()).unwrap();
    let (mut nodes, mut levels) = (0, 0);
    while let Some((key, value)) = records.next().await.unwrap() {
        match key {
            [0, _, GARBAGE..=u8::MAX, ..] => nodes += 1,
            // The header ends with the tree's height.
            [0, _, 0, name @ ..] if name.ends_with(b"zset") => {
                levels = levels.max(value[value.len() - 1].saturating_add(1))
            }
            _ => {}
        }
    }
    (nodes, levels)
}

/// Starts a node, runs `body` on it, and crashes it.
fn life<T>(
    runtime: &TestRuntime,
    storage: &mut FaultyStorage,
    end: CrashMode,
    body: impl AsyncFnOnce(&Node) -> T,
) -> T {
    let process = runtime.process();
    let node = runtime.block_on(open(storage, &process));
    let result = runtime.block_on(body(&node));
    process.kill();
    drop(node);
    *storage = storage.restart(end);
    result
}

/// Returns the most levels that [`survey`] saw.
fn walk(seed: u64, limits: &[(usize, usize)]) -> u8 {
    let (runtime, mut storage) = (TestRuntime::new(seed), FaultyStorage::new());
    let (mut model, mut random, mut levels) = (Model::default(), Random::new(seed), 0);
    for (crash, &(packed_bytes, node_bytes)) in
        CrashMode::all(seed..seed + 3).zip(limits.iter().cycle())
    {
        storage.set_cold_reads(random.coin());
        let before = life(&runtime, &mut storage, crash, async |node| {
            node.store().set_limits(Limits {
                packed_bytes,
                node_bytes,
            });
            work(node, &runtime, &mut model, &mut random).await
        });
        // The comparison loads every node. It has a process of its own, so that the next writes meet cold ones.
        storage.set_cold_reads(random.coin());
        life(
            &runtime,
            &mut storage,
            CrashMode::ProcessKilled,
            async |node| {
                if compare(node, &model).await.is_err() {
                    model = before;
                    compare(node, &model).await.unwrap();
                }
                levels = levels.max(survey(node).await.1);
            },
        );
    }
    life(&runtime, &mut storage, CrashMode::PowerLoss, async |node| {
        assert!(survey(node).await.0 > 0);
        let expire = |&key| Step {
            key,
            line: "PEXPIRE @ 50".into(),
            reply: "1".into(),
        };
        run(node, &Vec::from_iter(model.keys.keys().map(expire)))
            .await
            .unwrap();
        runtime
            .sleep(Duration::from_millis(random.below(300)))
            .await;
    });
    life(&runtime, &mut storage, CrashMode::PowerLoss, async |node| {
        runtime.sleep(Duration::from_secs(20)).await;
        compare(node, &Model::default()).await.unwrap();
        assert_eq!(survey(node).await.0, 0, "nodes are left");
    });
    levels
}

#[test]
fn deep_trees_agree_with_the_model() {
    let levels = (1..=3).map(|seed| walk(seed, &[(0, 64)])).max();
    assert!(levels >= Some(5), "{levels:?}");
}

#[test]
fn collections_agree_with_the_model_while_the_limits_change() {
    for seed in 4..=6 {
        walk(seed, &[(4095, 1024), (300, 128), (4095, 1024), (0, 64)]);
    }
}
