//! Tests of the data that survives each crash mode.

use super::*;
use crate::sorted::SortedSet;

/// Returns the surviving storage for each of 100 seeds of a torn crash mode.
fn after_torn_crashes(storage: &FaultyStorage, power_loss: bool) -> Vec<FaultyStorage> {
    let mode = |seed| match power_loss {
        true => PowerLossTorn { seed },
        false => ProcessKilledTorn { seed },
    };
    (0..100)
        .map(|seed| storage.after_crash(mode(seed)))
        .collect()
}

fn boot_id_of(storage: &FaultyStorage) -> u128 {
    block_on(storage.load()).unwrap().host_epoch.unwrap()
}

#[test]
fn a_kill_preserves_written_bytes() {
    let (storage, _writer) = storage_with_segment(b"sync", b"writ", b"append");
    let survivor = storage.after_crash(ProcessKilled);
    assert_eq!(segment_bytes(&survivor).unwrap(), b"syncwrit");
    assert_eq!(survivor.durable_bytes_of(&Segment(1)).unwrap(), b"sync");
}

#[test]
fn a_torn_kill_preserves_any_prefix_of_appended_bytes() {
    let (storage, _writer) = storage_with_segment(b"sync", b"writ", b"append");
    let mut lengths = SortedSet::new();
    for survivor in after_torn_crashes(&storage, false) {
        let log = segment_bytes(&survivor).unwrap();
        assert!(log.len() >= 8 && b"syncwritappend".starts_with(&log));
        lengths.insert(log.len());
    }
    assert_eq!(lengths, (8..=14).collect());
}

#[test]
fn a_power_loss_preserves_only_synced_bytes() {
    let (storage, _writer) = storage_with_segment(b"sync", b"writ", b"append");
    assert_eq!(segment_after_crash(&storage, PowerLoss).unwrap(), b"sync");
}

#[test]
fn a_power_loss_after_a_kill_drops_unsynced_bytes() {
    let (storage, _writer) = storage_with_segment(b"sync", b"writ", b"append");
    let killed = storage.after_crash(ProcessKilled);
    let survivor = killed.after_crash(PowerLoss);
    assert_eq!(segment_bytes(&survivor).unwrap(), b"sync");
    let twice = survivor.after_crash(PowerLossTorn { seed: 1 });
    assert_eq!(segment_bytes(&twice).unwrap(), b"sync");
}

#[test]
fn a_torn_power_loss_tears_only_unsynced_sectors() {
    let synced = [1u8; 700];
    let (storage, mut writer) = storage_with_segment(&synced, &[2u8; 2000], &[]);
    writer.append(&[3u8; 300]).unwrap();
    let (mut whole, mut none, mut holes, mut garbage, mut later_only) = (0, 0, 0, 0, 0);
    for survivor in after_torn_crashes(&storage, true) {
        let log = segment_bytes(&survivor).unwrap();
        assert_eq!(log[..700], synced);
        assert!(log.len() <= 3000);
        let rest = &log[700..];
        none += u32::from(rest.is_empty());
        whole += u32::from(rest.len() == 2300 && rest.iter().all(|b| (2..4).contains(b)));
        let first = &log[700.min(log.len())..1024.min(log.len())];
        let hole = !first.is_empty() && first.iter().all(|&byte| byte == 0);
        holes += u32::from(hole);
        later_only += u32::from(hole && log[1024.min(log.len())..].contains(&2));
        garbage += u32::from(rest.iter().any(|byte| *byte > 3));
    }
    for count in [whole, none, holes, garbage, later_only] {
        assert!(count > 0, "{whole} {none} {holes} {garbage} {later_only}");
    }
}

#[test]
fn sectors_of_one_append_survive_whole_or_not_at_all() {
    let (storage, _writer) = storage_with_segment(&[1; 512], &[], &[2; 2048]);
    for survivor in after_torn_crashes(&storage, true) {
        let log = segment_bytes(&survivor).unwrap();
        for sector in log.chunks(512) {
            let intact = sector.iter().filter(|&&byte| byte == 2).count();
            // The file ends within this sector, or the few matching bytes are random garbage.
            let partial = sector.len() < 512 || intact < 40;
            let is_whole = intact == sector.len();
            assert!(is_whole || partial || sector[0] == 1, "{intact}");
        }
    }
}

#[test]
fn the_boot_id_changes_only_on_power_loss() {
    let storage = FaultyStorage::new();
    let before = boot_id_of(&storage);
    assert_eq!(boot_id_of(&storage.after_crash(ProcessKilled)), before);
    assert_ne!(boot_id_of(&storage.after_crash(PowerLoss)), before);
    let torn = PowerLossTorn { seed: 3 };
    assert_ne!(boot_id_of(&storage.after_crash(torn)), before);
}

#[test]
fn a_new_object_is_durable_after_its_first_sync() {
    let (storage, writer) = storage_with_segment(b"", b"writ", b"");
    block_on(storage.commit("meta".into())).unwrap();
    let before_sync = storage.after_crash(PowerLoss);
    assert_eq!(segment_bytes(&before_sync), None);
    assert_eq!(before_sync.meta().unwrap(), "meta");

    block_on(writer.settle(0, Synced)).unwrap();
    let after_sync = storage.after_crash(PowerLoss);
    assert_eq!(segment_bytes(&after_sync).unwrap(), b"");
}

#[test]
fn an_overwritten_object_can_reappear_until_the_new_one_is_synced() {
    let (storage, _old) = storage_with_segment(b"old", b"", b"");
    let mut new = block_on(storage.create(Segment(1))).unwrap();
    append_and_persist(&mut new, b"new", Written).unwrap();
    assert_eq!(segment_after_crash(&storage, PowerLoss).unwrap(), b"old");
    assert_eq!(
        segment_after_crash(&storage, ProcessKilled).unwrap(),
        b"new"
    );
    let survivors = after_torn_crashes(&storage, true);
    let outcomes: SortedSet<_> = survivors.iter().map(segment_bytes).collect();
    assert!(outcomes.contains(&Some(b"old".to_vec())));
    assert!(outcomes.contains(&Some(b"new".to_vec())));
    block_on(new.settle(3, Synced)).unwrap();
    assert_eq!(segment_after_crash(&storage, PowerLoss).unwrap(), b"new");
}

#[test]
fn replace_persists_the_name_but_not_unsynced_bytes() {
    let (storage, writer) = storage_with_segment(b"sync", b"writ", b"");
    block_on(storage.replace(Segment(1), Table(2))).unwrap();
    let survivor = storage.after_crash(PowerLoss);
    assert_eq!(survivor.objects(), [(Table(2), 4)]);
    for survivor in after_torn_crashes(&storage, true) {
        assert_eq!(survivor.objects().len(), 1);
        assert_eq!(survivor.bytes_of(&Table(2)).unwrap()[..4], *b"sync");
    }
    // The writer still refers to the renamed object.
    block_on(writer.settle(8, Synced)).unwrap();
    assert_eq!(storage.durable_objects(), [(Table(2), 8)]);
    let missing = FaultyStorage::new();
    let error = block_on(missing.replace(Segment(1), Table(2)));
    assert_fails(error, Missing);
}

#[test]
fn a_removed_object_may_reappear_until_the_next_commit() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    block_on(storage.remove(vec![Segment(1)])).unwrap();
    assert_eq!(segment_after_crash(&storage, ProcessKilled), None);
    assert_eq!(segment_after_crash(&storage, PowerLoss).unwrap(), b"sync");
    for power_loss in [false, true] {
        let survivors = after_torn_crashes(&storage, power_loss);
        let reappeared = survivors.iter().filter_map(segment_bytes).count();
        assert!((20..80).contains(&reappeared), "{reappeared}");
    }

    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    block_on(storage.remove(vec![Segment(1)])).unwrap();
    block_on(storage.commit("meta".into())).unwrap();
    for mode in CrashMode::all(0..20) {
        assert_eq!(segment_after_crash(&storage, mode), None);
    }
}

#[test]
fn a_truncated_tail_may_reappear_until_a_later_write() {
    let (storage, _old) = storage_with_segment(b"sync", b"writ", b"");
    let _writer = block_on(storage.resume(Segment(1), 2)).unwrap();
    assert_eq!(segment_after_crash(&storage, ProcessKilled).unwrap(), b"sy");
    assert_eq!(segment_after_crash(&storage, PowerLoss).unwrap(), b"sync");
    let survivors = after_torn_crashes(&storage, true);
    let outcomes: SortedSet<_> = survivors.iter().map(segment_bytes).collect();
    assert_eq!(outcomes.len(), 2, "{outcomes:?}");
}

#[test]
fn a_truncation_is_durable_after_a_later_write() {
    let (storage, _old) = storage_with_segment(b"sync", b"", b"");
    let mut writer = block_on(storage.resume(Segment(1), 2)).unwrap();
    append_and_persist(&mut writer, b"x", Written).unwrap();
    assert_eq!(segment_after_crash(&storage, PowerLoss).unwrap(), b"sy");
}

#[test]
fn every_operation_fails_with_lost_after_a_crash() {
    let (storage, mut writer) = storage_with_segment(b"sync", b"", b"more");
    let reader = block_on(storage.open(Segment(1))).unwrap();
    let operations = storage.operations();
    storage.crash();
    assert!(storage.is_crashed());
    let (destination, meta) = (FaultyStorage::new(), Bytes::new());
    let kinds = block_on(async {
        [
            error_kind(storage.load().await),
            error_kind(storage.commit(Bytes::new()).await),
            error_kind(storage.create(Table(1)).await),
            error_kind(storage.resume(Segment(1), 0).await),
            error_kind(storage.open(Segment(1)).await),
            error_kind(storage.replace(Segment(1), Table(1)).await),
            error_kind(storage.remove(Vec::new()).await),
            error_kind(storage.checkpoint(destination, Vec::new(), meta).await),
            error_kind(storage.room().await),
            error_kind(writer.append(b"x")),
            error_kind(writer.settle(4, Synced).await),
            error_kind(reader.read_now(0, 1).unwrap()),
            error_kind(reader.read_at(0, 1).await),
        ]
    });
    assert_eq!(kinds, [Lost; 13]);
    assert_eq!(storage.operations(), operations);
}

#[test]
fn a_crash_during_a_remove_removes_half_and_during_a_checkpoint_leaves_no_meta() {
    let crash = Plan::new().once(When::any(), Fault::Crash(Moment::During));
    let storage = FaultyStorage::new();
    for id in 0..4 {
        block_on(storage.create(Table(id))).unwrap();
    }
    storage.set_plan(crash.clone());
    let objects = (0..4).map(Table).collect();
    assert_fails(block_on(storage.remove(objects)), Lost);
    let remaining = storage.after_crash(ProcessKilled).objects();
    assert_eq!(remaining, [(Table(2), 0), (Table(3), 0)]);

    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    storage.set_plan(crash);
    let destination = FaultyStorage::new();
    let objects = vec![(Segment(1), 4)];
    let result = block_on(storage.checkpoint(destination.clone(), objects, "m".into()));
    assert_fails(result, Lost);
    assert_eq!(destination.objects(), [(Segment(1), 4)]);
    assert_eq!(destination.meta(), None);
}

#[test]
fn restart_crashes_the_storage_but_after_crash_does_not() {
    let (storage, mut writer) = storage_with_segment(b"sync", b"", b"");
    let _ = storage.after_crash(PowerLoss);
    append_and_persist(&mut writer, b"more", Synced).unwrap();
    let _ = storage.restart(PowerLoss);
    assert_fails(append_and_persist(&mut writer, b"x", Synced), Lost);
}

/// Appends two records. Each is synced, and followed by a commit of the record count.
async fn write_two_records(storage: &FaultyStorage) -> Result<()> {
    let mut writer = storage.create(Segment(1)).await?;
    for record in 1..=2u8 {
        let upto = writer.append(&[record; 4])?;
        writer.settle(upto, Written).await?;
        writer.settle(upto, Synced).await?;
        storage.commit(vec![record].into()).await?;
    }
    Ok(())
}

/// Formats the storage as `segment/meta`, with `-` for a part that does not exist.
fn summary(storage: &FaultyStorage) -> String {
    let digits = |bytes: &[u8]| bytes.iter().map(u8::to_string).collect::<String>();
    let log = segment_bytes(storage).map_or("-".into(), |log| digits(&log));
    let meta = storage.meta().map_or("-".into(), |meta| digits(&meta));
    format!("{log}/{meta}")
}

#[test]
fn every_crash_point_preserves_exactly_the_guaranteed_data() {
    let dry_run = FaultyStorage::new();
    block_on(write_two_records(&dry_run)).unwrap();
    assert_eq!(dry_run.operations(), 9);
    let mut actual = Vec::new();
    for point in Plan::every_crash(9) {
        let storage = FaultyStorage::with_plan(point.plan());
        assert_fails(block_on(write_two_records(&storage)), Lost);
        assert_eq!(storage.operations(), point.index + 1);
        let summaries = [ProcessKilled, PowerLoss].map(|mode| summary(&storage.after_crash(mode)));
        actual.push(summaries.join(" "));
    }
    // One row per operation, with a crash before, during and after it. Each cell shows the state after a kill, then after a
    // power failure.
    let expected = [
        ["-/- -/-", "/- -/-", "/- -/-"],                           // create
        ["/- -/-", "/- -/-", "/- -/-"],                            // append
        ["/- -/-", "11/- -/-", "1111/- -/-"],                      // write
        ["1111/- -/-", "1111/- -/-", "1111/- 1111/-"],             // sync
        ["1111/- 1111/-", "1111/1 1111/1", "1111/1 1111/1"],       // commit
        ["1111/1 1111/1", "1111/1 1111/1", "1111/1 1111/1"],       // append
        ["1111/1 1111/1", "111122/1 1111/1", "11112222/1 1111/1"], // write
        [
            "11112222/1 1111/1",
            "11112222/1 111122/1",
            "11112222/1 11112222/1",
        ], // sync
        [
            "11112222/1 11112222/1",
            "11112222/2 11112222/2",
            "11112222/2 11112222/2",
        ],
    ];
    assert_eq!(actual, expected.concat());
}

#[test]
fn torn_writes_are_determined_by_the_seed() {
    let (storage, _writer) = storage_with_segment(&[1; 700], &[2; 2000], &[3; 900]);
    let survivor = |seed| segment_after_crash(&storage, PowerLossTorn { seed });
    assert_eq!(survivor(7), survivor(7));
    let outcomes: SortedSet<_> = (0..20).map(survivor).collect();
    assert!(outcomes.len() > 5);
}
