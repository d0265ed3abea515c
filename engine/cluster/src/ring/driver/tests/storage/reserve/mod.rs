//! A single node on storage with a space reserve, as in a browser, where only the node's own deletes free space.

mod crashes;
mod deletes;
mod discarded;
mod refills;

use trilith_redis::command::STORAGE_FULL;
use trilith_store::db::Access;
use trilith_store::random::Random;
use trilith_store::storage::faulty::{Fault, Op, OpKind, Plan, When};
use trilith_store::{ErrorKind, Object, Result};

use crate::ring::driver::tests::script_host::script;
use crate::ring::driver::tests::*;

const CAPACITY_BYTES: u64 = 3 << 20;

/// A single node on storage with limited capacity and a space reserve.
struct Fixture {
    seed: u64,
    runtime: TestRuntime,
    process: TestRuntime,
    storage: FaultyStorage,
    node: Option<Node>,
}

/// Returns incompressible text that is derived from `number`.
fn value(number: u64, len: usize) -> String {
    let mut rng = Random::new(number);
    let word = || (rng.next() & 0x1f1f_1f1f_1f1f_1f1f | 0x4040_4040_4040_4040).to_le_bytes();
    let words: Vec<_> = std::iter::repeat_with(word).take(len / 8).collect();
    String::from_utf8(words.into_flattened()).unwrap()
}

/// Expands `template`, replacing `#` with the number and `$` with the value for that number.
fn expand(template: &str, number: u64, len: usize) -> String {
    template
        .replace('#', &number.to_string())
        .replace('$', &value(number, len))
}

/// Parses a command, a transaction, or a script prefixed with `EVAL`.
fn parse_line(text: &str, process: &TestRuntime) -> Command {
    text.strip_prefix("EVAL ")
        .map_or_else(|| request(text), |text| script(text, process))
}

fn failing_flushes() -> Plan {
    let tables =
        When::kind(OpKind::Create).matching(|op| matches!(op.objects[..], [Object::Table(_)]));
    Plan::new().always(tables, Fault::Full)
}

fn wal_writes() -> When {
    let writes = When::kind(OpKind::SettleWritten).or_kind(OpKind::SettleSynced);
    writes.matching(|op: &Op| matches!(op.objects[..], [Object::Segment(_)]))
}

impl Fixture {
    fn new(seed: u64) -> Self {
        let mut fixture = Self::unopened(seed);
        fixture.open().unwrap();
        fixture
    }

    fn unopened(seed: u64) -> Self {
        println!("seed {seed}");
        let (runtime, storage) = (TestRuntime::new(seed), FaultyStorage::new());
        runtime.set_time_limit(Duration::from_secs(600));
        storage.set_reserve(true);
        storage.set_capacity(Some(CAPACITY_BYTES + Random::new(seed).below(500_000)));
        let process = runtime.new_process();
        Self {
            seed,
            runtime,
            process,
            storage,
            node: None,
        }
    }

    fn plan(&self) -> Plan {
        Plan::slow(self.seed, self.seed % 3 * 5)
    }

    fn open(&mut self) -> Result<()> {
        self.open_with(self.plan())
    }

    fn open_with(&mut self, plan: Plan) -> Result<()> {
        let start = StartMode::Bootstrap {
            quorum: Quorum::SINGLE,
        };
        let mut options = DriverOptions::new("127.0.0.1:7000".to_owned(), start);
        (options.mode, options.shards) = (Mode::Standalone, 1);
        let mebibytes = if self.seed % 4 == 3 { 32 } else { 4 };
        options.store.memory_bytes = mebibytes << 20;
        options.store.segment_bytes = options.store.memory_bytes as u64 / 8;
        options.store.sync = [db::Sync::Always, db::Sync::EverySecond][self.seed as usize % 2];
        options.store.archive.aof = false;
        self.storage.set_plan(plan);
        let (storage, network) = (self.storage.clone(), Arc::new(TestNetwork::default()));
        let opening = Driver::open(storage, self.process.clone(), network, options);
        self.node = Some(self.runtime.block_on(opening)?);
        while self.node().view().map.is_none() {
            self.sleep_ms(1);
        }
        Ok(())
    }

    fn kill(&mut self, mode: CrashMode) {
        self.storage = self.storage.restart(mode);
        self.node = None;
        self.process.kill();
        self.process = self.runtime.new_process();
    }

    fn close(&mut self) {
        self.runtime.block_on(self.node().close()).unwrap();
        self.kill(CrashMode::ProcessKilled);
    }

    fn reopen(&mut self) {
        self.close();
        self.open().unwrap();
    }

    fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    fn sleep_ms(&self, duration_ms: u64) {
        self.runtime
            .block_on(self.runtime.sleep(Duration::from_millis(duration_ms)));
    }

    fn run(&self, lines: &[&str]) -> Vec<Reply> {
        let batch = lines.iter().map(|text| parse_line(text, &self.process));
        let executing = self.node().execute(batch.collect(), Consistency::default());
        self.runtime.block_on(executing)
    }

    /// Runs one request, and checks that the reply takes less than two seconds.
    fn query(&self, text: &str) -> Reply {
        let before = self.runtime.monotonic();
        let reply = self.run(&[text]).remove(0);
        let elapsed = self.runtime.monotonic() - before;
        assert!(
            elapsed < Duration::from_secs(2),
            "{text:.40} took {elapsed:?}: {reply:?}"
        );
        reply
    }

    fn run_ok(&self, text: &str) {
        let reply = self.query(text);
        assert!(!reply.is_error(), "{text:.40}: {reply:?}");
    }

    /// Writes until three consecutive attempts are rejected, and returns the number of accepted writes.
    fn fill(&self, template: &str, len: usize) -> u64 {
        let (mut count, mut rejections) = (0, 0);
        while rejections < 3 {
            let reply = self.query(&expand(template, count, len));
            if reply.is_error() {
                assert_eq!(reply, STORAGE_FULL, "{template}");
                rejections += 1;
                self.sleep_ms(1_500);
            } else {
                (count, rejections) = (count + 1, 0);
            }
        }
        count
    }

    fn access(&self) -> Access {
        self.node().store().db().access()
    }

    fn used_bytes(&self) -> u64 {
        self.storage.objects().iter().map(|(_, len)| len).sum()
    }

    /// Sets the capacity so that `bytes` are free.
    fn leave_free(&self, bytes: u64) {
        self.storage.set_capacity(Some(self.used_bytes() + bytes));
    }

    fn await_writable(&self) {
        for _ in 0..300 {
            if self.access() == Access::ReadWrite {
                return;
            }
            self.sleep_ms(100);
        }
        panic!("{:?}: {:?}", self.access(), self.storage.objects());
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.node = None;
        self.runtime.kill_all();
    }
}
