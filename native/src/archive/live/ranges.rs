//! Runs a command that is about all keys on every range of a cluster.
//!
//! A node applies FLUSHALL and DBSIZE to the ranges that it leads. Asking each node once is not enough: a range may have
//! no leader, or move to a node that has been asked already. So a range counts as done only if a node led it in the same
//! term before and after the command. In standalone mode any node answers for all keys.

use std::io;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use serde::Deserialize;
use trilith::command::Reply;
use trilith::ring::Mode;
use trilith::slot::RANGE_COUNT;
use trilith::sorted::SortedSet;

use super::Live;
use crate::archive::connection::unexpected;
use crate::operate::{At, Cluster, name_ranges};

/// How long to wait for ranges to get a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// A row of `RING RANGES`.
#[derive(Deserialize, PartialEq)]
struct Replica {
    range: u32,
    term: u64,
    role: String,
}

/// Whether a node has done what was asked, or the error that it has answered.
type Step = io::Result<ControlFlow<Reply>>;

impl Live {
    /// Calls `action` with nodes, possibly more than once, until it has reached every range. Returns the reply with
    /// which it has stopped early, if it has.
    pub(super) fn on_every_range(
        &mut self,
        mut action: impl FnMut(&mut Self) -> Step,
    ) -> io::Result<Option<Reply>> {
        if self.mode == Mode::Standalone {
            return Ok(action(self)?.break_value());
        }
        let mut missing: SortedSet<u32> = (0..RANGE_COUNT.into()).collect();
        let began = Instant::now();
        loop {
            if let ControlFlow::Break(refusal) = self.visit_all(&mut missing, &mut action)? {
                return Ok(Some(refusal));
            }
            if missing.is_empty() {
                return Ok(None);
            }
            if began.elapsed() >= LEADER_TIMEOUT {
                let ranges = name_ranges(&Vec::from_iter(missing));
                return Err(io::Error::other(format!(
                    "no reachable leader for {ranges}"
                )));
            }
            std::thread::sleep(RETRY_AFTER);
        }
    }

    fn visit_all(
        &mut self,
        missing: &mut SortedSet<u32>,
        action: &mut impl FnMut(&mut Self) -> Step,
    ) -> Step {
        let mut step = self.visit(missing, action)?;
        if !missing.is_empty() {
            for other in self.others() {
                if step.is_continue() {
                    step = Self::open(&other)?.visit(missing, action)?;
                }
            }
        }
        Ok(step)
    }

    /// Calls `action` if this node leads a missing range, and removes the ranges that it has reached.
    fn visit(
        &mut self,
        missing: &mut SortedSet<u32>,
        action: &mut impl FnMut(&mut Self) -> Step,
    ) -> Step {
        let Some(before) = self.led()? else {
            missing.clear();
            return action(self);
        };
        if !before.iter().any(|led| missing.contains(&led.range)) {
            return Ok(ControlFlow::Continue(()));
        }
        let step = action(self)?;
        let after = self.led()?.unwrap_or_default();
        for led in before.iter().filter(|led| after.contains(led)) {
            missing.remove(&led.range);
        }
        Ok(step)
    }

    /// The replicas that lead their ranges on this node. `None` for a single server that does not list them.
    fn led(&mut self) -> io::Result<Option<Vec<Replica>>> {
        match self.connection.ask(&["RING", "RANGES"])? {
            Reply::Bulk(json) => {
                let mut replicas: Vec<Replica> = serde_json::from_slice(&json)?;
                replicas.retain(|replica| replica.role == "master");
                Ok(Some(replicas))
            }
            Reply::Error(why) if why.starts_with("ERR") => Ok(None),
            Reply::Error(why) if why.starts_with("NOPERM") && self.is_alone()? => Ok(None),
            Reply::Error(why) => Err(io::Error::other(format!("RING RANGES failed: {why}"))),
            _ => Err(unexpected("unexpected reply to RING RANGES")),
        }
    }

    fn is_alone(&mut self) -> io::Result<bool> {
        Ok(match self.connection.ask(&["CLUSTER", "INFO"])? {
            Reply::Bulk(info) => String::from_utf8_lossy(&info)
                .lines()
                .any(|line| line == "cluster_known_nodes:1"),
            _ => false,
        })
    }

    /// The addresses of the other nodes that this one hears from. If it does not say, their ranges remain missing.
    fn others(&self) -> Vec<String> {
        let cluster = Cluster::at(&At {
            at: self.address.clone(),
            json: false,
        });
        cluster
            .status()
            .map_or_else(|_| Vec::new(), |status| status.heard())
    }
}
