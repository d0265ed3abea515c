//! A node whose files are removed or corrupted reports the fault, and causes no further data loss.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use trilith_store::random::Random;
use trilith_tests::cluster::poll_for;
use trilith_tests::{Reply, Server, ServerOptions};

use crate::archive::files::restore_until;
use crate::support::{
    ClientExt, CommandExt, TextExt, is_error, output_text, to_str, tool, wait_until,
};

const TIMEOUT: Duration = Duration::from_secs(60);

fn options() -> ServerOptions {
    let options = ServerOptions::default().appendfsync("everysec");
    options.arguments(["--memory", "8mb"])
}

fn start(data: &Path) -> io::Result<Server> {
    options().start(data)
}

fn call(server: &Server, command: &[&str]) -> io::Result<Reply> {
    server.connect()?.call(command)
}

#[cfg(unix)]
#[test]
fn a_node_whose_directory_was_moved_stops_and_never_touches_its_successors_files() -> io::Result<()>
{
    let root = tempfile::tempdir()?;
    let (data, moved) = (root.path().join("data"), root.path().join("moved"));
    let old = start(&data)?;
    call(&old, &["SET", "old", "1"])?;
    fs::rename(&data, &moved)?;
    let new = start(&data)?;
    call(&new, &["SET", "new", "1"])?;

    let is_reported = |text: &String| text.contains("removed, moved or emptied");
    poll_for("the reason in /readyz", TIMEOUT, || {
        old.readiness().ok().filter(is_reported)
    })?;
    assert!(is_reported(&old.output()));
    for command in [&["SET", "late", "1"][..], &["SAVE"]] {
        assert!(matches!(call(&old, command)?, Reply::Error(_)));
    }
    assert!(new.shutdown(TIMEOUT)?.success());
    let manifest = fs::read(data.join("META"))?;
    assert!(!old.terminate(TIMEOUT)?.success());
    assert_eq!(fs::read(data.join("META"))?, manifest);
    for (data, key) in [(data, "new"), (moved, "old")] {
        let keys = call(&start(&data)?, &["KEYS", "*"])?;
        assert_eq!(keys, Reply::Array(vec![Reply::bulk(key)]));
    }
    Ok(())
}

/// Returns random text, which stays verbatim in compressed blocks.
fn random_text(bytes: usize) -> String {
    let mut random = Random::new(bytes as u64);
    let letters = (0..bytes).map(|_| char::from(b'0' + random.below(64) as u8));
    letters.collect()
}

/// Returns the path and content of the file with this extension that contains `text`, and the text's offset.
fn find(data: &Path, extension: &str, text: &str) -> io::Result<(PathBuf, Vec<u8>, usize)> {
    for entry in fs::read_dir(data)? {
        let path = entry?.path();
        if path.extension().is_some_and(|found| found == extension) {
            let content = fs::read(&path)?;
            let mut windows = content.windows(text.len());
            if let Some(at) = windows.position(|bytes| bytes == text.as_bytes()) {
                return Ok((path, content, at));
            }
        }
    }
    Err(io::Error::other(format!("no {extension} has {text}")))
}

#[test]
fn a_corrupt_read_is_reported_and_the_advice_repairs_it() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let values = [("small", random_text(300)), ("large", random_text(20_000))];
    let node = start(&data)?;
    for (key, value) in &values {
        call(&node, &["SET", key, value])?;
    }
    // Filler keys push the node's internal records, which it reads at startup, into other blocks.
    for number in 0..500 {
        let (key, value) = (format!("k{number}"), random_text(100 + number));
        call(&node, &["SET", &key, &value])?;
    }
    call(&node, &["COMPACT"])?;
    assert_eq!(node.connect()?.info("corruption")?, "");
    assert!(node.shutdown(TIMEOUT)?.success());
    for (_, value) in &values {
        let (path, mut content, at) = find(&data, "table", &value[100..130])?;
        content[at] ^= 4;
        fs::write(path, content)?;
    }

    let node = options().arguments(["--warm-restart", "0"]).start(&data)?;
    let mut client = node.connect()?;
    let script = ["EVAL", "return redis.call('GET', KEYS[1])", "1", "small"];
    for command in [
        &["GET", "small"][..],
        &["GET", "large"],
        &["KEYS", "*"],
        &script,
    ] {
        let before = client.info_number("corrupt_reads");
        assert!(is_error(&client.call(command)?), "{command:?}");
        let after = client.info_number("corrupt_reads");
        assert!(after > before, "{command:?}");
    }
    client.pipeline(&vec![vec!["GET", "small"]; 200])?;
    assert_eq!(client.info("corrupt_files")?, "2");
    assert!(client.info("corruption")?.contains("checksum"));
    let address = node.address().to_string();
    let status = output_text(&tool(&["cluster", "status", "--at", &address]).run());
    status.assert_contains(&["stored data is corrupt"]);
    assert_eq!(node.readiness()?, "ready");
    let lines = node.output().matches("read corrupt data").count();
    assert!((2..10).contains(&lines), "{}", node.output());
    assert!(node.shutdown(TIMEOUT)?.success());

    let advice = output_text(&tool(&["verify", to_str(&data)]).run());
    let mut words = advice.split_whitespace();
    let flag = words.find(|word| word.starts_with("--recover"));
    let node = options().arguments([flag.unwrap()]).start(&data)?;
    for (key, value) in &values {
        assert_eq!(call(&node, &["GET", key])?, Reply::bulk(value));
    }
    Ok(())
}

#[test]
fn a_node_reports_how_much_a_truncated_wal_has_lost() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let node = start(&data)?;
    let mut client = node.connect()?;
    for number in 0..10 {
        client.call(&["SET", &format!("{{k}}{number}"), &format!("value-{number}")])?;
    }
    client.await_info("aof_buffer_length", "0")?;
    // The AOF buffer is emptied just before its contents are written, so also wait for the file.
    let aof = data.join("archive/appendonlydir");
    wait_until("the AOF", TIMEOUT, || find(&aof, "aof", "value-9").is_ok());
    node.kill()?;
    let (path, content, at) = find(&data, "segment", "value-7")?;
    fs::write(path, &content[..at])?;

    let node = start(&data)?;
    assert_eq!(call(&node, &["DBSIZE"])?, Reply::Integer(7));
    let log = node.output();
    log.assert_contains(&["discarded_bytes=", "lost_entries=3 "]);

    node.connect()?.await_info("aof_rewrite_in_progress", "0")?;
    assert!(node.shutdown(TIMEOUT)?.success());
    let mut words = log.split_whitespace();
    let time = words.find_map(|word| word.strip_prefix("archived_until="));
    let restored = root.path().join("restored");
    let output = restore_until(&data, &restored, time.unwrap()).run();
    let size = call(&start(&restored)?, &["DBSIZE"])?;
    assert_eq!(size, Reply::Integer(10), "{output:?}");
    Ok(())
}
