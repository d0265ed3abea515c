//! Corrupt backups: nothing is loaded, and the error identifies the problem.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use trilith_store::random::Random;
use trilith_tests::Reply;

use super::{back_up, manifest, set_all, start_cluster};
use crate::archive::files::{run_err, run_ok, to_str};
use crate::archive::keys::random_pairs;

fn range_file(backup: &Path, range: usize) -> io::Result<PathBuf> {
    let name = manifest(backup)?["ranges"][range]["file"].clone();
    Ok(backup.join("ranges").join(name.as_str().expect("a name")))
}

#[test]
fn a_corrupt_file_is_rejected_with_its_name_and_advice() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(1, root.path(), "source")?;
    set_all(
        &mut source.connect(0)?,
        &random_pairs(&mut Random::new(79), 3_000),
    )?;
    let to = root.path().join("backup");
    back_up(&source, &to, &[])?;
    let target = start_cluster(1, root.path(), "into")?;
    let port = target.address(0).port().to_string();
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
        let error = run_err(&["import", to_str(&to), "--port", &port]);
        assert!(
            error.contains(&*name)
                && error.contains("is corrupt")
                && error.contains("another copy"),
            "{error}"
        );
        let error = run_err(&["check-archive", to_str(&to)]);
        assert!(error.contains("1 of 256 files failed the check"), "{error}");
    }
    fs::remove_file(&file)?;
    let error = run_err(&["import", to_str(&to), "--port", &port]);
    assert!(error.contains(&*name), "{error}");
    // Nothing has been loaded so far. An intact range file can be imported on its own.
    let mut client = target.connect(0)?;
    assert_eq!(client.call(&["DBSIZE"])?, Reply::Integer(0));
    let keys = manifest(&to)?["ranges"][7]["keys"].as_i64().unwrap_or(0);
    assert!(keys > 0);
    run_ok(&["import", to_str(&other), "--port", &port]);
    assert_eq!(client.call(&["DBSIZE"])?, Reply::Integer(keys));
    fs::write(&file, &intact)?;
    run_ok(&["import", to_str(&to), "--port", &port]);
    Ok(())
}

#[test]
fn an_incomplete_manifest_and_an_occupied_directory_are_rejected() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = start_cluster(1, root.path(), "source")?;
    let to = root.path().join("backup");
    back_up(&source, &to, &[])?;
    let port = source.address(0).port().to_string();
    let error = run_err(&["backup", "--port", &port, "--to", to_str(&to)]);
    assert!(
        error.contains("already contains a complete backup"),
        "{error}"
    );

    let path = to.join("manifest.json");
    let mut changed = manifest(&to)?;
    if let Some(files) = changed["ranges"].as_array_mut() {
        files.remove(9);
    }
    fs::write(&path, changed.to_string())?;
    let into = root.path().join("into");
    let error = run_err(&["restore", "--from", to_str(&to), "--into", to_str(&into)]);
    assert!(error.contains("range 9 is missing"), "{error}");
    assert!(!into.exists());

    let error = run_err(&["backup", "--port", "1", "--to", to_str(&into)]);
    assert!(error.contains("connection refused"), "{error}");
    assert!(!into.exists());
    Ok(())
}
