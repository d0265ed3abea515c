//! The archive while a range is replaced by a snapshot.

use futures_lite::future::zip;
use trilith_store::Work;

use super::super::replace::{head, lay_aside, parts};
use super::lists::{Recovered, line};
use super::*;

#[test]
fn a_rewrite_during_an_install_does_not_mix_the_two_states() {
    let mut archiving = Archiving::new();
    let fields = String::from_iter((0..1000).map(|field| format!(" {field} new")));
    archiving.run(0, &line(0, 0, &format!("HSET KEY{fields}")));
    let (_, parts) = parts(&archiving.process, RANGES[0], 1 << 20);
    archiving.run(0, &line(0, 0, "HSET KEY 7 old"));
    let process = &archiving.process;
    let Process { store, runtime, .. } = process;
    process.flush();
    lay_aside(process, RANGES[0], 5, &parts);

    // Until this ends, the tables have the new state and the hash table has the old nodes.
    runtime.starve(Work::Flush);
    let resume = async {
        runtime.sleep(Duration::from_secs(4)).await;
        runtime.unstarve(Work::Flush);
    };
    let rewrite = async {
        runtime.sleep(Duration::from_secs(2)).await;
        // The gap may have started one already.
        let _ = store.archiver().rewrite_aof();
    };
    let head = head(5, LogId { term: 8, index: 50 });
    let install = store.snapshot_install(RANGES[0], &head, state(9, None));
    process.do_(zip(install, zip(rewrite, resume))).0.unwrap();

    archiving.settle();
    archiving.until(|stats| stats.aof.gap_s.is_none());
    let mut recovered = Recovered::from(process.storage.survivor(CrashMode::ProcessKilled));
    let value = recovered.0.run(&line(0, 0, "HGET KEY 7"), 0);
    assert_eq!(value, Reply::Bulk("new".into()));
}
