//! A node whose files are removed or corrupted reports that, and does no further harm.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use trilith_tests::cluster::await_some;
use trilith_tests::{Reply, Server, ServerOptions};

const LIMIT: Duration = Duration::from_secs(60);

fn start(data: &Path) -> io::Result<Server> {
    let options = ServerOptions::default().appendfsync("everysec");
    options.arguments(["--memory", "8mb"]).start(data)
}

fn call(server: &Server, command: &[&str]) -> io::Result<Reply> {
    server.connect()?.call(command)
}

#[cfg(unix)]
#[test]
fn a_node_whose_directory_was_moved_stops_and_leaves_its_successor_alone() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (data, moved) = (root.path().join("data"), root.path().join("moved"));
    let old = start(&data)?;
    call(&old, &["SET", "old", "1"])?;
    fs::rename(&data, &moved)?;
    let new = start(&data)?;
    call(&new, &["SET", "new", "1"])?;

    let is_reported = |text: &String| text.contains("removed, moved or emptied");
    await_some("the reason in /readyz", LIMIT, || {
        old.readiness().ok().filter(is_reported)
    })?;
    assert!(is_reported(&old.output()));
    for command in [&["SET", "late", "1"][..], &["SAVE"]] {
        assert!(matches!(call(&old, command)?, Reply::Error(_)));
    }
    assert!(new.shutdown(LIMIT)?.success());
    let manifest = fs::read(data.join("META"))?;
    assert!(!old.terminate(LIMIT)?.success());
    assert_eq!(fs::read(data.join("META"))?, manifest);
    for (data, key) in [(data, "new"), (moved, "old")] {
        let keys = call(&start(&data)?, &["KEYS", "*"])?;
        assert_eq!(keys, Reply::Array(vec![Reply::bulk(key)]));
    }
    Ok(())
}
