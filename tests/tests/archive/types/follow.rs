//! `trilith follow`: every key is equal after the takeover, whatever happens before it.
//!
//! The source is the `redis-server` in `PATH`. Valkey installs a program of that name too.

mod failover;
mod faults;
mod tls;
mod way_back;

use std::io::{BufRead, BufReader, Lines};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Instant;

use trilith_tests::redis::Oracle;
use trilith_tests::server::binary;

use super::replicas::{fill, pace};
use super::*;

const AT_ONCE: &[&str] = &[
    "--repl-diskless-sync-delay",
    "0",
    "--repl-backlog-size",
    "64mb",
];

/// A source with something of everything, and the command line for it.
struct Move {
    redis: RedisServer,
    target: SocketAddr,
    root: tempfile::TempDir,
}

/// A `trilith follow` that is killed when this is dropped.
struct Follower(Child, Lines<BufReader<ChildStdout>>);

fn follow_command(source: SocketAddr, target: SocketAddr, root: &Path) -> io::Result<Command> {
    let mut command = Command::new(binary()?);
    command.args([
        "follow",
        &format!("redis://{source}"),
        "--at",
        &target.to_string(),
    ]);
    command.args(["--json", "--state", text(&root.join("state"))]);
    Ok(command)
}

impl Follower {
    fn start(mut command: Command, until: &str) -> io::Result<Self> {
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut follower = Self(child, lines);
        follower.await_phase(until);
        Ok(follower)
    }

    /// Reads its output up to a line of `phase`.
    fn await_phase(&mut self, phase: &str) {
        let wanted = format!("\"phase\":\"{phase}\"");
        // It reports at least once a second.
        let mut lines = self
            .1
            .by_ref()
            .map_while(Result::ok)
            .take(120)
            .inspect(|line| eprintln!("{line}"));
        assert!(lines.any(|line| line.contains(&wanted)), "no {wanted}");
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Move {
    fn to(target: SocketAddr, settings: &[&str]) -> io::Result<Self> {
        let this = Self::empty(target, settings)?;
        fill(&mut this.redis.connect()?)?;
        Ok(this)
    }

    fn empty(target: SocketAddr, settings: &[&str]) -> io::Result<Self> {
        let root = tempfile::tempdir()?;
        let redis = RedisServer::start(root.path(), &[AT_ONCE, settings].concat())?;
        Ok(Self {
            redis,
            target,
            root,
        })
    }

    fn from_oracle(oracle: Oracle, target: SocketAddr) -> io::Result<Self> {
        let root = tempfile::tempdir()?;
        let redis = oracle.start(root.path(), AT_ONCE)?;
        Ok(Self {
            redis,
            target,
            root,
        })
    }

    fn command(&self, more: &[&str]) -> io::Result<Command> {
        let mut command = follow_command(self.redis.address(), self.target, self.root.path())?;
        command.args(more);
        Ok(command)
    }

    fn follow(&self, until: &str) -> io::Result<Follower> {
        self.follow_with(&[], until)
    }

    fn follow_with(&self, more: &[&str], until: &str) -> io::Result<Follower> {
        Follower::start(self.command(more)?, until)
    }

    /// What a takeover prints, or its error.
    fn take_over(&self, more: &[&str]) -> io::Result<String> {
        let output = self.command(more)?.arg("--take-over").output()?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into()),
            false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
        }
    }

    #[track_caller]
    fn assert_refused(&self, more: &[&str], why: &str) {
        let said = self.take_over(more).expect_err("it is refused").to_string();
        assert!(said.contains(why), "{said}");
    }

    /// Does something while a client, which may not use the commands in `denied`, writes to the source.
    fn under_load(
        &self,
        denied: &[&str],
        action: impl FnOnce() -> io::Result<()> + Send,
    ) -> io::Result<()> {
        let (mut client, mut random) = (self.redis.connect()?, Random::new(8));
        client.call(
            &[
                &[
                    "ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all", "-swapdb",
                ],
                denied,
            ]
            .concat(),
        )?;
        assert_eq!(client.call(&["AUTH", "app", ""])?, Reply::ok());
        let began = Instant::now();
        thread::scope(|scope| {
            let action = scope.spawn(action);
            while !action.is_finished() {
                write(&mut client, &mut random, 20)?;
                workload::write_newer(&mut client, &mut random, 5)?;
                // Nothing else touches these, so nothing hides a write that is lost or repeated.
                client.pipeline(&[vec!["RPUSH", "pushes", "one"], vec!["INCR", "count"]])?;
                pace(began);
            }
            action.join().expect("it does not panic")
        })
    }

    fn assert_moved(&self, found: Contents) -> io::Result<()> {
        let expected = contents(&mut self.redis.connect()?)?;
        assert_same(
            &as_replicated(found),
            &as_replicated(expected),
            "the takeover",
        );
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
    let moving = Move::to(server.address(), PLAIN)?;
    let mut source = moving.redis.connect()?;
    moving.under_load(&[], || {
        let mut follower = moving.follow("following")?;
        for _ in 0..3 {
            thread::sleep(Duration::from_millis(330));
            drop(follower);
            follower = moving.follow("resumed")?;
        }
        source.call(&["CLIENT", "KILL", "TYPE", "replica"])?;
        follower.await_phase("resumed");
        thread::sleep(Duration::from_millis(500));
        moving.take_over(&[]).map(drop)
    })?;
    moving.assert_moved(contents(&mut server.connect()?)?)?;
    assert_eq!(crate::archive::live::info(&mut source, "sync_full")?, "1");
    assert!(matches!(
        source.call(&["SET", "late", "1"])?,
        Reply::Error(_)
    ));
    moving.assert_refused(&[], "already");
    Ok(())
}

#[test]
fn a_cluster_takes_over_although_writes_cross_its_slots_and_databases_are_swapped() -> io::Result<()>
{
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let shape = ClusterOptions::default().nodes(2).quorum(1, 1, 1);
    let cluster = shape
        .moves_at_once(64)
        .server(options())
        .start(root.path())?;
    cluster.await_settled(LIMIT)?;
    let moving = Move::to(cluster.address(0), &["--repl-diskless-sync", "no"])?;
    moving.under_load(&[], || {
        let mut follower = moving.follow("following")?;
        moving.redis.connect()?.call(&["SWAPDB", "7", "8"])?;
        for phase in ["copying", "following", "following"] {
            follower.await_phase(phase);
        }
        moving.take_over(&[]).map(drop)
    })?;
    let mut found = contents(&mut cluster.connect(0)?)?;
    found.extend(contents(&mut cluster.connect(1)?)?);
    moving.assert_moved(found)
}

#[test]
fn keys_that_expire_at_the_target_before_their_renewal_arrives_are_copied_again() -> io::Result<()>
{
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let moving = Move::to(server.address(), PLAIN)?;
    let (_follower, mut source) = (moving.follow("following")?, moving.redis.connect()?);
    let mut send = |lines: &str| {
        source.pipeline(
            &lines
                .split("; ")
                .map(|line| line.split(' ').collect())
                .collect::<Vec<_>>(),
        )
    };
    send("RPUSH session a; SET visits 1; PEXPIRE session 1500; WAIT 1 60000")?;
    server.signal("STOP")?;
    send("RPUSH session b; PERSIST session; PEXPIRE visits 1500; INCR visits; EXPIRE visits 900")?;
    thread::sleep(Duration::from_millis(1600));
    server.signal("CONT")?;
    moving.take_over(&[])?;
    moving.assert_moved(contents(&mut server.connect()?)?)
}

#[test]
fn a_source_that_refuses_psync_is_scanned() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let moving = Move::to(server.address(), &["--rename-command", "PSYNC", ""])?;
    moving.assert_refused(&[], "notify-keyspace-events");
    moving
        .redis
        .connect()?
        .call(&["CONFIG", "SET", "notify-keyspace-events", "EAm"])?;
    moving.under_load(&["-flushdb"], || {
        let mut follower = moving.follow("following")?;
        follower.await_phase("following");
        moving.take_over(&[]).map(drop)
    })?;
    moving.assert_moved(contents(&mut server.connect()?)?)
}

#[test]
fn a_scan_copies_more_long_strings_than_it_holds_at_once() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let migration = Move::empty(server.address(), &["--rdbcompression", "no"])?;
    for key in 0..4 {
        send(
            &mut migration.redis.connect()?,
            &format!("SETBIT {key} 8000000{key} 1; EXPIRE {key} 9999"),
        )?;
    }
    migration.take_over(&["--scan", "--writers-stopped"])?;
    let mut target = server.connect()?;
    for key in 0..4 {
        let name = key.to_string();
        assert_eq!(
            target.call(&["BITPOS", &name, "1"])?,
            Reply::Integer(80_000_000 + key)
        );
        assert!(matches!(target.call(&["TTL", &name])?, Reply::Integer(1..)));
    }
    Ok(())
}

#[test]
fn nothing_is_removed_or_left_out_unless_that_is_allowed() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let mut moving = Move::to(
        server.address(),
        &["--databases", "20", "--rename-command", "CONFIG", "HIDDEN"],
    )?;
    let mut source = moving.redis.connect()?;
    source.pipeline(&[vec!["SELECT", "19"], vec!["SET", "far", "1"]])?;
    server.connect()?.call(&["SET", "precious", "1"])?;
    moving.assert_refused(&[], "--writers-stopped");
    moving.assert_refused(&["--writers-stopped"], "--allow-flush");
    assert_eq!(
        server.connect()?.call(&["GET", "precious"])?,
        Reply::bulk("1")
    );
    let allowed = [
        "--writers-stopped",
        "--allow-flush",
        "--skip-unsupported",
        "--take-over",
    ];
    moving.target = moving.redis.address();
    moving.assert_refused(&allowed[..2], "the source itself");
    moving.target = server.address();
    moving.assert_refused(&allowed[..2], "database 19");
    source.call(&["HIDDEN", "SET", "requirepass", "secret"])?;
    let with = |variable: &str| moving.command(&allowed)?.env(variable, "secret").output();
    assert!(
        !with("TRILITH_PASSWORD")?.status.success(),
        "the source was shown the target's password"
    );
    assert!(
        String::from_utf8_lossy(&with("TRILITH_SOURCE_PASSWORD")?.stdout)
            .contains("\"database 19\":1")
    );
    source.call(&["HIDDEN", "SET", "requirepass", ""])?;
    moving.assert_moved(contents(&mut server.connect()?)?)
}
