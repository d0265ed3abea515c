//! Helpers that write AOF directories with Trilith's encoder, and run the `trilith` program.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use trilith_redis::archive::aof::{File, Kind, Manifest, Positions, encode, names};
use trilith_store::random::Random;
use trilith_tests::server::{Server, ServerOptions, binary};

use crate::archive::keys::{Pairs, read_all};

pub fn run_trilith(args: &[&str]) -> Output {
    let binary = binary().expect("the binary is built");
    let output = Command::new(binary)
        .args(args)
        .stdin(Stdio::null())
        .output();
    output.expect("the program starts")
}

/// Runs `trilith`, asserts that it succeeds, and returns its stdout.
pub fn run_ok(args: &[&str]) -> String {
    let output = run_trilith(args);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {error}");
    String::from_utf8(output.stdout).expect("the output is UTF-8")
}

/// Runs `trilith`, asserts that it exits with code 1, and returns its stderr.
pub fn run_err(args: &[&str]) -> String {
    let output = run_trilith(args);
    assert_eq!(output.status.code(), Some(1), "{args:?}");
    String::from_utf8(output.stderr).expect("the output is UTF-8")
}

/// Converts a path to a command-line argument.
pub fn to_str(path: &Path) -> &str {
    path.to_str().expect("test paths are UTF-8")
}

/// Starts a server on a data directory and reads all of its string keys.
pub fn read_store(directory: &Path) -> io::Result<Pairs> {
    let server = ServerOptions::default().start(directory)?;
    let pairs = read_all(&mut server.connect()?)?;
    stop(server)?;
    Ok(pairs)
}

fn stop(server: Server) -> io::Result<()> {
    let status = server.terminate(std::time::Duration::from_secs(30))?;
    assert!(status.success(), "{status}");
    Ok(())
}

/// Creates an AOF directory with one incremental file that contains `bytes`. Returns the manifest's path.
pub fn write_aof(root: &Path, bytes: &[u8]) -> io::Result<PathBuf> {
    let dir = root.join(names::DIRECTORY);
    fs::create_dir_all(&dir)?;
    let increment = File::new(names::incremental(1), 1, Kind::Incremental);
    let manifest = Manifest {
        incrementals: vec![increment],
        ..Manifest::default()
    };
    fs::write(dir.join(names::incremental(1)), bytes)?;
    let path = dir.join(names::manifest_name(names::STEM));
    fs::write(&path, manifest.encode())?;
    Ok(path)
}

/// Encodes `pairs` as an AOF, mixed with overwritten and deleted keys, timestamps and log positions.
pub fn encode_aof(random: &mut Random, pairs: &Pairs) -> Vec<u8> {
    let mut out = Vec::new();
    let positions = Positions::from_iter((0..257).map(|range| (range, random.next())));
    positions.encode_all(&mut out);
    let mut second = 1_700_000_000;
    for (key, (value, deadline_ms)) in pairs {
        match random.below(20) {
            0 => {
                second += random.below(3);
                encode::timestamp(&mut out, second);
            }
            1 => Positions::encode(&mut out, [(random.below(257) as u32, random.next())]),
            2 => encode::set(&mut out, key, b"before", second * 2000),
            3 => {
                encode::set(&mut out, key, b"before", 0);
                encode::del(&mut out, key);
            }
            _ => {}
        }
        encode::set(&mut out, key, value, *deadline_ms);
    }
    positions.encode_all(&mut out);
    out
}
