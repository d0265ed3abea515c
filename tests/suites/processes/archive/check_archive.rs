//! The output and exit code of `trilith check-archive`.

use std::fs;
use std::io;
use std::process::Command;

use trilith_store::random::Random;

use crate::archive::files::{encode_aof, read_store, write_aof};
use crate::archive::keys::random_pairs;
use crate::support::{CommandExt, TextExt, cli, to_str, tool};

const INCREMENT: &str = "appendonlydir/appendonly.aof.1.incr.aof";

fn check_report(path: &str) -> serde_json::Value {
    let output = tool(&["check-archive", path, "--json"]).run();
    serde_json::from_slice(&output.stdout).expect("the output is JSON")
}

#[test]
fn a_torn_tail_is_reported_truncated_and_saved() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(43);
    let pairs = random_pairs(&mut random, 50);
    let bytes = encode_aof(&mut random, &pairs);
    write_aof(root.path(), &bytes)?;
    let path = to_str(root.path());
    let output = tool(&["check-archive", path]).succeeds();
    output.assert_contains(&["OK", "Restorable times: 2023-11-"]);

    let file = root.path().join(INCREMENT);
    let torn = &bytes[..bytes.len() - 5];
    fs::write(&file, torn)?;
    tool(&["check-archive", path]).fails_with(&["torn tail", "--fix"]);
    let report = check_report(path);
    let tear = &report[0]["files"][0]["torn"];
    let (offset, length) = (tear["offset"].as_u64(), tear["bytes"].as_u64());
    let (offset, length) = (offset.unwrap_or(0) as usize, length.unwrap_or(0) as usize);
    assert_eq!(offset + length, torn.len());
    assert_eq!(fs::read(&file)?, torn, "a check does not modify the file");

    tool(&["check-archive", path, "--mend"]).succeeds();
    assert_eq!(fs::read(&file)?, bytes[..offset]);
    let saved_tail = root.path().join(format!("{INCREMENT}.cut-{offset}"));
    assert_eq!(fs::read(saved_tail)?, torn[offset..]);
    tool(&["check-archive", path]).succeeds();
    Ok(())
}

#[test]
fn corruption_is_reported_with_its_file_and_offset() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(47);
    let pairs = random_pairs(&mut random, 50);
    let mut bytes = encode_aof(&mut random, &pairs);
    let at = bytes.windows(5).position(|window| window == b"\r\nSET");
    bytes[at.unwrap_or(0)] = b'x';
    write_aof(root.path(), &bytes)?;
    let path = to_str(root.path());
    tool(&["check-archive", path]).fails_with(&["found 1 corrupt file"]);
    let error = check_report(path)[0]["files"][0]["error"].to_string();
    error.assert_contains(&["appendonly.aof.1.incr.aof", "offset"]);
    let into = root.path().join("into");
    cli::restore(root.path(), &into).fails_with(&["corrupt", "trilith check-archive"]);
    assert!(!into.exists());
    Ok(())
}

#[test]
fn trailing_garbage_is_truncated_as_by_redis_check_aof() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let intact = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
    let transaction = b"*1\r\n$5\r\nMULTI\r\n";
    let tails = [&b"garbage"[..], b"\xff\0\x01", transaction];
    for (index, tail) in tails.into_iter().enumerate() {
        let dir = root.path().join(index.to_string());
        let corrupt = [intact, tail, b"more\r\n"].concat();
        write_aof(&dir, &corrupt)?;
        let file = dir.join(INCREMENT);
        let path = to_str(&dir);
        tool(&["check-archive", path]).fails_with(&["--fix"]);
        assert_eq!(fs::read(&file)?, corrupt, "the check modified the file");
        tool(&["check-archive", path, "--fix"]).succeeds();
        assert_eq!(fs::read(&file)?, intact);
        let saved_tail = dir.join(format!("{INCREMENT}.cut-{}", intact.len()));
        assert_eq!(fs::read(saved_tail)?, corrupt[intact.len()..]);
        tool(&["check-archive", path]).succeeds();

        if trilith_tests::redis::version().is_some() {
            let redis_copy = dir.join("theirs.aof");
            fs::write(&redis_copy, &corrupt)?;
            let script = r#"echo y | redis-check-aof --fix "$1""#;
            let args = ["-c", script, "sh", to_str(&redis_copy)];
            Command::new("sh").args(args).succeeds();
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
        let output = tool(&["check-archive", to_str(&file)]).fails_with(&[]);
        assert_eq!(output.contains("newer format"), is_newer, "{output}");
        assert_eq!(output.contains("corrupt file"), !is_newer, "{output}");
        let report = check_report(to_str(&file));
        assert_eq!(report[0]["files"][0]["newer"], is_newer);
    }
    Ok(())
}

#[test]
fn a_valkey_rdb_file_is_imported() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (file, into) = (root.path().join("b.rdb"), root.path().join("into"));
    let rdb = b"VALKEY080\xfe\0\0\x04city\x04Bern\xff\0\0\0\0\0\0\0\0";
    fs::write(&file, rdb)?;
    cli::import(&file, &into).succeeds();
    let found = read_store(&into)?;
    let expected = [(b"city".to_vec(), (b"Bern".to_vec(), 0))];
    assert_eq!(found, expected.into_iter().collect());
    Ok(())
}

#[test]
fn paths_that_are_not_archives_are_rejected() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let check = |path| tool(&["check-archive", to_str(path)]);
    check(root.path()).fails_with(&["no AOF, RDB snapshot or backup found"]);
    let file = root.path().join("picture.png");
    fs::write(&file, b"\x89PNG")?;
    check(&file).fails_with(&["neither an RDB file nor an append-only file"]);
    cli::export(root.path(), "x.rdb".as_ref()).fails_with(&["not a Trilith data directory"]);
    let into = root.path().join("into");
    cli::restore("/nowhere/at/all".as_ref(), &into).fails_with(&["cannot read"]);
    Ok(())
}
