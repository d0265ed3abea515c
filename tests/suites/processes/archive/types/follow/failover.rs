//! FAILOVER on a source that is being followed.

use super::super::replicas::replicate;
use super::*;
use crate::archive::live::info;

#[test]
fn failover_waits_for_a_real_replica_and_a_stuck_one_is_reported() -> io::Result<()> {
    for oracle in [Oracle::Redis, Oracle::Valkey] {
        if !oracle.is_installed() {
            continue;
        }
        let root = tempfile::tempdir()?;
        let server = options().start(&root.path().join("node"))?;
        let migration = Migration::from_oracle(oracle, server.address())?;
        let (mut follower, mut source) =
            (migration.follow("following")?, migration.redis.connect()?);
        send(&mut source, "SET a 1")?;
        assert_eq!(source.call(&["WAIT", "1", "0"])?, Reply::Integer(1));
        send(&mut source, "FAILOVER")?;
        for phase in ["failover", "following", "following"] {
            follower.await_phase(phase);
        }
        assert_eq!(
            info(&mut source, "master_failover_state")?,
            "waiting-for-sync"
        );
        migration.assert_rejected(&[], "FAILOVER ABORT");
        send(&mut source, "FAILOVER ABORT")?;
        let replica = oracle.start(root.path(), NO_ARGS)?;
        replicate(&replica, migration.redis.address())?;
        send(&mut source, "SET a 2; WAIT 2 0; FAILOVER")?;
        await_info(&mut replica.connect()?, "role", "master")?;
    }
    Ok(())
}
