//! The files of Redis 8.8 and Valkey 9.1, with data that Redis 7.0 cannot hold.

use trilith_tests::redis::Oracle;

use super::workload::{write_large_newer, write_newer};
use super::*;

#[test]
fn files_of_current_servers_are_imported_and_exported_to_them_again() -> io::Result<()> {
    for (oracle, version) in [(Oracle::Redis, "12"), (Oracle::Valkey, "80")] {
        if !oracle.is_installed() {
            continue;
        }
        let root = tempfile::tempdir()?;
        let server = oracle.start(root.path(), WITH_AOF)?;
        let (mut client, mut random) = (server.connect()?, Random::new(5));
        write_large(&mut client)?;
        write_large_newer(&mut client)?;
        rewrite(&mut client)?;
        for _ in 0..40 {
            write(&mut client, &mut random, 40)?;
            write_newer(&mut client, &mut random, 20)?;
        }
        client.call(&["SAVE"])?;
        let expected = as_replicated(contents(&mut client)?);
        stop(&server)?;
        let (data, home) = (root.path().join("node"), folder(root.path(), "home")?);
        let from_aof = loaded(&["import"], &root.path().join("appendonlydir"))?;
        assert_same(&as_replicated(from_aof), &expected, "the AOF");
        succeeds(&[
            "import",
            text(&root.path().join("dump.rdb")),
            "--into",
            text(&data),
        ]);
        let exported = home.join("dump.rdb");
        succeeds(&[
            "export",
            "--from",
            text(&data),
            "--to",
            text(&exported),
            "--rdb-version",
            version,
        ]);
        let back = contents(&mut oracle.start(&home, PLAIN)?.connect()?)?;
        assert_same(&as_replicated(back), &expected, "the export");
    }
    Ok(())
}
