//! Hash fields with deadlines: in every layout, in builds and in the AOF, and their removal in the background.

use trilith_redis::command::testing::format_reply;
use trilith_store::random::Random;

use super::builds::each;
use super::builds_model::restore_command;
use super::*;
use crate::restore;

const FIELDS: u64 = 200;
/// Fields expire only between two turns, in each of which the clock steps by this much.
const TURN_MS: u64 = 100_000;

/// The value and the deadline of each field.
type Model = BTreeMap<u64, (u64, Option<u64>)>;

/// A command on `h` whose effect the model has, and the number that it replies with, if that is predicted.
fn draw(model: &mut Model, random: &mut Random, now_ms: u64) -> (String, Option<u64>) {
    let from = random.below(FIELDS);
    let to = (from + [1, 3, 150][random.index(3)]).min(FIELDS);
    let at_ms = now_ms + random.below(8) * TURN_MS + TURN_MS / 2;
    let (fields, pairs) = (
        each(from..to, "a-long-field#"),
        each(from..to, "a-long-field# 1"),
    );
    let (count, present) = (to - from, model.range(from..to).count() as u64);
    match random.below(9) {
        0 => {
            model.extend((from..to).map(|field| (field, (1, None))));
            (format!("HSET h {pairs}"), Some(count - present))
        }
        1 | 2 => {
            model.extend((from..to).map(|field| (field, (1, Some(at_ms)))));
            (
                format!("HSETEX h PXAT {at_ms} FIELDS {count} {pairs}"),
                Some(1),
            )
        }
        3 | 4 => {
            model
                .range_mut(from..to)
                .for_each(|(_, field)| field.1 = Some(at_ms));
            (
                format!("HPEXPIREAT h {at_ms} FIELDS {count} {fields}"),
                None,
            )
        }
        5 => {
            model
                .range_mut(from..to)
                .for_each(|(_, field)| field.1 = None);
            (format!("HPERSIST h FIELDS {count} {fields}"), None)
        }
        6 => {
            model.retain(|field, _| !(from..to).contains(field));
            (format!("HDEL h {fields}"), Some(present))
        }
        7 => {
            model.entry(from).or_default().0 += 1;
            (
                format!("HINCRBY h a-long-field{from} 1"),
                Some(model[&from].0),
            )
        }
        _ => ("COPY h other; DEL h; RENAME other h".into(), None),
    }
}

#[track_caller]
fn assert_matches(model: &Model, mut ask: impl FnMut(&str) -> String) {
    let fields = each(0..FIELDS, "a-long-field#");
    let list = |item: &dyn Fn(u64) -> String| {
        format!("[{}]", Vec::from_iter((0..FIELDS).map(item)).join(" "))
    };
    let value = |field| format!("${}", model.get(&field).map_or(-1, |found| found.0 as i64));
    let deadline = |field| {
        format!(
            ":{}",
            model
                .get(&field)
                .map_or(-2, |found| found.1.map_or(-1, u64::cast_signed))
        )
    };
    assert_eq!(ask(&format!("HMGET h {fields}")), list(&value));
    assert_eq!(
        ask(&format!("HPEXPIRETIME h FIELDS {FIELDS} {fields}")),
        list(&deadline)
    );
    assert_eq!(ask("HLEN h"), format!(":{}", model.len()));
    for (line, len) in [
        ("HKEYS h", model.len()),
        ("HSCAN h 0 COUNT 999", model.len()),
        ("HRANDFIELD h 5", model.len().min(5)),
        ("HRANDFIELD h -5", 5 * model.len().min(1)),
    ] {
        let reply = ask(line);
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
        let mut cluster = Cluster::founded_in(Mode::Standalone, BALANCED, 1);
        cluster.has_aof = true;
        cluster.restart(0);
        if seed == 2 {
            cluster.use_tiny_limits();
        }
        let (mut model, mut random) = (Model::new(), Random::new(seed));
        let mut now_ms = cluster.runtime.wall_ms();
        for turn in 0..200 {
            cluster.node(0).remove_expired(turn % 40 >= 20);
            cluster.machines[0]
                .storage
                .set_cold_reads(random.coin_flip());
            let (line, number) = draw(&mut model, &mut random, now_ms);
            let reply = cluster.execute(0, request(&line));
            assert!(
                number.is_none_or(|number| reply == Reply::Int(number as i64)),
                "{line:.40}: {reply:?}"
            );
            if let (0, Reply::Bulk(dumped)) = (turn % 7, cluster.ask(0, "DUMP h")) {
                assert_eq!(cluster.execute(0, restore_command("h", dumped)), Reply::OK);
            }
            now_ms += TURN_MS;
            cluster.step_clocks([0], TURN_MS as i64);
            model.retain(|_, field| field.1.is_none_or(|at_ms| at_ms > now_ms));
            cluster.pass(60);
            assert_matches(&model, |line| format_reply(&cluster.ask(0, line)));
        }
        cluster.pass(2_000);
        let mut loaded = restore::testing::load_newest(
            cluster.machines[0]
                .storage
                .survivor(CrashMode::ProcessKilled),
        );
        assert_matches(&model, |line| loaded.run(line));
        cluster.ask(0, "DEL h");
        assert_eq!(cluster.values_with_nodes(0), 0);
    }
}

#[test]
fn every_replica_removes_expired_fields_and_then_their_key_after_a_restart() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let in_three = |line: &str| command(line).in_database(3);
    cluster.execute(
        0,
        in_three(&format!(
            "HSETEX large EX 20 FIELDS 1500 {}",
            each(0..1500, "# v")
        )),
    );
    for key in 0..300 {
        cluster.execute(0, in_three(&format!("HSETEX {key} EX 20 FIELDS 1 f v")));
    }
    (0..3).for_each(|place| cluster.restart(place));
    cluster.pass(25_000);
    for node in cluster.nodes() {
        let commands = node.store().commands();
        assert_eq!((commands.keys(), commands.expired_fields()), (0, 1800));
    }
    assert_eq!(cluster.values_with_nodes(1), 0);
}

#[test]
fn nothing_is_left_in_the_index_of_a_hash_that_is_gone() {
    for removal in [
        "DEL h",
        "SET h v",
        "FLUSHDB",
        "HPERSIST h FIELDS 1 f",
        "HSET h f w",
        "PEXPIRE h 1",
    ] {
        let mut cluster = Cluster::founded_in(Mode::Standalone, BALANCED, 1);
        cluster.execute(0, command("SET stays v").in_database(1));
        cluster.ask(0, "HSETEX h EX 99999 FIELDS 1 f v");
        cluster.runtime.block_on(cluster.node(0).compact()).unwrap();
        cluster.ask(0, removal);
        cluster.restart(0);
        assert_eq!(cluster.values_with_nodes(0), 0, "{removal}");
    }
}

#[test]
fn no_expired_field_comes_back_with_a_step_back() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.nodes().for_each(|node| node.remove_expired(false));
    cluster.ask(
        0,
        &format!("HSETEX h EX 60 FIELDS 1200 {}", each(0..1200, "# v")),
    );
    cluster.ask(0, "HSETEX h EX 7200 FIELDS 1 stays v");
    for by_ms in [3_600_000, -3_600_000] {
        cluster.step_clocks(0..3, by_ms);
        cluster.pass(1_000);
        assert_eq!(format_reply(&cluster.ask(1, "HKEYS h")), "[$stays]");
    }
    assert!(format_reply(&cluster.ask(1, "HTTL h FIELDS 1 stays")).starts_with("[:719"));
}
