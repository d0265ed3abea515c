//! The store expedites low-priority work when a client depends on it.

use std::pin::pin;
use std::task::{Context, Waker};

use trilith::{Db, MemoryStorage, Options, Result, Work};
use trilith_store::sim::TestRuntime;

async fn open(runtime: &TestRuntime) -> Result<Db<MemoryStorage, TestRuntime>> {
    let options = Options {
        memory_bytes: 1 << 20,
        ..Options::default()
    };
    Db::open(MemoryStorage::new(), runtime.clone(), options).await
}

#[test]
fn compaction_is_expedited_before_it_delays_a_write() -> Result<()> {
    let runtime = TestRuntime::new(1);
    runtime.block_on(async {
        let db = open(&runtime).await?;
        runtime.starve(Work::Compaction);
        while !runtime.is_expedited(Work::Compaction) {
            db.put(b"key", b"value").await?;
            db.flush().await?;
            assert_eq!(db.stats().pressure, 0.0);
        }
        assert!(db.stats().levels[0].tables > 4, "expedited too early");
        runtime.unstarve(Work::Compaction);
        db.quiesce().await?;
        assert!(!runtime.is_expedited(Work::Compaction));
        db.close().await
    })
}

#[test]
fn compaction_is_expedited_while_a_caller_waits_for_it() -> Result<()> {
    let runtime = TestRuntime::new(1);
    let db = runtime.block_on(open(&runtime))?;
    let is_expedited_by = |wait: std::pin::Pin<&mut dyn Future<Output = Result<()>>>| {
        assert!(!runtime.is_expedited(Work::Compaction));
        let mut context = Context::from_waker(Waker::noop());
        wait.poll(&mut context).is_pending() && runtime.is_expedited(Work::Compaction)
    };
    assert!(is_expedited_by(pin!(db.compact())));
    assert!(is_expedited_by(pin!(db.quiesce())));
    runtime.kill_all();
    Ok(())
}
