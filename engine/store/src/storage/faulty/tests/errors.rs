//! Tests of failed operations, full disks and bit rot.

use super::*;

#[test]
fn once_rules_are_transient_and_always_rules_persist() {
    let later_creates = When::kind(OpKind::Create).of(Table(3)).after(1);
    let plan = Plan::new().once(When::kind(OpKind::Commit), Fault::Fail);
    let storage = FaultyStorage::with_plan(plan.always(later_creates, Fault::Full));
    assert_fails(block_on(storage.commit("a".into())), Failed);
    assert_eq!(storage.meta(), None);
    block_on(storage.commit("b".into())).unwrap();
    block_on(storage.create(Table(3))).unwrap();
    for _ in 0..2 {
        assert_fails(block_on(storage.create(Table(3))), Full);
    }
    block_on(storage.create(Table(4))).unwrap();
    assert_eq!(storage.log()[0].failed, Some(Failed));
    storage.set_plan(Plan::new());
    block_on(storage.create(Table(3))).unwrap();
}

#[test]
fn an_error_names_operation_and_object() {
    let plan = Plan::new().once(When::kind(OpKind::Open), Fault::Fail);
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    storage.set_plan(plan);
    let error = block_on(storage.open(Segment(1))).err().unwrap();
    assert_eq!(error.object(), Some(&Segment(1)));
    let message = error.to_string();
    assert!(message.starts_with("opening an object: segment 1"));
}

#[test]
fn a_rule_can_match_with_a_predicate() {
    let big = When::kind(OpKind::Append).matching(|op| op.bytes > 2);
    let storage = FaultyStorage::with_plan(Plan::new().always(big, Fault::Fail));
    let mut writer = block_on(storage.create(Segment(1))).unwrap();
    assert_eq!(writer.append(b"ab").unwrap(), 2);
    assert_fails(writer.append(b"abc"), Failed);
    assert_eq!(writer.append(b"c").unwrap(), 3);
}

#[test]
fn a_failed_write_leaves_a_prefix_and_an_unusable_writer() {
    for (fault, kind) in [(Fault::Fail, Failed), (Fault::Full, Full)] {
        let (storage, mut writer) = storage_with_segment(b"sync", b"", b"");
        storage.set_plan(Plan::new().once(When::kind(OpKind::SettleWritten), fault));
        assert_fails(append_and_persist(&mut writer, b"more", Written), kind);
        assert_eq!(segment_bytes(&storage).unwrap(), b"syncmo");
        assert_fails(block_on(writer.settle(8, Written)), kind);
        assert_fails(writer.append(b"x"), kind);
        block_on(writer.settle(6, Written)).unwrap();

        let mut writer = block_on(storage.resume(Segment(1), 4)).unwrap();
        append_and_persist(&mut writer, b"again", Synced).unwrap();
        assert_eq!(storage.durable_bytes_of(&Segment(1)).unwrap(), b"syncagain");
    }
}

#[test]
fn a_failed_sync_leaves_bytes_written_and_the_object_unsyncable() {
    let (storage, mut writer) = storage_with_segment(b"sync", b"", b"");
    let fail = Plan::new().once(When::kind(OpKind::SettleSynced), Fault::Fail);
    storage.set_plan(fail);
    assert_fails(append_and_persist(&mut writer, b"more", Synced), Failed);
    assert_eq!(segment_bytes(&storage).unwrap(), b"syncmore");
    block_on(writer.settle(4, Synced)).unwrap();
    for upto in [5, 8] {
        let later = block_on(writer.settle(upto, Synced));
        assert_fails(later, Failed);
    }
    append_and_persist(&mut writer, b"x", Written).unwrap();
    let survivor = storage.restart(PowerLoss);
    assert_eq!(segment_bytes(&survivor).unwrap(), b"sync");

    let killed = storage.restart(ProcessKilled);
    let mut writer = block_on(killed.resume(Segment(1), 4)).unwrap();
    assert_fails(append_and_persist(&mut writer, b"y", Synced), Failed);
    let mut writer = block_on(killed.create(Segment(1))).unwrap();
    append_and_persist(&mut writer, b"y", Synced).unwrap();
}

#[test]
fn a_sync_on_a_full_disk_fails_like_a_write() {
    let (storage, mut writer) = storage_with_segment(b"sync", b"", b"");
    storage.set_capacity(Some(6));
    assert_fails(append_and_persist(&mut writer, b"more", Synced), Full);
    assert_eq!(segment_bytes(&storage).unwrap(), b"syncmo");
    storage.set_capacity(None);
    let mut writer = block_on(storage.resume(Segment(1), 4)).unwrap();
    append_and_persist(&mut writer, b"more", Synced).unwrap();
}

#[test]
fn capacity_counts_live_bytes_and_meta() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"not written");
    assert_eq!(block_on(storage.room()).unwrap(), None);
    storage.set_capacity(Some(10));
    assert_eq!(block_on(storage.room()).unwrap(), Some(6));
    block_on(storage.commit("12345".into())).unwrap();
    assert_eq!(block_on(storage.room()).unwrap(), Some(1));
    assert_fails(block_on(storage.commit("1234567".into())), Full);
    assert_eq!(storage.meta().unwrap(), "12345");
    block_on(storage.commit("123456".into())).unwrap();
    block_on(storage.remove(vec![Segment(1)])).unwrap();
    assert_eq!(block_on(storage.room()).unwrap(), Some(4));
    let survivor = storage.restart(ProcessKilled);
    assert_eq!(block_on(survivor.room()).unwrap(), Some(4));
}

#[test]
fn a_full_disk_rejects_writes_until_space_is_freed() {
    let (storage, mut writer) = storage_with_segment(b"sync", b"", b"");
    storage.set_full(true);
    assert_eq!(block_on(storage.room()).unwrap(), Some(0));
    assert_fails(block_on(storage.create(Table(1))), Full);
    assert_fails(block_on(storage.commit("m".into())), Full);
    assert_fails(append_and_persist(&mut writer, b"more", Written), Full);
    assert_eq!(segment_bytes(&storage).unwrap(), b"sync");
    storage.set_full(false);
    let mut writer = block_on(storage.resume(Segment(1), 4)).unwrap();
    append_and_persist(&mut writer, b"more", Written).unwrap();
    block_on(storage.commit("m".into())).unwrap();
}

#[test]
fn a_checkpoint_that_does_not_fit_leaves_the_destination_empty() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    let destination = FaultyStorage::new();
    destination.set_capacity(Some(4));
    let objects = vec![(Segment(1), 4)];
    let result = block_on(storage.checkpoint(destination.clone(), objects, "m".into()));
    assert_fails(result, Full);
    assert!(destination.objects().is_empty());
}

#[test]
fn stored_bits_can_be_flipped() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    assert!(storage.flip(&Segment(1), 1, 0));
    assert!(!storage.flip(&Segment(1), 4, 0));
    assert!(!storage.flip(&Table(1), 0, 0));
    assert_eq!(segment_bytes(&storage).unwrap(), b"sxnc");
    let survivor = storage.restart(PowerLoss);
    assert_eq!(segment_bytes(&survivor).unwrap(), b"sxnc");

    let storage = FaultyStorage::new();
    assert!(!storage.flip_meta(0, 0));
    block_on(storage.commit("meta".into())).unwrap();
    assert!(storage.flip_meta(3, 1));
    assert_eq!(storage.meta().unwrap(), "metc");
}

#[test]
fn a_read_bit_flip_affects_only_one_read() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    block_on(storage.commit("meta".into())).unwrap();
    storage.set_plan(
        Plan::new()
            .once(When::kind(OpKind::Read), Fault::FlipRead(9))
            .once(When::kind(OpKind::Load), Fault::FlipRead(32)),
    );
    let reader = block_on(storage.open(Segment(1))).unwrap();
    assert_eq!(block_on(reader.read_at(0, 4)).unwrap(), "s{nc");
    assert_eq!(block_on(reader.read_at(0, 4)).unwrap(), "sync");
    let loaded = block_on(storage.load()).unwrap();
    assert_eq!(loaded.meta.unwrap(), "leta");
}

#[test]
fn tamper_can_truncate_a_stored_object() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    assert!(storage.tamper(&Segment(1), |bytes| bytes.truncate(2)));
    assert_eq!(storage.durable_objects(), [(Segment(1), 2)]);
}

#[test]
fn reads_fail_as_planned() {
    let (storage, _writer) = storage_with_segment(b"sync", b"", b"");
    let reader = block_on(storage.open(Segment(1))).unwrap();
    storage.set_plan(Plan::new().always(When::kind(OpKind::Read), Fault::Fail));
    assert_fails(reader.read_now(0, 1).unwrap(), Failed);
    assert_fails(block_on(reader.read_at(0, 1)), Failed);
    storage.set_cold_reads(true);
    assert!(reader.read_now(0, 1).is_none());
}
