//! A single node, for running Redis commands on a store.

use std::sync::Arc;

use bytes::Bytes;
use trilith::{FaultyStorage, Options, Result};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{Consistency, Driver, DriverOptions, NoPeers, StartMode};
use trilith_redis::command::{Command, Parsed, Reply, parse};
use trilith_store::sim::TestRuntime;

pub struct Node(Driver<FaultyStorage, TestRuntime>);

impl Node {
    pub async fn open(
        storage: FaultyStorage,
        runtime: TestRuntime,
        store: Options,
    ) -> Result<Self> {
        let start = StartMode::Bootstrap {
            quorum: Quorum::SINGLE,
        };
        let options = DriverOptions {
            store,
            ..DriverOptions::new("node:1", start)
        };
        let node = Driver::open(storage, runtime, Arc::new(NoPeers), options).await?;
        node.catch_up().await;
        Ok(Self(node))
    }

    pub async fn run(&self, batch: Vec<Command>) -> Vec<Reply> {
        self.0.execute(batch, Consistency::default()).await
    }
}

impl std::ops::Deref for Node {
    type Target = Driver<FaultyStorage, TestRuntime>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

pub fn command(args: &[&[u8]]) -> Command {
    let mut args: Vec<Bytes> = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
    match parse(&mut args) {
        Ok(Parsed::Store(command)) => command,
        other => panic!("{other:?}"),
    }
}
