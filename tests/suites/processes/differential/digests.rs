//! DIGEST of a string that is larger than the node's memory.

use trilith_tests::ServerOptions;
use trilith_tests::process::peak_resident_bytes;
use trilith_tests::redis::Oracle;

use crate::support::ClientExt;

const MIB: usize = 1 << 20;
const STRING_MIB: usize = 96;

#[test]
fn a_long_string_is_digested_in_bounded_memory() -> std::io::Result<()> {
    if !Oracle::Redis.is_installed() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let redis = Oracle::Redis.start(directory.path(), &["--appendonly", "no"])?;
    let options = ServerOptions::default()
        .appendfsync("no")
        .arguments(["--memory", "16mb", "--threads", "1"])
        .env("MIMALLOC_PURGE_DELAY", "0");
    let server = options.start(&directory.path().join("store"))?;
    let mut clients = [redis.connect()?, server.connect()?];
    for client in &mut clients {
        for part in 0..STRING_MIB {
            client.call(&[&b"APPEND"[..], b"k", &vec![part as u8; MIB]])?;
        }
    }
    let before = peak_resident_bytes(server.pid())?;
    let lines = "DIGEST k; MULTI; APPEND k x; DIGEST k; DEL k; EXEC";
    let expected = clients[0].pipeline_lines(lines)?;
    assert_eq!(clients[1].pipeline_lines(lines)?, expected);
    let growth = peak_resident_bytes(server.pid())?.saturating_sub(before) as usize / MIB;
    assert!(growth < STRING_MIB / 2, "{growth} MiB");
    Ok(())
}
