//! Libraries of functions come back by every way that keys do.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_tests::cluster::await_some;
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::archive::files::{succeeds, text};
use crate::archive::keys::now_ms;

const LIMIT: Duration = Duration::from_secs(60);

fn load(client: &mut Client, name: &str) -> io::Result<()> {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 1 end)");
    assert_eq!(
        client.call(&["FUNCTION", "LOAD", &code])?,
        Reply::bulk(name)
    );
    Ok(())
}

/// Which of the tests' functions a server has.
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

/// A stopped node that had `early` in its base and its snapshot, and replaced it by `late` after the returned second.
fn stopped_node(root: &Path) -> io::Result<(PathBuf, String)> {
    let data = root.join("data");
    let server = ServerOptions::default()
        .arguments(["--save", ""])
        .start(&data)?;
    let mut client = server.connect()?;
    load(&mut client, "early")?;
    client.call(&["SET", "key", "value"])?;
    assert_eq!(client.call(&["SAVE"])?, Reply::ok());
    client.call(&["BGREWRITEAOF"])?;
    let base = data.join("archive/appendonlydir/appendonly.aof.2.base.rdb");
    await_some("a second base", LIMIT, || base.exists().then_some(()))?;
    assert_eq!(client.call(&["SAVE"])?, Reply::ok());
    // A restore by ranges skips what comes before a FLUSHALL.
    client.call(&["FLUSHALL"])?;
    let second = now_ms() / 1000;
    await_some("the next second", LIMIT, || {
        (now_ms() / 1000 > second).then_some(())
    })?;
    client.call(&["FUNCTION", "DELETE", "early"])?;
    load(&mut client, "late")?;
    assert!(server.terminate(LIMIT)?.success());
    Ok((data, second.to_string()))
}

#[test]
fn restore_and_recovery_bring_the_functions_of_their_moment() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (data, second) = stopped_node(root.path())?;
    let dump = data.join("archive/dump.rdb");
    let mut count = 0;
    let mut assert_restores = |from: &[&Path], more: &[&str], expected: &str| {
        count += 1;
        let into = root.path().join(format!("restored-{count}"));
        let mut arguments = vec!["restore", "--into", text(&into)];
        arguments.extend(from.iter().flat_map(|from| ["--from", text(from)]));
        arguments.extend(more);
        let said = succeeds(&arguments);
        assert!(said.contains(&format!("libraries: {expected}.")), "{said}");
        let found = functions(&Server::start(&into)?)?;
        assert_eq!(found, [expected], "{arguments:?}");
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
