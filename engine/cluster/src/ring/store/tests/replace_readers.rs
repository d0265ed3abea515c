//! Readers that overlap the installation of a snapshot.

use futures_lite::future::{or, poll_once};
use trilith_redis::command::Paging;
use trilith_store::{Range, Work};

use super::replace::{snapshot_header, snapshot_parts, snapshot_source, stage_snapshot};
use super::*;

/// Stores a snapshot of range 8, and returns the future that installs it.
fn prepare_install(target: &Process) -> impl Future<Output = ()> {
    let (last_id, parts) = snapshot_parts(&snapshot_source(), 8, 1 << 20);
    stage_snapshot(target, 8, 77, &parts);
    async move {
        let head = snapshot_header(77, last_id);
        let install = target.store.install_snapshot(8, &head, state(6, None));
        install.await.unwrap();
    }
}

#[test]
fn reads_are_rejected_until_snapshot_install_clears_stale_hash_table_entries() {
    let target = Process::with_ranges(&[8]);
    let store = &target.store;
    target.commit(8, &[put(8, 1, 1, b"old")]);
    target.flush();
    let mut install = Box::pin(prepare_install(&target));
    // Starving flushes stalls the removal of the range's stale entries from the hash table.
    target.runtime.starve(Work::Flush);
    let timeout = target.runtime.sleep(Duration::from_secs(1));
    target.block_on(or(&mut install, timeout));
    assert!(target.block_on(poll_once(&mut install)).is_none());
    assert_eq!(store.ranges().status(8).unwrap().applied.index, 60);

    let get = Command::Get(key(8, 1));
    let read = || {
        let result = target.block_on(store.read_range(8, &get, 60, || NOW_MS, Paging::IfLong));
        result.unwrap().map(|result| result.reply)
    };
    let measure = || {
        target.block_on(store.measure_data_size(8)).unwrap();
        store.commands().data_size().range_size(8)
    };
    assert_eq!(read(), None);
    assert!(
        store
            .try_read(8, &get, 60, || NOW_MS, Paging::Never)
            .is_none()
    );
    assert_eq!(measure(), None);
    assert!(target.block_on(store.backup(8)).is_err());

    target.runtime.unstarve(Work::Flush);
    target.block_on(install);
    assert_eq!(read(), Some(Reply::Bulk("small".into())));
    assert!(measure().is_some());
}

#[test]
fn an_installed_snapshot_is_invisible_to_an_earlier_pin() {
    let target = Process::with_ranges(&[8, 9]);
    target.commit(9, &[put(9, 1, 1, b"another range")]);
    let pin = target.store.ranges().pin();
    target.block_on(prepare_install(&target));

    let mut scan = pin.scan(Range::prefix(&8_u16.to_be_bytes())).unwrap();
    assert_eq!(target.block_on(scan.next()).unwrap(), None);
    assert_eq!(target.get(8, 1).unwrap(), b"small");
}
