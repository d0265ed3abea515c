//! Compares every copy of the data, after the clients have stopped.

use std::io;
use std::time::SystemTime;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply};

use super::TIMEOUT;
use super::nodes::{MAX_DATA, Nodes, STABLE_NODE};
use crate::archive::types::contents::{Contents, assert_same, contents};
use crate::archive::types::load_and_read;
use crate::archive::types::replicas::assert_replicated;
use crate::support::{ClientExt, CommandExt, cli};

/// TTLs are extended to at least this, so that nothing expires during the comparison. Later deadlines are compared
/// unchanged.
const MIN_TTL_S: u64 = 600;

const POSTPONE_DEADLINES: &str = "
    for database = 0, 15 do
        redis.call('SELECT', database)
        for _, key in ipairs(redis.call('KEYS', '*')) do
            redis.call('EXPIREAT', key, ARGV[1], 'GT')
            if redis.call('TYPE', key).ok == 'hash' then
                for _, field in ipairs(redis.call('HKEYS', key)) do
                    redis.call('HEXPIREAT', key, ARGV[1], 'GT', 'FIELDS', 1, field)
                end
            end
        end
    end
    return redis.call('SET', 'horizon', ARGV[1])";

/// Asserts that all replicas, Redis replicas, archives and a backup have the same data. Returns the number of keys.
pub fn assert_copies_equal(nodes: &Nodes) -> io::Result<usize> {
    // A high limit stops eviction. A limit of 0 would also stop the nodes from tracking their data size.
    nodes.send_to_all("CONFIG SET max-data 1gb")?;
    await_idle(nodes)?;
    let horizon = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + MIN_TTL_S;
    let mut leader = nodes.cluster.connect(nodes.leader()?)?;
    let reply = leader.call(&["EVAL", POSTPONE_DEADLINES, "0", &horizon.to_string()])?;
    assert_eq!(reply, Reply::ok());
    await_idle(nodes)?;

    let expected = contents(&mut leader)?;
    for (&node, redis) in &nodes.redis {
        let mut replica = local_reader(nodes, node)?;
        assert_same(&contents(&mut replica)?, &expected, &format!("node {node}"));
        check_key_counts(&mut replica, &expected)?;
        redis.connect()?.await_info("master_link_status", "up")?;
        assert_replicated(redis, &mut replica)?;
        let archived = restored_archive(nodes, node)?;
        assert_same(&archived, &expected, &format!("the archive of node {node}"));
        nodes.check_log(node);
    }
    assert_same(&restored_backup(nodes)?, &expected, "the backup");
    nodes.send_to_all(&format!("CONFIG SET max-data {MAX_DATA}"))?;
    Ok(expected.len())
}

fn local_reader(nodes: &Nodes, node: usize) -> io::Result<Client> {
    let mut client = nodes.cluster.connect(node)?;
    client.run_all("CONSISTENCY WEAK")?;
    Ok(client)
}

/// Waits until all nodes have the same applied index and data size for a second: abandoned requests and sweeps have ended.
fn await_idle(nodes: &Nodes) -> io::Result<()> {
    let state = |node| {
        let applied = nodes.cluster.ranges(node).ok()?[0]["applied"].as_u64()?;
        let size = nodes.cluster.connect(node).ok()?.info("data_bytes").ok()?;
        Some((applied, size))
    };
    let mut states = Vec::new();
    let idle = poll_for("equal indexes and data sizes", TIMEOUT, || {
        let before = state(STABLE_NODE)?;
        std::thread::sleep(std::time::Duration::from_secs(1));
        states = Vec::from_iter(nodes.cluster.running().into_iter().map(state));
        let is_idle = states.iter().all(|state| state.as_ref() == Some(&before));
        is_idle.then_some(())
    });
    idle.map_err(|error| io::Error::other(format!("{error}: {states:?}")))
}

fn check_key_counts(client: &mut Client, expected: &Contents) -> io::Result<()> {
    for database in (0..16).rev() {
        client.run_all(&format!("SELECT {database}"))?;
        let keys = expected.keys().filter(|key| key.0 == database).count();
        let size = client.call(&["DBSIZE"])?;
        assert_eq!(size, Reply::Integer(keys as i64), "database {database}");
    }
    Ok(())
}

/// Restores a node's archive. Avoids an unnecessary AOF rewrite, which would replace the commands appended during the
/// faults.
fn restored_archive(nodes: &Nodes, node: usize) -> io::Result<Contents> {
    nodes.close_aof_gap(node)?;
    let mut client = nodes.cluster.connect(node)?;
    for field in ["aof_rewrite_in_progress", "aof_buffer_length"] {
        client.await_info(field, "0")?;
    }
    load_and_read(cli::restore, &nodes.cluster.data_dir(node))
}

fn restored_backup(nodes: &Nodes) -> io::Result<Contents> {
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup");
    cli::backup(nodes.cluster.address(STABLE_NODE), &backup).succeeds();
    load_and_read(cli::restore, &backup)
}
