//! Tests of recovering each range's records from the WAL.

use super::*;
use trilith_store::Db;

#[test]
fn a_new_store_is_empty_and_a_bootstrapped_range_survives_a_crash() {
    let process = Process::start(&FaultyStorage::new());
    assert!(process.recovered.is_empty());
    process.create_replicas(&[4], &two_voters()).unwrap();
    for mode in [CrashMode::ProcessKilled, CrashMode::PowerLoss] {
        let survivor = process.storage.after_crash(mode);
        let reopened = Process::start(&survivor);
        let [recovered] = &reopened.recovered[..] else {
            panic!("{:?}", reopened.recovered)
        };
        assert_eq!((recovered.range, recovered.me), (4, initial_member()));
        assert_eq!(recovered.configurations, [(0, two_voters())]);
        assert_eq!(recovered.state.term, 0);
        assert_eq!((recovered.applied, recovered.base), Default::default());
        assert!(recovered.entries.is_empty());
        reopened.runtime.kill_all();
    }
    let duplicate = process.create_replicas(&[4], &two_voters());
    assert_eq!(duplicate.unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn every_kind_of_record_is_recovered() {
    let process = Process::with_ranges(&[2]);
    let members = Configuration::initial(&[NODE, NodeId(8)], Quorum::SINGLE);
    let entries = [
        no_op(1, 1),
        put(2, 1, 2, b"two"),
        entry(2, 3, Content::from(&members)),
        put(2, 2, 4, b"four"),
    ];
    let mut records = as_records(&entries);
    records.insert(0, Record::HardState(state(1, Some(7))));
    let mut newest = state(2, Some(9));
    newest.has_diverged = true;
    records.push(Record::HardState(newest));
    records.push(Record::Truncate(4));
    process.log(2, &records);
    let process = process.kill();
    let recovered = process.range(2);
    assert_eq!(recovered.entries, entries[..3]);
    assert_eq!(recovered.state, newest);
    assert_eq!(recovered.configurations, [(0, two_voters()), (3, members)]);
    assert_eq!(recovered.applied.index, 0);
}

#[test]
fn ranges_that_share_a_wal_are_recovered_separately() {
    let process = Process::with_ranges(&[0, 255, META]);
    for index in 1..=20 {
        process.log(0, &as_records(&[put(0, 1, index, b"a")]));
        process.log(255, &as_records(&[put(255, 3, index, b"b")]));
        if index % 5 == 0 {
            let content = Content::Command(vec![index as u8].into());
            process.log(META, &as_records(&[entry(2, index / 5, content)]));
        }
    }
    process.log(255, &[Record::Truncate(11)]);
    let process = process.kill();
    assert_eq!(process.range(0).entries.len(), 20);
    assert_eq!(process.range(255).entries.len(), 10);
    assert_eq!(process.entry_ids(META), [(2, 1), (2, 2), (2, 3), (2, 4)]);
    let entries = &process.range(255).entries;
    assert!(entries.iter().all(|entry| entry.term == 3));
}

#[test]
fn an_entry_of_another_term_truncates_the_log_from_its_index() {
    let process = Process::with_ranges(&[1]);
    let old: Vec<_> = (1..=5).map(|index| put(1, 1, index, b"old")).collect();
    process.log(1, &as_records(&old));
    process.log(1, &as_records(&[put(1, 2, 3, b"new")]));
    // Appending the same entries again truncates nothing.
    process.log(1, &as_records(&[old[0].clone(), old[1].clone()]));
    let process = process.kill();
    assert_eq!(process.entry_ids(1), [(1, 1), (1, 2), (2, 3)]);
    // A second conflict, after a restart.
    process.log(1, &as_records(&[put(1, 3, 2, b"newest")]));
    let process = process.kill();
    assert_eq!(process.entry_ids(1), [(1, 1), (3, 2)]);
    process.log(1, &[Record::Truncate(1)]);
    assert_eq!(process.kill().entry_ids(1), []);
}

#[test]
fn unapplied_entries_stay_invisible_even_after_reopening() {
    let process = Process::with_ranges(&[9]);
    let entries = [put(9, 1, 1, b"x"), put(9, 1, 2, b"y")];
    process.log(9, &as_records(&entries));
    assert_eq!(process.get(9, 1), None);
    assert_eq!(process.apply(9, &entries[..1]).len(), 1);
    assert_eq!(process.get(9, 1).unwrap(), b"x");
    assert_eq!(process.get(9, 2), None);
    let process = process.kill();
    assert_eq!(process.range(9).applied.index, 0);
    assert_eq!(process.get(9, 1), None);
    assert_eq!(process.store.dbsize(), 0);
    process.apply(9, &entries);
    assert_eq!(process.get(9, 2).unwrap(), b"y");
    assert_eq!(process.store.dbsize(), 2);
    // Entries must be applied in order, and only once.
    let reapplied = process.block_on(process.store.apply(9, &entries[..1]));
    assert_eq!(reapplied.unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn only_the_current_incarnation_may_append() {
    let process = Process::with_ranges(&[9]);
    let (store, records) = (&process.store, as_records(&[put(9, 1, 1, b"x")]));
    let later = LogId { term: 1, index: 5 };
    assert!(store.append(9, later, &records).is_err());
    assert!(store.append(8, LogId::default(), &records).is_err());
    assert!(process.block_on(store.apply(8, &[no_op(1, 1)])).is_err());
    assert!(process.create_replicas(&[256], &two_voters()).is_err());
    let empty_command = as_records(&[entry(1, 1, Content::Command(Bytes::new()))]);
    assert!(store.append(9, LogId::default(), &empty_command).is_err());
    process.log(9, &records);
}

#[test]
fn range_stores_and_embedded_stores_reject_each_others_files() {
    let process = Process::with_ranges(&[9]);
    process.block_on(process.store.close()).unwrap();
    let storage = process.storage.restart(CrashMode::ProcessKilled);
    let runtime = TestRuntime::new(1);
    let embedded = Db::open(storage, runtime.clone(), Options::default());
    let error = runtime.block_on(embedded).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Newer);

    let storage = FaultyStorage::new();
    let embedded = Db::open(storage.clone(), runtime.clone(), Options::default());
    let embedded = runtime.block_on(embedded).unwrap();
    runtime.block_on(embedded.put(b"key", b"x")).unwrap();
    runtime.block_on(embedded.close()).unwrap();
    drop(embedded);
    runtime.kill_all();
    let storage = storage.restart(CrashMode::ProcessKilled);
    let opened = Process::start_with(&storage, options(Sync::No));
    assert_eq!(opened.err().unwrap().kind(), ErrorKind::Invalid);
}
