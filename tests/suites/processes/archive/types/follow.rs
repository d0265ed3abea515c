//! `trilith follow`: source and target are identical after the takeover, despite any earlier faults.
//!
//! The source is the `redis-server` in `PATH`. Valkey installs a program of that name too.

mod failback;
mod failover;
mod faults;
mod tls;

use std::io::{BufRead, BufReader, Lines};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Instant;

use trilith_tests::redis::Oracle;

use super::replicas::{fill, throttle};
use super::*;
use crate::support::KillOnDrop;

const SOURCE_ARGS: &[&str] = &[
    "--repl-diskless-sync-delay",
    "0",
    "--repl-backlog-size",
    "64mb",
];

/// A migration fixture: a Redis source, a target address, and a directory for the follower's state.
struct Migration {
    redis: RedisServer,
    target: SocketAddr,
    root: tempfile::TempDir,
}

/// A running `trilith follow` process.
struct Follower {
    process: KillOnDrop,
    lines: Lines<BufReader<ChildStdout>>,
}

fn follow_command(source: SocketAddr, target: SocketAddr, root: &Path) -> Command {
    let (source, target) = (format!("redis://{source}"), target.to_string());
    let mut command = tool(&["follow", &source, "--at", &target]);
    command.args(["--json", "--state", to_str(&root.join("state"))]);
    command
}

impl Follower {
    fn start(mut command: Command, until: &str) -> io::Result<Self> {
        let mut process = KillOnDrop(command.stdout(Stdio::piped()).spawn()?);
        let lines = BufReader::new(process.0.stdout.take().expect("stdout is piped")).lines();
        let mut follower = Self { process, lines };
        follower.await_phase(until);
        Ok(follower)
    }

    fn child(&mut self) -> &mut Child {
        &mut self.process.0
    }

    /// Reads the follower's output until it reports `phase`.
    fn await_phase(&mut self, phase: &str) {
        let wanted = format!("\"phase\":\"{phase}\"");
        // The follower prints a line at least once a second.
        let lines = self.lines.by_ref().map_while(Result::ok).take(120);
        let mut lines = lines.inspect(|line| eprintln!("{line}"));
        assert!(lines.any(|line| line.contains(&wanted)), "no {wanted}");
    }
}

impl Migration {
    fn populated(target: SocketAddr, settings: &[&str]) -> io::Result<Self> {
        let this = Self::empty(target, settings)?;
        fill(&mut this.redis.connect()?)?;
        Ok(this)
    }

    fn empty(target: SocketAddr, settings: &[&str]) -> io::Result<Self> {
        let root = tempfile::tempdir()?;
        let redis = RedisServer::start(root.path(), &[SOURCE_ARGS, settings].concat())?;
        Ok(Self {
            redis,
            target,
            root,
        })
    }

    fn from_oracle(oracle: Oracle, target: SocketAddr) -> io::Result<Self> {
        let root = tempfile::tempdir()?;
        let redis = oracle.start(root.path(), SOURCE_ARGS)?;
        Ok(Self {
            redis,
            target,
            root,
        })
    }

    fn command(&self, extra_args: &[&str]) -> Command {
        let mut command = follow_command(self.redis.address(), self.target, self.root.path());
        command.args(extra_args);
        command
    }

    fn follow(&self, until: &str) -> io::Result<Follower> {
        self.follow_with(&[], until)
    }

    fn follow_with(&self, extra_args: &[&str], until: &str) -> io::Result<Follower> {
        Follower::start(self.command(extra_args), until)
    }

    /// Runs a takeover and returns its stdout, or its stderr as an error.
    fn take_over(&self, extra_args: &[&str]) -> io::Result<String> {
        let output = self.command(extra_args).arg("--take-over").output()?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into()),
            false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
        }
    }

    #[track_caller]
    fn assert_rejected(&self, extra_args: &[&str], reason: &str) {
        let error = self.take_over(extra_args).expect_err("a rejection");
        error.to_string().assert_contains(&[reason]);
    }

    /// Runs `action` while a client writes to the source. `denied` has ACL rules for the commands that this client may not
    /// use.
    fn under_load(
        &self,
        denied: &[&str],
        action: impl FnOnce() -> io::Result<()> + Send,
    ) -> io::Result<()> {
        let (mut client, mut random) = (self.redis.connect()?, Random::new(8));
        let user = split_args("ACL SETUSER app on nopass ~* +@all -swapdb");
        client.call(&[&user[..], denied].concat())?;
        assert_eq!(client.call(&["AUTH", "app", ""])?, Reply::ok());
        let start = Instant::now();
        thread::scope(|scope| {
            let action = scope.spawn(action);
            while !action.is_finished() {
                write(&mut client, &mut random, 20)?;
                workload::write_newer(&mut client, &mut random, 5)?;
                // Only these commands write these keys, so a lost or duplicated write stays visible.
                client.pipeline(&[vec!["RPUSH", "pushes", "one"], vec!["INCR", "count"]])?;
                throttle(start);
            }
            action.join().expect("the action does not panic")
        })
    }

    fn assert_migrated(&self, found: Contents) -> io::Result<()> {
        let expected = strip_unreplicated(contents(&mut self.redis.connect()?)?);
        assert_same(&strip_unreplicated(found), &expected, "the takeover");
        assert_has_library(&mut Client::connect(self.target)?)
    }
}

#[test]
fn a_node_takes_over_under_load_after_kills_and_a_broken_connection() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let migration = Migration::populated(server.address(), NO_ARGS)?;
    let mut source = migration.redis.connect()?;
    migration.under_load(&[], || {
        let mut follower = migration.follow("following")?;
        for _ in 0..3 {
            thread::sleep(Duration::from_millis(330));
            drop(follower);
            follower = migration.follow("resumed")?;
        }
        source.call(&["CLIENT", "KILL", "TYPE", "replica"])?;
        follower.await_phase("resumed");
        thread::sleep(Duration::from_millis(500));
        migration.take_over(&[]).map(drop)
    })?;
    migration.assert_migrated(contents(&mut server.connect()?)?)?;
    assert_eq!(source.info("sync_full")?, "1");
    assert!(matches!(
        source.call(&["SET", "late", "1"])?,
        Reply::Error(_)
    ));
    migration.assert_rejected(&[], "already");
    Ok(())
}

#[test]
fn a_cluster_takes_over_although_writes_cross_its_slots_and_databases_are_swapped() -> io::Result<()>
{
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let topology = ClusterOptions::default().nodes(2).quorum(1, 1, 1);
    let topology = topology.concurrent_moves(64).server(options());
    let cluster = topology.start(root.path())?;
    cluster.await_converged(TIMEOUT)?;
    let migration = Migration::populated(cluster.address(0), &["--repl-diskless-sync", "no"])?;
    migration.under_load(&[], || {
        let mut follower = migration.follow("following")?;
        migration.redis.connect()?.call(&["SWAPDB", "7", "8"])?;
        for phase in ["copying", "following", "following"] {
            follower.await_phase(phase);
        }
        migration.take_over(&[]).map(drop)
    })?;
    let mut found = contents(&mut cluster.connect(0)?)?;
    found.extend(contents(&mut cluster.connect(1)?)?);
    migration.assert_migrated(found)
}

#[test]
fn keys_that_expire_at_the_target_before_their_new_ttl_arrives_are_copied_again() -> io::Result<()>
{
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let migration = Migration::populated(server.address(), NO_ARGS)?;
    let (_follower, mut source) = (migration.follow("following")?, migration.redis.connect()?);
    let mut send = |lines| source.pipeline_lines(lines);
    send("RPUSH session a; SET visits 1; PEXPIRE session 1500; WAIT 1 60000")?;
    server.signal("STOP")?;
    send("RPUSH session b; PERSIST session; PEXPIRE visits 1500; INCR visits; EXPIRE visits 900")?;
    thread::sleep(Duration::from_millis(1600));
    server.signal("CONT")?;
    migration.take_over(&[])?;
    migration.assert_migrated(contents(&mut server.connect()?)?)
}

#[test]
fn a_source_that_rejects_psync_is_scanned() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let migration = Migration::populated(server.address(), &["--rename-command", "PSYNC", ""])?;
    migration.assert_rejected(&[], "notify-keyspace-events");
    let mut source = migration.redis.connect()?;
    source.execute("CONFIG SET notify-keyspace-events EAm");
    migration.under_load(&["-flushdb"], || {
        let mut follower = migration.follow("following")?;
        follower.await_phase("following");
        migration.take_over(&[]).map(drop)
    })?;
    migration.assert_migrated(contents(&mut server.connect()?)?)
}

#[test]
fn a_scan_copies_more_long_strings_than_fit_in_its_buffer() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let migration = Migration::empty(server.address(), &["--rdbcompression", "no"])?;
    for key in 0..4 {
        let lines = format!("SETBIT {key} 8000000{key} 1; EXPIRE {key} 9999");
        migration.redis.connect()?.run_all(&lines)?;
    }
    migration.take_over(&["--scan", "--writers-stopped"])?;
    let mut target = server.connect()?;
    for key in 0..4 {
        let name = key.to_string();
        let position = target.call(&["BITPOS", &name, "1"])?;
        assert_eq!(position, Reply::Integer(80_000_000 + key));
        assert!(matches!(target.call(&["TTL", &name])?, Reply::Integer(1..)));
    }
    Ok(())
}

#[test]
fn flushing_the_target_and_skipping_data_require_explicit_flags() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let settings = split_args("--databases 20 --rename-command CONFIG HIDDEN");
    let mut migration = Migration::populated(server.address(), &settings)?;
    let mut source = migration.redis.connect()?;
    source.pipeline(&[vec!["SELECT", "19"], vec!["SET", "far", "1"]])?;
    server.connect()?.call(&["SET", "precious", "1"])?;
    migration.assert_rejected(&[], "--writers-stopped");
    migration.assert_rejected(&["--writers-stopped"], "--allow-flush");
    assert_eq!(server.connect()?.execute("GET precious"), Reply::bulk("1"));
    let allowed = split_args("--writers-stopped --allow-flush --skip-unsupported --take-over");
    migration.target = migration.redis.address();
    migration.assert_rejected(&allowed[..2], "the source itself");
    migration.target = server.address();
    migration.assert_rejected(&allowed[..2], "database 19");
    source.call(&["HIDDEN", "SET", "requirepass", "secret"])?;
    let run_with = |variable: &str| migration.command(&allowed).env(variable, "secret").output();
    assert!(
        !run_with("TRILITH_PASSWORD")?.status.success(),
        "the target's password was sent to the source"
    );
    let output = run_with("TRILITH_SOURCE_PASSWORD")?;
    String::from_utf8_lossy(&output.stdout).assert_contains(&["\"database 19\":1"]);
    source.call(&["HIDDEN", "SET", "requirepass", ""])?;
    migration.assert_migrated(contents(&mut server.connect()?)?)
}
