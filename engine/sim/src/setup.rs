//! The options of a run: together with the code, they determine it.

use super::cluster::is_strong;
use super::faults::{Fault, FaultKind};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::replica::Mutation;
use trilith_redis::Mode;
use trilith_store::db::Sync;

/// The scenario of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scenario {
    /// The cluster changes only by faults.
    #[default]
    Storm,
    /// Nodes join, are drained and are replaced, as the meta range's map says.
    Grow,
}

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The scenario.
    pub scenario: Scenario,
    /// The cluster's mode.
    pub mode: Mode,
    /// The seed of all random choices.
    pub seed: u64,
    /// Simulated milliseconds with clients and faults; healing comes on top.
    pub millis: u64,
    /// Machines.
    pub nodes: usize,
    /// N, W and R.
    pub quorum: Quorum,
    /// Ranges, in cluster mode.
    pub arcs: u32,
    /// Kinds of faults.
    pub faults: Vec<FaultKind>,
    /// Faults that the quorums do not cover are injected, too. Nothing is promised then; the checkers have to find what
    /// is lost.
    pub beyond: bool,
    /// The exact schedule of faults, instead of one from the seed and `faults`.
    pub schedule: Option<Vec<Fault>>,
    /// When an entry counts as durable.
    pub sync: Sync,
    /// A rule to break. It requires the feature `mutations`.
    pub mutation: Option<Mutation>,
    /// Clients, each with one request open at a time.
    pub clients: u32,
    /// A client's mean pause between two requests, in milliseconds.
    pub think_ms: u64,
    /// Lists that are used as queues, each with a producer and blocking consumers besides the other clients.
    /// With an odd seed they are stored as large collections.
    pub queues: u8,
    /// Locks that scripts take and release, each with clients of its own.
    pub locks: u8,
    /// Groups of keys on which clients run multi-key transactions, each with lists and bank accounts.
    pub transactions: u8,
    /// Stores record which keys are in use, and load them after a restart.
    pub warm: bool,
    /// Most of the values that expire are fields of a hash instead of keys.
    pub field_ttls: bool,
    /// Nodes evict keys with a TTL while they hold more bytes than this; 0 for no limit.
    pub max_data: u64,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            scenario: Scenario::Storm,
            mode: Mode::Cluster,
            seed: 1,
            millis: 20_000,
            nodes: 5,
            quorum: Quorum::new(3, 2, 2).unwrap_or(Quorum::SINGLE),
            arcs: 8,
            faults: Vec::new(),
            beyond: false,
            schedule: None,
            sync: Sync::Always,
            mutation: None,
            clients: 12,
            think_ms: 40,
            queues: 3,
            locks: 1,
            transactions: 2,
            warm: false,
            field_ttls: false,
            max_data: 0,
        }
    }
}

impl Setup {
    /// Checks that this build can run the setup. A run that ignored its mutation would pass for a failure of the checkers.
    ///
    /// # Errors
    /// A message, if the setup has a mutation and the build lacks the feature `mutations`.
    pub fn check(&self) -> Result<(), String> {
        match self.mutation {
            Some(mutation) if !cfg!(feature = "mutations") => Err(format!(
                "cannot inject the mutation {}: this build has no mutations; build from source with \
                 `cargo build --release --features mutations`",
                mutation_name(mutation)
            )),
            _ => Ok(()),
        }
    }

    /// Whether the quorums' promises hold under the faults to come: no acknowledged write is lost, and reads are
    /// linearizable.
    pub fn promises(&self) -> bool {
        !self.beyond && is_strong(self.quorum)
    }

    /// The number of ranges that clients use.
    pub(super) fn ranges(&self) -> u32 {
        self.arcs.clamp(1, self.mode.range_count().into())
    }

    /// The schedule of faults: as given, or from the seed without faults that the quorums do not cover.
    pub fn faults_to_come(&self) -> Vec<Fault> {
        match &self.schedule {
            Some(schedule) => schedule.clone(),
            None => {
                let covered: Vec<FaultKind> = self
                    .faults
                    .iter()
                    .copied()
                    .filter(|&kind| self.covers(kind))
                    .collect();
                Fault::schedule(self.seed, &covered, self.millis)
            }
        }
    }

    /// Whether the quorums' promise holds under such faults. A known cost is no breach: a range whose writes are
    /// acknowledged by one replica loses them with that replica's disk.
    pub fn covers(&self, kind: FaultKind) -> bool {
        let alone = self.quorum.acknowledge() < 2 && !self.beyond;
        if self.scenario == Scenario::Grow && kind.changes_members() {
            return false;
        }
        match kind {
            FaultKind::DiskSwap | FaultKind::BitRot | FaultKind::StateRot => !alone,
            FaultKind::Wipe | FaultKind::ReplaceAfter => !alone,
            // A node that joins meanwhile is no witness, and one that dies is a second loss.
            FaultKind::Rollback => !alone && self.scenario == Scenario::Storm,
            FaultKind::Power | FaultKind::Eio | FaultKind::Enospc => {
                !alone || self.sync == Sync::Always
            }
            _ => true,
        }
    }

    /// The command line that replays it.
    pub fn command_line(&self) -> String {
        let sync = sync_name(self.sync);
        let mut line = format!(
            "trilith sim --seed {} --seconds {} --nodes {} --n {} --w {} --r {} --ranges {} --clients {} --think-ms {} --queues {} --locks {} --transactions {} --sync {sync}",
            self.seed,
            self.millis as f64 / 1000.0,
            self.nodes,
            self.quorum.replicas(),
            self.quorum.acknowledge(),
            self.quorum.read(),
            self.arcs,
            self.clients,
            self.think_ms,
            self.queues,
            self.locks,
            self.transactions,
        );
        if self.scenario == Scenario::Grow {
            line.push_str(" --scenario grow");
        }
        if self.mode == Mode::Standalone {
            line.push_str(" --mode standalone");
        }
        if self.warm {
            line.push_str(" --warm");
        }
        if self.field_ttls {
            line.push_str(" --field-ttls");
        }
        if self.max_data != 0 {
            line.push_str(&format!(" --max-data {}", self.max_data));
        }
        if self.beyond {
            line.push_str(" --beyond");
        }
        if let Some(mutation) = self.mutation {
            line.push_str(&format!(" --mutation {}", mutation_name(mutation)));
        }
        match &self.schedule {
            Some(schedule) if schedule.is_empty() => line.push_str(" --schedule none"),
            Some(schedule) => {
                let faults: Vec<String> = schedule.iter().map(Fault::to_string).collect();
                line.push_str(&format!(" --schedule {}", faults.join(",")));
            }
            None if self.faults.is_empty() => line.push_str(" --faults none"),
            None if self.faults.len() == FaultKind::ALL.len() => line.push_str(" --faults all"),
            None => {
                let names: Vec<&str> = self.faults.iter().map(|kind| kind.name()).collect();
                line.push_str(&format!(" --faults {}", names.join(",")));
            }
        }
        line
    }
}

pub(super) fn sync_name(sync: Sync) -> &'static str {
    match sync {
        Sync::Always => "always",
        Sync::EverySecond => "everysec",
        Sync::No => "no",
    }
}

/// Parses a sync policy: `always`, `everysec` or `no`.
pub fn sync_named(name: &str) -> Option<Sync> {
    let all = [Sync::Always, Sync::EverySecond, Sync::No];
    all.into_iter().find(|&sync| sync_name(sync) == name)
}

/// A mutation's name on the command line: `elect-by-majority`.
pub fn mutation_name(mutation: Mutation) -> String {
    let mut name = String::new();
    for letter in format!("{mutation:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// The mutation of that name.
pub fn mutation_named(name: &str) -> Option<Mutation> {
    Mutation::ALL
        .into_iter()
        .find(|&mutation| mutation_name(mutation) == name)
}
