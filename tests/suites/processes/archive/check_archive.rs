//! The output and exit code of `trilith check-archive`.

use std::fs;
use std::io;

use trilith_store::random::Random;

use crate::archive::files::{encode_aof, run_err, run_ok, to_str, write_aof};
use crate::archive::keys::random_pairs;

fn check_report(path: &str) -> serde_json::Value {
    let output = crate::archive::files::run_trilith(&["check-archive", path, "--json"]);
    serde_json::from_slice(&output.stdout).expect("the output is JSON")
}

#[test]
fn a_torn_tail_is_reported_truncated_and_saved() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(43);
    let pairs = random_pairs(&mut random, 50);
    let bytes = encode_aof(&mut random, &pairs);
    let manifest = write_aof(root.path(), &bytes)?;
    let path = to_str(root.path());
    let output = run_ok(&["check-archive", path]);
    assert!(
        output.contains("OK") && output.contains("Restorable times: 2023-11-"),
        "{output}"
    );

    let file = manifest.with_file_name("appendonly.aof.1.incr.aof");
    let torn = &bytes[..bytes.len() - 5];
    fs::write(&file, torn)?;
    let output = run_err(&["check-archive", path]);
    assert!(
        output.contains("torn tail") && output.contains("--fix"),
        "{output}"
    );
    let report = check_report(path);
    let tear = &report[0]["files"][0]["torn"];
    let (offset, length) = (tear["offset"].as_u64(), tear["bytes"].as_u64());
    let (offset, length) = (offset.unwrap_or(0) as usize, length.unwrap_or(0) as usize);
    assert_eq!(offset + length, torn.len());
    assert_eq!(fs::read(&file)?, torn, "a check does not modify the file");

    run_ok(&["check-archive", path, "--mend"]);
    assert_eq!(fs::read(&file)?, bytes[..offset]);
    let saved_tail = file.with_file_name(format!("appendonly.aof.1.incr.aof.cut-{offset}"));
    assert_eq!(fs::read(saved_tail)?, torn[offset..]);
    run_ok(&["check-archive", path]);
    Ok(())
}

#[test]
fn corruption_is_reported_with_its_file_and_offset() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(47);
    let pairs = random_pairs(&mut random, 50);
    let mut bytes = encode_aof(&mut random, &pairs);
    let at = bytes
        .windows(5)
        .position(|window| window == b"\r\nSET")
        .unwrap_or(0);
    bytes[at] = b'x';
    write_aof(root.path(), &bytes)?;
    let path = to_str(root.path());
    let output = run_err(&["check-archive", path]);
    assert!(output.contains("found 1 corrupt file"), "{output}");
    let error = check_report(path)[0]["files"][0]["error"].to_string();
    assert!(
        error.contains("appendonly.aof.1.incr.aof") && error.contains("offset"),
        "{error}"
    );
    let into = root.path().join("into");
    let output = run_err(&["restore", "--from", path, "--into", to_str(&into)]);
    assert!(
        output.contains("corrupt") && output.contains("trilith check-archive"),
        "{output}"
    );
    assert!(!into.exists());
    Ok(())
}

#[test]
fn trailing_garbage_is_truncated_as_by_redis_check_aof() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let intact = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
    let transaction = b"*1\r\n$5\r\nMULTI\r\n";
    for (index, tail) in [&b"garbage"[..], b"\xff\0\x01", transaction]
        .into_iter()
        .enumerate()
    {
        let dir = root.path().join(index.to_string());
        let corrupt = [intact, tail, b"more\r\n"].concat();
        let file = write_aof(&dir, &corrupt)?.with_file_name("appendonly.aof.1.incr.aof");
        let path = to_str(&dir);
        let output = run_err(&["check-archive", path]);
        assert!(output.contains("--fix"), "{output}");
        assert_eq!(
            fs::read(&file)?,
            corrupt,
            "a check does not modify the file"
        );
        run_ok(&["check-archive", path, "--fix"]);
        assert_eq!(fs::read(&file)?, intact);
        let saved_tail =
            file.with_file_name(format!("appendonly.aof.1.incr.aof.cut-{}", intact.len()));
        assert_eq!(fs::read(saved_tail)?, corrupt[intact.len()..]);
        run_ok(&["check-archive", path]);

        if trilith_tests::redis::version().is_some() {
            let redis_copy = dir.join("theirs.aof");
            fs::write(&redis_copy, &corrupt)?;
            let fix = std::process::Command::new("sh")
                .args(["-c", r#"echo y | redis-check-aof --fix "$1""#, "sh"])
                .arg(&redis_copy)
                .output()?;
            assert!(fix.status.success(), "{fix:?}");
            assert_eq!(fs::read(&redis_copy)?, intact);
        }
    }
    Ok(())
}

#[test]
fn a_newer_format_is_distinguished_from_corruption() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let file = root.path().join("dump.rdb");
    for (header, is_newer) in [
        ("REDIS0099", true),
        ("VALKEY999", true),
        ("REDIS0x09", false),
    ] {
        fs::write(&file, [header.as_bytes(), b"\xff\0\0\0\0\0\0\0\0"].concat())?;
        let output = run_err(&["check-archive", to_str(&file)]);
        assert_eq!(output.contains("newer format"), is_newer, "{output}");
        assert_eq!(output.contains("corrupt file"), !is_newer, "{output}");
        assert_eq!(
            check_report(to_str(&file))[0]["files"][0]["newer"],
            is_newer
        );
    }
    Ok(())
}

#[test]
fn a_valkey_rdb_file_is_imported() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (file, into) = (root.path().join("b.rdb"), root.path().join("into"));
    fs::write(
        &file,
        b"VALKEY080\xfe\0\0\x04city\x04Bern\xff\0\0\0\0\0\0\0\0",
    )?;
    run_ok(&["import", to_str(&file), "--into", to_str(&into)]);
    let found = crate::archive::files::read_store(&into)?;
    let expected = [(b"city".to_vec(), (b"Bern".to_vec(), 0))];
    assert_eq!(found, expected.into_iter().collect());
    Ok(())
}

#[test]
fn paths_that_are_not_archives_are_rejected() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let error = run_err(&["check-archive", to_str(root.path())]);
    assert!(
        error.contains("no AOF, RDB snapshot or backup found"),
        "{error}"
    );
    let file = root.path().join("picture.png");
    fs::write(&file, b"\x89PNG")?;
    let error = run_err(&["check-archive", to_str(&file)]);
    assert!(
        error.contains("neither an RDB file nor an append-only file"),
        "{error}"
    );
    let error = run_err(&["export", "--from", to_str(root.path()), "--to", "x.rdb"]);
    assert!(error.contains("not a Trilith data directory"), "{error}");
    let into = root.path().join("into");
    let error = run_err(&[
        "restore",
        "--from",
        "/nowhere/at/all",
        "--into",
        to_str(&into),
    ]);
    assert!(error.contains("cannot read"), "{error}");
    Ok(())
}
