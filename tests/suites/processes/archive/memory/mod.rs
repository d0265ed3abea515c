//! The memory use of loaders does not grow with the size of a value.

mod values;

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io, thread};

use trilith_tests::process::peak_resident_bytes;
use trilith_tests::{Reply, Server, ServerOptions};

use self::values::TestValue;
use crate::support::{ClientExt, to_str, tool};

const MIB: usize = 1 << 20;
const BUDGET: &str = "4mb";
const VALUE_BYTES: usize = 10 * 4 * MIB;
/// The limit on a process's memory beyond that of an idle server. Less than the size of any large value.
const MAX_GROWTH_BYTES: u64 = 36 << 20;
const TIMEOUT: Duration = Duration::from_secs(300);
/// Makes the allocator release freed memory immediately. Otherwise the amount retained depends on the machine's speed.
const NO_PURGE_DELAY: (&str, &str) = ("MIMALLOC_PURGE_DELAY", "0");

fn options() -> ServerOptions {
    ServerOptions::default()
        .appendfsync("no")
        .arguments(["--memory", BUDGET, "--threads", "1", "--mode", "standalone"])
        // A node measures its data size only if it has a limit.
        .arguments(["--max-data", "10gb"])
        .env(NO_PURGE_DELAY.0, NO_PURGE_DELAY.1)
        .start_timeout(TIMEOUT)
}

/// A limit on a process's peak resident memory, in bytes.
#[derive(Clone, Copy)]
struct MemoryCap(u64);

impl MemoryCap {
    fn above(idle: &Server) -> io::Result<Self> {
        Ok(Self(peak_resident_bytes(idle.pid())? + MAX_GROWTH_BYTES))
    }

    fn check(self, server: &Server, after: &str) -> io::Result<()> {
        let peak = peak_resident_bytes(server.pid())?;
        assert!(peak < self.0, "{} MiB after {after}", peak >> 20);
        Ok(())
    }

    /// Runs `trilith` and asserts that it succeeds. Kills the process if it exceeds the cap.
    fn run(self, args: &[&str]) -> io::Result<()> {
        let mut command = tool(args);
        command.env(NO_PURGE_DELAY.0, NO_PURGE_DELAY.1);
        let mut child = command.stdout(Stdio::null()).spawn()?;
        let mut peak = 0;
        while child.try_wait()?.is_none() && peak < self.0 {
            peak = peak_resident_bytes(child.id()).unwrap_or(peak);
            thread::sleep(Duration::from_millis(2));
        }
        if peak >= self.0 {
            child.kill()?;
        }
        let is_within_cap = child.wait()?.success() && peak < self.0;
        assert!(is_within_cap, "{args:?}: {} MiB", peak >> 20);
        Ok(())
    }

    /// Runs a command that creates a data directory, and checks the directory's contents.
    fn load(self, command: &[&str], source: &Path, values: &[TestValue]) -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let into = root.path().join("new");
        let paths = [to_str(source), "--into", to_str(&into)];
        let settings = ["--memory", BUDGET, "--mode", "standalone"];
        self.run(&[command, &paths, &settings].concat())?;
        let server = options().arguments(["--appendonly", "no"]).start(&into)?;
        assert_has_values(&server, values)
    }
}

fn assert_has_values(server: &Server, values: &[TestValue]) -> io::Result<()> {
    let mut client = server.connect()?;
    for TestValue { key, checks, .. } in values {
        for (line, expected) in checks {
            let reply = client.call(&Vec::from_iter(line.replace("KEY", key).split(' ')))?;
            assert!(
                reply == *expected,
                "{key}: {line:.40}: {:.200}",
                format!("{reply:?}")
            );
        }
    }
    client.await_info("data_measuring", "0")?;
    let bytes: usize = client.field("INFO", "data_bytes")?;
    // Expect nine times `VALUE_BYTES`: there are eight large values, and the sorted set stores its members twice.
    assert!(
        bytes < 10 * VALUE_BYTES,
        "the bitmap is no longer sparse: {bytes}"
    );
    Ok(())
}

#[test]
fn every_type_is_loaded_at_ten_times_the_memory_budget() -> io::Result<()> {
    let (root, values) = (tempfile::tempdir()?, values::all());
    let [data, backup, file] = ["node", "backup", "dump.rdb"].map(|name| root.path().join(name));
    let server = options().start(&data)?;
    let (cap, mut client) = (MemoryCap::above(&server)?, server.connect()?);
    client.set_timeout(TIMEOUT)?;
    // A request is buffered whole, so the incompressible value is imported from a file.
    let (noise, compressed) = values.split_at(1);
    for value in compressed {
        let restore = [b"RESTORE", value.key.as_bytes(), b"0", &value.payload()];
        assert_eq!(client.call(&restore)?, Reply::ok(), "{}", value.key);
        cap.check(&server, value.key)?;
    }
    let address = server.address().to_string();
    fs::write(&file, values::rdb_file(noise))?;
    cap.run(&["import", to_str(&file), "--at", &address])?;
    cap.run(&["backup", "--at", &address, "--to", to_str(&backup)])?;
    cap.check(&server, "the backup")?;
    assert_has_values(&server, &values)?;
    assert!(server.shutdown(TIMEOUT)?.success());

    fs::write(&file, values::rdb_file(&values))?;
    cap.load(&["import"], &file, &values)?;
    cap.load(&["restore", "--from"], &backup, &values)?;
    cap.load(&["restore", "--from"], &data, &values)
}

#[test]
fn a_restore_that_cannot_run_incrementally_is_rejected_before_it_allocates() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let (cap, mut client) = (MemoryCap::above(&server)?, server.connect()?);
    let element = values::one_element_list(64 * MIB);
    let string = trilith_redis::archive::rdb::dump_string(&vec![0; MIB / 8]);
    let script = b"for key = 1, 1000 do redis.call('RESTORE', key, 0, ARGV[1]) end";
    for request in [
        &[&b"RESTORE"[..], b"k", b"0", &element],
        &[&b"EVAL"[..], script, b"0", &string],
    ] {
        let reply = client.call(request)?;
        assert!(
            matches!(&reply, Reply::Error(reason) if reason.contains("memory")),
            "{reply:?}"
        );
    }
    cap.check(&server, "the rejections")
}

#[test]
fn the_dump_of_a_long_text_in_a_collection_is_restored() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let mut client = server.connect()?;
    client.set_timeout(TIMEOUT)?;
    let record = |id: u64| {
        let score = id * 7919 % 1000;
        format!(r#"{{"id":{id},"active":true,"score":{score}}},"#)
    };
    let json = String::from_iter((0..320_000).map(record));
    client.call(&["HSET", "from", "field", &json])?;
    let Reply::Bulk(payload) = client.call(&["DUMP", "from"])? else {
        panic!("no dump");
    };
    // The payload expands by more than a quarter of the request's memory limit.
    assert!(json.len() > 8 * MIB + payload.len());
    let restore = [&b"RESTORE"[..], b"to", b"0", &payload];
    assert_eq!(client.call(&restore)?, Reply::ok(), "{}", payload.len());
    assert!(client.call(&["HGET", "to", "field"])? == Reply::bulk(json.as_str()));
    Ok(())
}
