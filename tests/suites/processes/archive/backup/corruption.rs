//! Corrupt backups: nothing is loaded, and the error identifies the problem.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use trilith_store::random::Random;
use trilith_tests::Reply;
use trilith_tests::ports::cluster_port;

use super::{back_up, import_command, manifest, start_cluster};
use crate::archive::keys::{random_pairs, set_all};
use crate::support::{CommandExt, cli, to_str, tool};

fn range_file(backup: &Path, range: usize) -> io::Result<PathBuf> {
    let name = manifest(backup)?["ranges"][range]["file"].clone();
    Ok(backup.join("ranges").join(name.as_str().expect("a name")))
}

#[test]
fn a_corrupt_file_is_rejected_with_its_name_and_advice() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(1, root.path(), "source")?;
    let pairs = random_pairs(&mut Random::new(79), 3_000);
    set_all(&mut source.connect(0)?, &pairs)?;
    let to = root.path().join("backup");
    back_up(&source, &to, &[]);
    let target = start_cluster(1, root.path(), "into")?;
    let (file, other) = (range_file(&to, 200)?, range_file(&to, 7)?);
    let name = file.file_name().expect("a file name").to_string_lossy();
    let intact = fs::read(&file)?;
    let flipped = |at: usize| {
        let mut bytes = intact.clone();
        bytes[at] ^= 1;
        bytes
    };
    let corrupt_files = [
        flipped(intact.len() / 2),
        flipped(intact.len() - 3),
        intact[..intact.len() - 1].to_vec(),
        // A valid file, but of another range.
        fs::read(&other)?,
    ];
    for bytes in corrupt_files {
        fs::write(&file, bytes)?;
        import_command(&target, &to).fails_with(&[&name, "is corrupt", "another copy"]);
        tool(&["check-archive", to_str(&to)]).fails_with(&["1 of 256 files failed the check"]);
    }
    fs::remove_file(&file)?;
    import_command(&target, &to).fails_with(&[&name]);
    // Nothing has been loaded so far. An intact range file can be imported on its own.
    let mut client = target.connect(0)?;
    assert_eq!(client.call(&["DBSIZE"])?, Reply::Integer(0));
    let keys = manifest(&to)?["ranges"][7]["keys"].as_i64().unwrap_or(0);
    assert!(keys > 0);
    import_command(&target, &other).succeeds();
    assert_eq!(client.call(&["DBSIZE"])?, Reply::Integer(keys));
    fs::write(&file, &intact)?;
    import_command(&target, &to).succeeds();
    Ok(())
}

#[test]
fn an_incomplete_manifest_and_an_occupied_directory_are_rejected() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(1, root.path(), "source")?;
    let to = root.path().join("backup");
    back_up(&source, &to, &[]);
    let port = source.address(0).port().to_string();
    let mut again = tool(&["backup", "--port", &port, "--to", to_str(&to)]);
    again.fails_with(&["already contains a complete backup"]);

    let path = to.join("manifest.json");
    let mut changed = manifest(&to)?;
    if let Some(files) = changed["ranges"].as_array_mut() {
        files.remove(9);
    }
    fs::write(&path, changed.to_string())?;
    let into = root.path().join("into");
    cli::restore(&to, &into).fails_with(&["range 9 is missing"]);
    assert!(!into.exists());

    let closed_port = cluster_port()?.to_string();
    tool(&["backup", "--port", &closed_port, "--to", to_str(&into)])
        .fails_with(&["connection refused"]);
    assert!(!into.exists());
    Ok(())
}
