//! Files of Redis 8.8 and Valkey 9.1, with data that Redis 7.0 does not support.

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
        let expected = strip_unreplicated(contents(&mut client)?);
        stop(&server)?;
        let (data, export_dir) = (root.path().join("node"), create_dir(root.path(), "home")?);
        let from_aof = load_and_read(cli::import, &root.path().join("appendonlydir"))?;
        assert_same(&strip_unreplicated(from_aof), &expected, "the AOF");
        cli::import(&root.path().join("dump.rdb"), &data).succeeds();
        let exported = export_dir.join("dump.rdb");
        let mut export = cli::export(&data, &exported);
        export.args(["--rdb-version", version]).succeeds();
        let reloaded = contents(&mut oracle.start(&export_dir, NO_ARGS)?.connect()?)?;
        assert_same(&strip_unreplicated(reloaded), &expected, "the export");
    }
    Ok(())
}
