//! FAILOVER on a source that is being followed.

use super::super::replicas::replicate;
use super::*;

#[test]
fn failover_waits_for_a_real_replica_and_a_stuck_one_is_reported() -> io::Result<()> {
    for oracle in [Oracle::Redis, Oracle::Valkey] {
        if !oracle.is_installed() {
            continue;
        }
        let root = tempfile::tempdir()?;
        let server = options().start(&root.path().join("node"))?;
        let migration = Migration::from_oracle(oracle, server.address())?;
        let mut follower = migration.follow("following")?;
        let mut source = migration.redis.connect()?;
        source.run_all("SET a 1")?;
        assert_eq!(source.call(&["WAIT", "1", "0"])?, Reply::Integer(1));
        source.run_all("FAILOVER")?;
        for phase in ["failover", "following", "following"] {
            follower.await_phase(phase);
        }
        assert_eq!(source.info("master_failover_state")?, "waiting-for-sync");
        migration.assert_rejected(&[], "FAILOVER ABORT");
        source.run_all("FAILOVER ABORT")?;
        let replica = oracle.start(root.path(), NO_ARGS)?;
        replicate(&replica, migration.redis.address())?;
        source.run_all("SET a 2; WAIT 2 0; FAILOVER")?;
        replica.connect()?.await_info("role", "master")?;
    }
    Ok(())
}
