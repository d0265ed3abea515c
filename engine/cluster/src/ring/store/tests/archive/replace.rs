//! The archive while a range is replaced by a snapshot.

use futures_lite::future::zip;
use trilith_store::Work;

use super::super::replace::{snapshot_header, snapshot_parts, stage_snapshot};
use super::lists::{LoadedKeyspace, parse_command};
use super::*;

#[test]
fn a_rewrite_during_an_install_does_not_mix_the_two_states() {
    let mut archived = ArchivedStore::new();
    let fields = String::from_iter((0..1000).map(|field| format!(" {field} new")));
    archived.run(0, &parse_command(0, 0, &format!("HSET KEY{fields}")));
    let (_, parts) = snapshot_parts(&archived.process, RANGES[0], 1 << 20);
    archived.run(0, &parse_command(0, 0, "HSET KEY 7 old"));
    let process = &archived.process;
    let Process { store, runtime, .. } = process;
    process.flush();
    stage_snapshot(process, RANGES[0], 5, &parts);

    // Until flushes resume, the SSTables have the new state and the hash table has the old chunks.
    runtime.starve(Work::Flush);
    let resume = async {
        runtime.sleep(Duration::from_secs(4)).await;
        runtime.unstarve(Work::Flush);
    };
    let rewrite = async {
        runtime.sleep(Duration::from_secs(2)).await;
        // The gap may already have triggered a rewrite.
        let _ = store.archiver().rewrite_aof();
    };
    let head = snapshot_header(5, LogId { term: 8, index: 50 });
    let install = store.install_snapshot(RANGES[0], &head, state(9, None));
    let (installed, _) = process.block_on(zip(install, zip(rewrite, resume)));
    installed.unwrap();

    archived.await_sync();
    archived.wait_until(|stats| stats.aof.gap_s.is_none());
    let mut recovered = LoadedKeyspace::from(process.storage.after_crash(CrashMode::ProcessKilled));
    let value = recovered.0.run(&parse_command(0, 0, "HGET KEY 7"), 0);
    assert_eq!(value, Reply::Bulk("new".into()));
}
