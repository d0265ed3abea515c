//! Restore and recovery bring back function libraries along with the keys.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::support::{ClientExt, CommandExt, TextExt, now_ms, to_str, tool, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

fn load_library(client: &mut Client, name: &str) -> io::Result<()> {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 1 end)");
    let reply = client.call(&["FUNCTION", "LOAD", &code])?;
    assert_eq!(reply, Reply::bulk(name));
    Ok(())
}

/// Returns the test functions that the server can call.
fn functions(server: &Server) -> io::Result<Vec<&'static str>> {
    let mut client = server.connect()?;
    let mut found = Vec::new();
    for name in ["early", "late"] {
        if client.call(&["FCALL", name, "0"])? == Reply::Integer(1) {
            found.push(name);
        }
    }
    Ok(found)
}

/// Creates a data directory whose AOF base and snapshot contain the library `early`, which `late` replaces after the
/// returned second.
fn stopped_node(root: &Path) -> io::Result<(PathBuf, String)> {
    let data = root.join("data");
    let options = ServerOptions::default().arguments(["--save", ""]);
    let server = options.start(&data)?;
    let mut client = server.connect()?;
    load_library(&mut client, "early")?;
    client.call(&["SET", "key", "value"])?;
    client.assert_ok("SAVE");
    client.call(&["BGREWRITEAOF"])?;
    let base = data.join("archive/appendonlydir/appendonly.aof.2.base.rdb");
    wait_until("a second base", TIMEOUT, || base.exists());
    client.assert_ok("SAVE");
    // A range-by-range restore skips the commands before a FLUSHALL.
    client.call(&["FLUSHALL"])?;
    let second = now_ms() / 1000;
    wait_until("the next second", TIMEOUT, || now_ms() / 1000 > second);
    client.call(&["FUNCTION", "DELETE", "early"])?;
    load_library(&mut client, "late")?;
    assert!(server.terminate(TIMEOUT)?.success());
    Ok((data, second.to_string()))
}

#[test]
fn restore_and_recovery_load_the_functions_as_of_the_restore_point() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (data, second) = stopped_node(root.path())?;
    let dump = data.join("archive/dump.rdb");
    let mut count = 0;
    let mut assert_restores = |from: &[&Path], extra_args: &[&str], expected: &str| {
        count += 1;
        let into = root.path().join(format!("restored-{count}"));
        let mut args = vec!["restore", "--into", to_str(&into)];
        args.extend(from.iter().flat_map(|from| ["--from", to_str(from)]));
        args.extend(extra_args);
        let output = tool(&args).succeeds();
        output.assert_contains(&[&format!("libraries: {expected}.")]);
        let found = functions(&Server::start(&into)?)?;
        assert_eq!(found, [expected], "{args:?}");
        io::Result::Ok(())
    };
    // Several directories are restored as a cluster, range by range.
    for from in [&[data.as_path()][..], &[data.as_path(); 2][..]] {
        assert_restores(from, &[], "late")?;
        assert_restores(from, &["--to", &second], "early")?;
    }
    assert_restores(&[&dump], &[], "early")?;

    fs::remove_file(data.join("cluster.json"))?;
    fs::remove_file(data.join("META"))?;
    assert_restores(&[&data], &[], "late")?;
    let recovering = ServerOptions::default().arguments(["--recover-from-archive"]);
    assert_eq!(functions(&recovering.start(&data)?)?, ["late"]);
    Ok(())
}
