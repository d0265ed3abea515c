//! `trilith check-archive`: what it says, and its exit code.

use std::fs;
use std::io;

use trilith::random::Random;

use crate::archive::files::{encoded, fails, folder_of, succeeds, text};
use crate::archive::keys::random_pairs;

fn checked(path: &str) -> serde_json::Value {
    let output = crate::archive::files::trilith(&["check-archive", path, "--json"]);
    serde_json::from_slice(&output.stdout).expect("it prints JSON")
}

#[test]
fn a_torn_tail_is_told_mended_and_kept() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(43);
    let pairs = random_pairs(&mut random, 50);
    let bytes = encoded(&mut random, &pairs);
    let manifest = folder_of(root.path(), &bytes)?;
    let path = text(root.path());
    let said = succeeds(&["check-archive", path]);
    assert!(
        said.contains("OK") && said.contains("Restorable times: 2023-11-"),
        "{said}"
    );

    let file = manifest.with_file_name("appendonly.aof.1.incr.aof");
    let torn = &bytes[..bytes.len() - 5];
    fs::write(&file, torn)?;
    let said = fails(&["check-archive", path]);
    assert!(
        said.contains("torn tail") && said.contains("--fix"),
        "{said}"
    );
    let found = checked(path);
    let tear = &found[0]["files"][0]["torn"];
    let (offset, length) = (tear["offset"].as_u64(), tear["bytes"].as_u64());
    let (offset, length) = (offset.unwrap_or(0) as usize, length.unwrap_or(0) as usize);
    assert_eq!(offset + length, torn.len());
    assert_eq!(fs::read(&file)?, torn, "looking changes nothing");

    succeeds(&["check-archive", path, "--mend"]);
    assert_eq!(fs::read(&file)?, bytes[..offset]);
    let kept = file.with_file_name(format!("appendonly.aof.1.incr.aof.cut-{offset}"));
    assert_eq!(fs::read(kept)?, torn[offset..]);
    succeeds(&["check-archive", path]);
    Ok(())
}

#[test]
fn damage_is_named_with_its_file_and_place() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let mut random = Random::new(47);
    let pairs = random_pairs(&mut random, 50);
    let mut bytes = encoded(&mut random, &pairs);
    let at = bytes
        .windows(5)
        .position(|window| window == b"\r\nSET")
        .unwrap_or(0);
    bytes[at] = b'x';
    folder_of(root.path(), &bytes)?;
    let path = text(root.path());
    let said = fails(&["check-archive", path]);
    assert!(said.contains("found 1 corrupt file"), "{said}");
    let error = checked(path)[0]["files"][0]["error"].to_string();
    assert!(
        error.contains("appendonly.aof.1.incr.aof") && error.contains("offset"),
        "{error}"
    );
    let into = root.path().join("into");
    let said = fails(&["restore", "--from", path, "--into", text(&into)]);
    assert!(
        said.contains("corrupt") && said.contains("trilith check-archive"),
        "{said}"
    );
    assert!(!into.exists());
    Ok(())
}

#[test]
fn garbage_at_the_end_is_cut_off_as_redis_check_aof_does_it() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let sound = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
    let transaction = b"*1\r\n$5\r\nMULTI\r\n";
    for (place, end) in [&b"garbage"[..], b"\xff\0\x01", transaction]
        .into_iter()
        .enumerate()
    {
        let folder = root.path().join(place.to_string());
        let damaged = [sound, end, b"more\r\n"].concat();
        let file = folder_of(&folder, &damaged)?.with_file_name("appendonly.aof.1.incr.aof");
        let path = text(&folder);
        let said = fails(&["check-archive", path]);
        assert!(said.contains("--fix"), "{said}");
        assert_eq!(fs::read(&file)?, damaged, "looking changes nothing");
        succeeds(&["check-archive", path, "--fix"]);
        assert_eq!(fs::read(&file)?, sound);
        let kept = file.with_file_name(format!("appendonly.aof.1.incr.aof.cut-{}", sound.len()));
        assert_eq!(fs::read(kept)?, damaged[sound.len()..]);
        succeeds(&["check-archive", path]);

        if trilith_tests::redis::version().is_some() {
            let theirs = folder.join("theirs.aof");
            fs::write(&theirs, &damaged)?;
            let fix = std::process::Command::new("sh")
                .args(["-c", r#"echo y | redis-check-aof --fix "$1""#, "sh"])
                .arg(&theirs)
                .output()?;
            assert!(fix.status.success(), "{fix:?}");
            assert_eq!(fs::read(&theirs)?, sound);
        }
    }
    Ok(())
}

#[test]
fn a_newer_format_is_told_from_damage() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let file = root.path().join("dump.rdb");
    for (head, is_newer) in [
        ("REDIS0099", true),
        ("VALKEY999", true),
        ("REDIS0x09", false),
    ] {
        fs::write(&file, [head.as_bytes(), b"\xff\0\0\0\0\0\0\0\0"].concat())?;
        let said = fails(&["check-archive", text(&file)]);
        assert_eq!(said.contains("newer format"), is_newer, "{said}");
        assert_eq!(said.contains("corrupt file"), !is_newer, "{said}");
        assert_eq!(checked(text(&file))[0]["files"][0]["newer"], is_newer);
    }
    Ok(())
}

#[test]
fn a_file_of_valkey_is_imported() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (file, into) = (root.path().join("b.rdb"), root.path().join("into"));
    fs::write(
        &file,
        b"VALKEY080\xfe\0\0\x04city\x04Bern\xff\0\0\0\0\0\0\0\0",
    )?;
    succeeds(&["import", text(&file), "--into", text(&into)]);
    let found = crate::archive::files::served(&into)?;
    let expected = [(b"city".to_vec(), (b"Bern".to_vec(), 0))];
    assert_eq!(found, expected.into_iter().collect());
    Ok(())
}

#[test]
fn what_is_no_archive_is_said_to_be_none() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let said = fails(&["check-archive", text(root.path())]);
    assert!(
        said.contains("no AOF, RDB snapshot or backup found"),
        "{said}"
    );
    let file = root.path().join("picture.png");
    fs::write(&file, b"\x89PNG")?;
    let said = fails(&["check-archive", text(&file)]);
    assert!(
        said.contains("neither an RDB file nor an append-only file"),
        "{said}"
    );
    let said = fails(&["export", "--from", text(root.path()), "--to", "x.rdb"]);
    assert!(said.contains("not a Trilith data directory"), "{said}");
    let into = root.path().join("into");
    let said = fails(&[
        "restore",
        "--from",
        "/nowhere/at/all",
        "--into",
        text(&into),
    ]);
    assert!(said.contains("cannot read"), "{said}");
    Ok(())
}
