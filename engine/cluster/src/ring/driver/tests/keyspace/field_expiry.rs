//! Hash field expiry: in every layout, in incremental copies and in the AOF, and background removal of expired fields.

use trilith_store::random::Random;

use crate::restore;
use crate::ring::driver::tests::execution::builds_model::restore_command;
use crate::ring::driver::tests::*;

const FIELDS: u64 = 200;
/// The clock step after each iteration. Fields expire only during these steps.
const CLOCK_STEP_MS: u64 = 100_000;

/// The value and the deadline of each field.
type Model = BTreeMap<u64, (u64, Option<u64>)>;

/// Generates a random command on `h` and applies it to the model. Returns the command and its integer reply, if predicted.
fn random_command(model: &mut Model, rng: &mut Random, now_ms: u64) -> (String, Option<u64>) {
    let from = rng.below(FIELDS);
    let to = (from + [1, 3, 150][rng.index(3)]).min(FIELDS);
    let deadline_ms = now_ms + rng.below(8) * CLOCK_STEP_MS + CLOCK_STEP_MS / 2;
    let fields = expand(from..to, "a-long-field#");
    let pairs = expand(from..to, "a-long-field# 1");
    let (count, present) = (to - from, model.range(from..to).count() as u64);
    match rng.below(9) {
        0 => {
            model.extend((from..to).map(|field| (field, (1, None))));
            (format!("HSET h {pairs}"), Some(count - present))
        }
        1 | 2 => {
            model.extend((from..to).map(|field| (field, (1, Some(deadline_ms)))));
            let line = format!("HSETEX h PXAT {deadline_ms} FIELDS {count} {pairs}");
            (line, Some(1))
        }
        3 | 4 => {
            for (_, field) in model.range_mut(from..to) {
                field.1 = Some(deadline_ms);
            }
            let line = format!("HPEXPIREAT h {deadline_ms} FIELDS {count} {fields}");
            (line, None)
        }
        5 => {
            for (_, field) in model.range_mut(from..to) {
                field.1 = None;
            }
            (format!("HPERSIST h FIELDS {count} {fields}"), None)
        }
        6 => {
            model.retain(|field, _| !(from..to).contains(field));
            (format!("HDEL h {fields}"), Some(present))
        }
        7 => {
            model.entry(from).or_default().0 += 1;
            let line = format!("HINCRBY h a-long-field{from} 1");
            (line, Some(model[&from].0))
        }
        _ => ("COPY h other; DEL h; RENAME other h".into(), None),
    }
}

#[track_caller]
fn assert_matches(model: &Model, mut run: impl FnMut(&str) -> String) {
    let fields = expand(0..FIELDS, "a-long-field#");
    let list = |item: &dyn Fn(u64) -> String| {
        format!("[{}]", Vec::from_iter((0..FIELDS).map(item)).join(" "))
    };
    let value = |field| format!("${}", model.get(&field).map_or(-1, |found| found.0 as i64));
    let deadline = |field| match model.get(&field) {
        Some((_, deadline_ms)) => format!(":{}", deadline_ms.map_or(-1, u64::cast_signed)),
        None => ":-2".to_owned(),
    };
    assert_eq!(run(&format!("HMGET h {fields}")), list(&value));
    let deadlines = run(&format!("HPEXPIRETIME h FIELDS {FIELDS} {fields}"));
    assert_eq!(deadlines, list(&deadline));
    assert_eq!(run("HLEN h"), format!(":{}", model.len()));
    for (line, len) in [
        ("HKEYS h", model.len()),
        ("HSCAN h 0 COUNT 999", model.len()),
        ("HRANDFIELD h 5", model.len().min(5)),
        ("HRANDFIELD h -5", 5 * model.len().min(1)),
    ] {
        let reply = run(line);
        let found = reply
            .split([' ', '[', ']'])
            .filter_map(|word| word.strip_prefix("$a-long-field"));
        let found: Vec<u64> = found.map(|number| number.parse().unwrap()).collect();
        assert!(
            found.len() == len && found.iter().all(|field| model.contains_key(field)),
            "{line}: {reply}"
        );
    }
}

#[test]
fn packed_and_large_hashes_and_their_aof_agree_with_a_model() {
    for seed in [1, 2] {
        let mut cluster = Cluster::single_standalone_node();
        cluster.has_aof = true;
        cluster.restart(0);
        if seed == 2 {
            cluster.use_tiny_limits();
        }
        let (mut model, mut rng) = (Model::new(), Random::new(seed));
        let mut now_ms = cluster.runtime.wall_ms();
        for iteration in 0..200 {
            cluster.node(0).set_active_expiry(iteration % 40 >= 20);
            cluster.machines[0].storage.set_cold_reads(rng.coin_flip());
            let (line, expected) = random_command(&mut model, &mut rng, now_ms);
            let reply = cluster.execute(0, request(&line));
            assert!(
                expected.is_none_or(|expected| reply == Reply::Int(expected as i64)),
                "{line:.40}: {reply:?}"
            );
            if let (0, Reply::Bulk(payload)) = (iteration % 7, cluster.query(0, "DUMP h")) {
                assert_eq!(cluster.execute(0, restore_command("h", payload)), Reply::OK);
            }
            now_ms += CLOCK_STEP_MS;
            cluster.step_clocks([0], CLOCK_STEP_MS as i64);
            model.retain(|_, field| field.1.is_none_or(|deadline_ms| deadline_ms > now_ms));
            cluster.sleep_ms(60);
            assert_matches(&model, |line| cluster.query_text(0, line));
        }
        cluster.sleep_ms(2_000);
        let storage = &cluster.machines[0].storage;
        let mut loaded =
            restore::testing::load_newest(storage.after_crash(CrashMode::ProcessKilled));
        assert_matches(&model, |line| loaded.run(line));
        cluster.query(0, "DEL h");
        assert_eq!(cluster.count_chunked_values(0), 0);
    }
}

#[test]
fn every_replica_removes_expired_fields_and_then_their_key_after_a_restart() {
    let mut cluster = Cluster::standalone(3);
    let in_db3 = |line: &str| command(line).in_database(3);
    let large = format!("HSETEX large EX 20 FIELDS 1500 {}", expand(0..1500, "# v"));
    cluster.execute(0, in_db3(&large));
    for key in 0..300 {
        cluster.execute(0, in_db3(&format!("HSETEX {key} EX 20 FIELDS 1 f v")));
    }
    (0..3).for_each(|index| cluster.restart(index));
    cluster.sleep_ms(25_000);
    for node in cluster.nodes() {
        let commands = node.store().commands();
        assert_eq!((commands.keys(), commands.expired_fields()), (0, 1800));
    }
    assert_eq!(cluster.count_chunked_values(1), 0);
}

#[test]
fn removing_a_hash_or_its_field_deadline_clears_the_expiry_index() {
    for removal in [
        "DEL h",
        "SET h v",
        "FLUSHDB",
        "HPERSIST h FIELDS 1 f",
        "HSET h f w",
        "PEXPIRE h 1",
    ] {
        let mut cluster = Cluster::single_standalone_node();
        cluster.execute(0, command("SET stays v").in_database(1));
        cluster.query(0, "HSETEX h EX 99999 FIELDS 1 f v");
        cluster.block_on(cluster.node(0).compact()).unwrap();
        cluster.query(0, removal);
        cluster.restart(0);
        assert_eq!(cluster.count_chunked_values(0), 0, "{removal}");
    }
}

#[test]
fn a_backward_clock_step_does_not_resurrect_expired_fields() {
    let cluster = Cluster::standalone(3);
    cluster.set_active_expiry(false);
    let pairs = expand(0..1200, "# v");
    cluster.query(0, &format!("HSETEX h EX 60 FIELDS 1200 {pairs}"));
    cluster.query(0, "HSETEX h EX 7200 FIELDS 1 stays v");
    for delta_ms in [3_600_000, -3_600_000] {
        cluster.step_clocks(0..3, delta_ms);
        cluster.sleep_ms(1_000);
        assert_eq!(cluster.query_text(1, "HKEYS h"), "[$stays]");
    }
    let ttl = cluster.query_text(1, "HTTL h FIELDS 1 stays");
    assert!(ttl.starts_with("[:719"));
}
