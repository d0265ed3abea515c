//! Incremental backups: the files of unchanged ranges are hard-linked.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use serde_json::Value;
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::random::Random;
use trilith_tests::Reply;

use super::{RANGE_COUNT, TIMEOUT, back_up, manifest, start_cluster};
use crate::archive::files::read_store;
use crate::archive::keys::{assert_same, random_pairs, set_all};
use crate::support::{CommandExt, cli, to_str, wait_until};

/// Counts the range files that two backups share.
fn count_linked(one: &Path, other: &Path) -> io::Result<usize> {
    let (mut same, manifest) = (0, manifest(one)?);
    for file in manifest["ranges"].as_array().expect("a list of ranges") {
        let name = file["file"].as_str().expect("a name");
        let [one, other] = [one, other].map(|backup| backup.join("ranges").join(name));
        same += usize::from(other.exists() && is_same(&one, &other)?);
    }
    Ok(same)
}

#[cfg(unix)]
fn is_same(one: &Path, other: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;
    Ok(fs::metadata(one)?.ino() == fs::metadata(other)?.ino())
}

#[cfg(not(unix))]
fn is_same(one: &Path, other: &Path) -> io::Result<bool> {
    Ok(fs::read(one)? == fs::read(other)?)
}

fn counts(report: &Value) -> [usize; 2] {
    let count = |origin: &str| report[origin]["ranges"].as_u64().unwrap_or(0) as usize;
    [count("transferred"), count("linked")]
}

#[test]
fn an_incremental_backup_transfers_only_changed_ranges() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(3, root.path(), "source")?;
    let mut client = source.connect(0)?;
    let mut pairs = random_pairs(&mut Random::new(71), 5_000);
    set_all(&mut client, &pairs)?;
    let backups = root.path().join("backups");
    let [first, second, third, full] =
        ["first", "second", "third", "full"].map(|name| backups.join(name));
    let report = back_up(&source, &first, &[]);
    assert_eq!(counts(&report), [RANGE_COUNT, 0]);
    assert!(report["from_last"].is_null());

    // Change some keys, then advance another range's log index without changing its data.
    let mut changed = BTreeSet::new();
    for n in 0..20 {
        let key = format!("changed:{n}");
        changed.insert(u32::from(range_of_slot(slot_of(key.as_bytes()))));
        client.call(&["SET", &key, "v"])?;
        pairs.insert(key.into_bytes(), (b"v".to_vec(), 0));
    }
    let unchanged = (0..RANGE_COUNT as u32).find(|range| !changed.contains(range));
    let unchanged = unchanged.expect("most ranges are unchanged");
    let index_of = |backup: &Path| -> io::Result<Option<u64>> {
        let files = manifest(backup)?;
        let files = files["ranges"].as_array().cloned().unwrap_or_default();
        let file = files.into_iter().find(|file| file["range"] == unchanged);
        Ok(file.and_then(|file| file["index"].as_u64()))
    };
    let transfer = source.run_cli(0, &["transfer", &unchanged.to_string()])?;
    assert!(transfer.status.success(), "{transfer:?}");
    // The new leader appends an entry at the start of its term.
    let before = index_of(&first)?.unwrap_or(0);
    wait_until("another term", TIMEOUT, || {
        let nodes = source.running().into_iter();
        let lists = nodes.filter_map(|node| source.ranges(node).ok()?.as_array().cloned());
        let mut rows = lists.flatten().filter(|row| row["range"] == unchanged);
        rows.any(|row| row["applied"].as_u64() > Some(before))
    });

    let report = back_up(&source, &second, &[]);
    let [transferred, kept] = [changed.len(), RANGE_COUNT - changed.len()];
    assert_eq!(counts(&report), [transferred, kept]);
    assert_eq!(report["from_last"], to_str(&first));
    assert_eq!(count_linked(&second, &first)?, kept);
    assert!(
        index_of(&second)? > Some(before),
        "the manifest has the new index"
    );

    // An explicit previous backup, then a forced full backup.
    let report = back_up(&source, &third, &["--from-last", to_str(&second)]);
    assert_eq!(counts(&report), [0, RANGE_COUNT]);
    let report = back_up(&source, &full, &["--full"]);
    assert_eq!(counts(&report), [RANGE_COUNT, 0]);
    // Each backup can be restored without the earlier ones.
    for backup in [&first, &second] {
        fs::remove_dir_all(backup)?;
    }
    for backup in [&third, &full] {
        let into = root.path().join("into");
        cli::restore(backup, &into).succeeds();
        assert_same(&read_store(&into)?, &pairs);
        fs::remove_dir_all(&into)?;
    }
    Ok(())
}

#[test]
fn a_backup_of_another_cluster_is_not_reused() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let backups = root.path().join("backups");
    let write = |name: &str, value: &str| -> io::Result<_> {
        let cluster = start_cluster(1, root.path(), name)?;
        let mut client = cluster.connect(0)?;
        // Both clusters reach the same log indices.
        for n in 0..200 {
            let reply = client.call(&["SET", &format!("key:{n}"), value])?;
            assert_eq!(reply, Reply::ok());
        }
        let to = backups.join(name);
        Ok((back_up(&cluster, &to, &[]), to))
    };
    write("one", "of one")?;
    let (report, second) = write("other", "of the other")?;
    let with_keys: BTreeSet<u16> = (0..200)
        .map(|n| range_of_slot(slot_of(format!("key:{n}").as_bytes())))
        .collect();
    assert_eq!(report["transferred"]["ranges"], with_keys.len());
    let into = root.path().join("into");
    cli::restore(&second, &into).succeeds();
    let found = read_store(&into)?;
    assert_eq!(found.len(), 200);
    assert!(found.values().all(|(value, _)| value == b"of the other"));
    Ok(())
}
