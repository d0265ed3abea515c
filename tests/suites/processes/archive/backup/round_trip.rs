//! Backups taken under load, and restored into clusters of different sizes.

use std::fs;
use std::io;
use std::thread;

use trilith_store::random::Random;
use trilith_tests::cluster::poll_for;
use trilith_tests::redis::version;

use super::load::{COUNTERS, Counters, take_counters};
use super::{RANGE_COUNT, TIMEOUT, back_up, import_command, manifest, start_cluster};
use crate::archive::files::read_store;
use crate::archive::keys::{assert_same, random_pairs, read_cluster, set_all};
use crate::archive::redis_tools::assert_valid_rdb;
use crate::support::{ClientExt, CommandExt, StopGuard, TextExt, cli, to_str, tool, wait_until};

const WRITERS: usize = 3;

#[test]
fn a_backup_under_load_is_consistent_per_range_and_fits_any_cluster_size() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(3, root.path(), "source")?;
    let pairs = random_pairs(&mut Random::new(61), 20_000);
    set_all(&mut source.connect(0)?, &pairs)?;
    let counters = Counters::new();
    let addresses = source.addresses();
    let to = root.path().join("backup");
    let (report, before, after) = thread::scope(|scope| -> io::Result<_> {
        let _guard = StopGuard(&counters.stop);
        for first in 0..WRITERS {
            let (counters, addresses) = (&counters, &addresses);
            scope.spawn(move || counters.write(addresses, first, WRITERS));
        }
        poll_for("a first round of writes", TIMEOUT, || {
            let written = counters.acknowledged();
            written.iter().all(|&number| number > 0).then_some(())
        })?;
        let before = counters.acknowledged();
        let report = back_up(&source, &to, &[]);
        Ok((report, before, counters.sent()))
    })?;
    assert!(before.iter().zip(&after).any(|(old, new)| old < new));
    let keys = (pairs.len() + 2 * COUNTERS) as u64;
    assert_eq!(report["keys"], keys);
    assert_eq!(report["transferred"]["ranges"], RANGE_COUNT);

    let manifest = manifest(&to)?;
    let files = manifest["ranges"].as_array().expect("a list of ranges");
    assert_eq!(files.len(), RANGE_COUNT);
    let has_redis = version().is_some();
    for (range, file) in files.iter().enumerate() {
        assert_eq!(file["range"], range);
        assert!(file["index"].as_u64() >= file["changed"]["index"].as_u64());
        let name = file["file"].as_str().expect("a name");
        let path = to.join("ranges").join(name);
        assert_eq!(file["bytes"], fs::metadata(&path)?.len());
        if has_redis {
            assert_valid_rdb(&path)?;
        }
    }
    let output = tool(&["check-archive", to_str(&to)]).succeeds();
    output.assert_contains(&["All range files are intact"]);

    // Restore into a single node.
    let single_node = root.path().join("alone");
    cli::restore(&to, &single_node).succeeds();
    let restored = read_store(&single_node)?;
    let mut found = restored.clone();
    take_counters(&mut found, &before, &after);
    assert_same(&found, &pairs);
    // Import into a cluster that is larger than the source.
    let larger = start_cluster(5, root.path(), "larger")?;
    let report = import_command(&larger, &to).arg("--json").json();
    assert_eq!(report["keys"], keys);
    assert_same(&read_cluster(&larger)?, &restored);
    Ok(())
}

#[test]
fn import_keeps_deadlines_and_skips_keys_that_have_since_expired() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(1, root.path(), "source")?;
    let mut client = source.connect(0)?;
    let pairs = random_pairs(&mut Random::new(67), 1_000);
    set_all(&mut client, &pairs)?;
    client.call(&["SET", "soon", "gone", "PX", "3000"])?;
    let to = root.path().join("backup");
    assert_eq!(back_up(&source, &to, &[])["keys"], pairs.len() as u64 + 1);
    let target = start_cluster(1, root.path(), "into")?;
    wait_until("the key's expiry", TIMEOUT, || {
        client.query("EXISTS soon") == "0"
    });
    let report = import_command(&target, &to).arg("--json").json();
    assert_eq!(report["keys"], pairs.len());
    assert_eq!(report["expired"], 1);
    assert_same(&read_cluster(&target)?, &pairs);
    Ok(())
}
