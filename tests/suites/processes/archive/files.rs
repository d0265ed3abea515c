//! Writes AOF directories with Trilith's encoder, and restores and reads data directories.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use trilith_redis::archive::aof::{File, Kind, Manifest, Positions, encode, names};
use trilith_store::random::Random;
use trilith_tests::server::ServerOptions;

use crate::archive::keys::{Pairs, read_all};
use crate::support::cli;

/// Builds a point-in-time restore.
pub fn restore_until(from: &Path, into: &Path, time: &str) -> Command {
    let mut command = cli::restore(from, into);
    command.args(["--to", time]);
    command
}

/// Starts a server on a data directory and reads all of its string keys.
pub fn read_store(directory: &Path) -> io::Result<Pairs> {
    let server = ServerOptions::default().start(directory)?;
    let pairs = read_all(&mut server.connect()?)?;
    let status = server.terminate(Duration::from_secs(30))?;
    assert!(status.success(), "{status}");
    Ok(pairs)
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
