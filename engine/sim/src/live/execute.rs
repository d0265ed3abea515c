//! Executes actions. An invalid action returns an error and changes nothing; a valid one is added to the script.

use super::action::{Action, NodeNumber};
use super::events::Kind;
use super::options::{MAX_MACHINES, invalid};
use super::ring::Ring;
use crate::cluster::{Controller, is_strong};
use crate::machine::{Machine, State};
use crate::network::{ALL_MACHINES, LinkFault, Network};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::meta::Proposal;
use trilith_store::Result;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::faulty::CrashMode;

const MAX_DELAY_MS: u32 = 60_000;
/// One day.
const MAX_SKEW_MS: u64 = 86_400_000;

/// The network faults in effect.
#[derive(Default)]
pub(super) struct NetworkFaults {
    /// The groups of the partition.
    pub(super) groups: Vec<Vec<NodeNumber>>,
    /// The added delay by node. Node 0 stands for all nodes.
    pub(super) delays_ms: SortedMap<NodeNumber, u32>,
    /// The packet loss by node. Node 0 stands for all nodes.
    pub(super) losses_permille: SortedMap<NodeNumber, u32>,
}

impl NetworkFaults {
    /// Replaces the network's faults with this set.
    fn install(&self, network: &mut Network) {
        network.clear();
        for group in &self.groups {
            let mask = group.iter().fold(0, |mask, &node| mask | bit(node));
            network.begin_between(LinkFault::Cut, mask, !mask);
        }
        let mask = |node| if node == 0 { ALL_MACHINES } else { bit(node) };
        for (&node, &ms) in &self.delays_ms {
            let fault = LinkFault::Delay(u64::from(ms) * 1_000);
            network.begin_between(fault, mask(node), ALL_MACHINES);
        }
        for (&node, &permille) in &self.losses_permille {
            network.begin_between(LinkFault::Loss(permille.into()), mask(node), ALL_MACHINES);
        }
    }
}

fn set_or_clear(amounts: &mut SortedMap<NodeNumber, u32>, node: NodeNumber, amount: u32) {
    match amount {
        0 => amounts.remove(&node),
        _ => amounts.insert(node, amount),
    };
}

fn bit(number: NodeNumber) -> u64 {
    1 << (number - 1)
}

impl Ring {
    /// Executes an action immediately. Returns the request id if the action is a request.
    ///
    /// # Errors
    /// `Invalid` if the action is not possible, in which case nothing changes.
    pub fn act(&mut self, action: Action) -> Result<Option<u64>> {
        self.run_until_idle();
        let risk = self.risk_of(&action);
        let request_id = self.execute(&action)?;
        self.accepted_risk = self.accepted_risk.take().or(risk);
        self.actions.push((self.cluster.now_us, action));
        self.run_until_idle();
        Ok(request_id)
    }

    /// Returns a warning to show before an action that may exceed the fault tolerance of N, W and R; `None` if it is safe.
    pub fn risk_of(&self, action: &Action) -> Option<String> {
        let Action::Wipe(number) = *action else {
            return None;
        };
        self.index(number).ok()?;
        let led = self.leaderships.leader_count(number);
        if !self.is_healthy() {
            return Some(
                "another node or disk is unavailable: ranges that depend on this node for a majority will have no \
                 leader, and acknowledged writes may be lost".into(),
            );
        }
        if self.quorum.write_quorum() < 2 && led > 0 {
            return Some(format!(
                "W is 1 and this node leads {led} ranges: acknowledged writes that have not been replicated yet will \
                 be lost with its disk"
            ));
        }
        None
    }

    /// Validates a node number from an action, and returns the machine's index.
    fn index(&self, number: NodeNumber) -> Result<usize> {
        let (index, machines) = ((number as usize).wrapping_sub(1), &self.cluster.machines);
        match machines.get(index) {
            Some(machine) if !machine.is_removed => Ok(index),
            Some(_) => reject(format!("node {number} has been removed")),
            None => reject(format!(
                "node {number} does not exist; nodes are numbered 1 to {}",
                machines.len()
            )),
        }
    }

    fn execute(&mut self, action: &Action) -> Result<Option<u64>> {
        match *action {
            Action::Request {
                node,
                consistency,
                ref args,
            } => {
                let index = self.index(node)?;
                return self.send_command(index, args, consistency).map(Some);
            }
            Action::Load(load) => {
                Self::check_load(&load)?;
                self.set_load(load);
            }
            Action::Kill { node, power } => {
                let index = self.index(node)?;
                if self.cluster.machines[index].state() == State::Dead {
                    return reject(format!("node {node} is already down"));
                }
                self.kill(index, power);
            }
            Action::Restart(node) => {
                let index = self.index(node)?;
                self.kill(index, false);
                self.cluster.boot(index);
            }
            Action::Pause(node) => self.set_paused(node, true)?,
            Action::Resume(node) => self.set_paused(node, false)?,
            Action::Wipe(node) => self.wipe(node)?,
            Action::Partition(ref groups) => self.partition(groups)?,
            Action::Heal => self.update_network(|faults| faults.groups.clear()),
            Action::Delay { ms, node } => {
                if ms > MAX_DELAY_MS {
                    return reject(format!(
                        "delay of {ms} ms exceeds the maximum of {MAX_DELAY_MS} ms"
                    ));
                }
                let node = self.node_or_all(node)?;
                self.update_network(|faults| set_or_clear(&mut faults.delays_ms, node, ms));
            }
            Action::Drop { permille, node } => {
                if permille > 1_000 {
                    return reject(format!(
                        "packet loss must be 0 to 1000 per mille, got {permille}"
                    ));
                }
                let node = self.node_or_all(node)?;
                self.update_network(|faults| {
                    set_or_clear(&mut faults.losses_permille, node, permille)
                });
            }
            Action::Skew { node, ms } => self.skew(node, ms)?,
            Action::Add => self.add()?,
            Action::Drain(node) => self.drain(node)?,
            Action::Quorum(quorum) => self.set_quorum(quorum)?,
        }
        Ok(None)
    }

    /// Validates the optional node of an action. Returns 0 for all nodes.
    fn node_or_all(&self, node: Option<NodeNumber>) -> Result<NodeNumber> {
        node.map_or(Ok(0), |node| self.index(node).map(|_| node))
    }

    pub(super) fn kill(&mut self, index: usize, power: bool) {
        self.disconnect(index);
        let machine = &self.cluster.machines[index];
        let (number, was_alive) = (machine.number, machine.state() != State::Dead);
        let mode = match power {
            true => CrashMode::PowerLoss,
            false => CrashMode::ProcessKilled,
        };
        self.cluster.crash(index, mode);
        self.leaderships.on_kill(number);
        if was_alive {
            self.trace_node(Kind::Killed, number);
        }
    }

    fn set_paused(&mut self, node: NodeNumber, pause: bool) -> Result<()> {
        let index = self.index(node)?;
        let machine = &mut self.cluster.machines[index];
        match (machine.state(), pause) {
            (State::Dead, _) => return reject(format!("node {node} is not running")),
            (State::Starting, _) => return reject(format!("node {node} is starting")),
            (State::Paused, true) => return reject(format!("node {node} is already paused")),
            (State::Paused, false) => machine.resume(),
            (_, true) => machine.pause(),
            (_, false) => return reject(format!("node {node} is not paused")),
        }
        self.trace_node(if pause { Kind::Paused } else { Kind::Resumed }, node);
        Ok(())
    }

    fn skew(&mut self, node: NodeNumber, ms: i64) -> Result<()> {
        let index = self.index(node)?;
        if ms.unsigned_abs() > MAX_SKEW_MS {
            return reject(format!(
                "clock skew of {ms} ms exceeds the maximum of one day"
            ));
        }
        let machine = &mut self.cluster.machines[index];
        machine.skew(ms - machine.skew_ms);
        Ok(())
    }

    fn wipe(&mut self, node: NodeNumber) -> Result<()> {
        let index = self.index(node)?;
        let contacts = self.cluster.contacts(index);
        if contacts.is_empty() {
            return reject(
                "cannot wipe this node: no other node is running for its replacement to join"
                    .into(),
            );
        }
        self.kill(index, true);
        if let Some(old) = self.cluster.machines[index].wipe(contacts) {
            self.cluster.propose(Proposal::Remove(old));
        }
        self.trace_node(Kind::Wiped, node);
        self.cluster.boot(index);
        Ok(())
    }

    fn partition(&mut self, groups: &[Vec<NodeNumber>]) -> Result<()> {
        let mut listed = 0_u64;
        for &node in groups.iter().flatten() {
            self.index(node)?;
            if listed & bit(node) != 0 {
                return reject(format!("node {node} is listed twice in the partition"));
            }
            listed |= bit(node);
        }
        if listed == 0 {
            return reject("a partition needs at least one node".into());
        }
        self.update_network(|faults| faults.groups = groups.to_vec());
        Ok(())
    }

    fn update_network(&mut self, update: impl FnOnce(&mut NetworkFaults)) {
        update(&mut self.network_faults);
        self.network_faults.install(&mut self.cluster.network);
    }

    fn add(&mut self) -> Result<()> {
        if self.cluster.machines.len() >= MAX_MACHINES {
            return reject(format!(
                "cannot add a node: the limit is {MAX_MACHINES} nodes, including removed ones"
            ));
        }
        if self.cluster.nodes().next().is_none() {
            return reject("cannot add a node: no node is running for it to join".into());
        }
        self.cluster.add_machine();
        Ok(())
    }

    /// Counts the machines that are neither draining nor removed.
    pub(super) fn member_count(&self) -> usize {
        let is_member = |machine: &&Machine| !machine.is_removed && !machine.is_draining;
        self.cluster.machines.iter().filter(is_member).count()
    }

    fn drain(&mut self, node: NodeNumber) -> Result<()> {
        let index = self.index(node)?;
        let machine = &self.cluster.machines[index];
        let Some(id) = machine.id else {
            return reject(format!("node {node} has not joined yet"));
        };
        if machine.is_draining {
            return reject(format!("node {node} is already draining"));
        }
        let n = usize::from(self.quorum.replica_count());
        if self.member_count() <= n {
            return reject(format!(
                "cannot drain node {node}: replication factor {n} needs at least {n} nodes"
            ));
        }
        self.cluster.machines[index].is_draining = true;
        self.cluster.propose(Proposal::Drain(id));
        Ok(())
    }

    fn set_quorum(&mut self, quorum: Quorum) -> Result<()> {
        let (n, members) = (usize::from(quorum.replica_count()), self.member_count());
        if n > members {
            return reject(format!(
                "replication factor {n} needs {n} nodes, but the cluster has {members}"
            ));
        }
        self.quorum = quorum;
        self.has_guarantees &= is_strong(quorum);
        self.cluster.propose(Proposal::Quorum(quorum));
        Ok(())
    }
}

fn reject<T>(detail: String) -> Result<T> {
    Err(invalid("applying an action", detail))
}
