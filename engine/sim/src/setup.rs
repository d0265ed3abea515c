//! The options of a run, which determine it completely for a given build.

use super::cluster::is_strong;
use super::faults::{Fault, FaultKind};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::meta::ReadMode;
use trilith_cluster::ring::replica::Mutation;
use trilith_redis::Mode;
use trilith_store::db::Sync;

/// The scenario of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scenario {
    /// Random faults, without planned membership changes.
    #[default]
    Storm,
    /// Nodes join, are drained and are replaced through changes to the cluster map.
    Grow,
}

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Whether the membership changes as planned, or only through faults.
    pub scenario: Scenario,
    /// The cluster's mode.
    pub mode: Mode,
    /// The seed of all random choices.
    pub seed: u64,
    /// The simulated time with clients and faults, excluding the final recovery.
    pub duration_ms: u64,
    /// The initial number of machines.
    pub nodes: usize,
    /// N, W and R.
    pub quorum: Quorum,
    /// How leaders confirm reads. With leases, the monotonic clocks of the initial machines also drift apart.
    pub reads: ReadMode,
    /// The number of ranges, in cluster mode.
    pub range_count: u32,
    /// The kinds of faults to inject.
    pub faults: Vec<FaultKind>,
    /// Whether to also inject faults that the quorums do not tolerate. There are then no guarantees, and the checkers only
    /// count the losses.
    pub beyond_guarantees: bool,
    /// The exact schedule of faults, instead of one from the seed and `faults`.
    pub schedule: Option<Vec<Fault>>,
    /// The WAL sync policy.
    pub sync: Sync,
    /// A deliberate protocol bug to inject. Requires the feature `mutations`.
    pub mutation: Option<Mutation>,
    /// The number of clients, each with one outstanding request at a time.
    pub clients: u32,
    /// A client's mean pause between two requests, in milliseconds.
    pub think_ms: u64,
    /// The number of lists used as queues, each with its own producer and blocking consumers. With an odd seed they are
    /// stored as large collections.
    pub queues: u8,
    /// The number of locks that scripts acquire and release, each with its own clients.
    pub locks: u8,
    /// Groups of keys on which clients run multi-key transactions, each with lists and bank accounts.
    pub transactions: u8,
    /// Whether stores record their hot keys, and reload them after a restart.
    pub warm_restarts: bool,
    /// Whether most expiring values are hash fields instead of keys.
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
            duration_ms: 20_000,
            nodes: 5,
            quorum: Quorum::new(3, 2, 2).unwrap_or(Quorum::SINGLE),
            reads: ReadMode::Quorum,
            range_count: 8,
            faults: Vec::new(),
            beyond_guarantees: false,
            schedule: None,
            sync: Sync::Always,
            mutation: None,
            clients: 12,
            think_ms: 40,
            queues: 3,
            locks: 1,
            transactions: 2,
            warm_restarts: false,
            field_ttls: false,
            max_data: 0,
        }
    }
}

impl Setup {
    /// Checks that this build can run the setup. If a mutation were silently ignored, the checkers would seem to miss it.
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

    /// Whether the quorums' guarantees hold under the planned faults: no acknowledged write is lost, and reads are
    /// linearizable.
    pub fn has_guarantees(&self) -> bool {
        !self.beyond_guarantees && is_strong(self.quorum)
    }

    /// The number of ranges that clients use.
    pub(super) fn ranges(&self) -> u32 {
        self.range_count.clamp(1, self.mode.range_count().into())
    }

    /// Returns the explicit fault schedule, or else generates one from the seed, omitting faults that the quorums do not
    /// tolerate.
    pub fn fault_schedule(&self) -> Vec<Fault> {
        if let Some(schedule) = &self.schedule {
            return schedule.clone();
        }
        let mut kinds = self.faults.clone();
        kinds.retain(|&kind| self.tolerates(kind));
        Fault::schedule(self.seed, &kinds, self.duration_ms)
    }

    /// Whether the quorums' guarantees hold under a kind of fault. A known limitation is not a violation: writes
    /// acknowledged by a single replica are lost with that replica's disk.
    pub fn tolerates(&self, kind: FaultKind) -> bool {
        let is_single_ack = self.quorum.write_quorum() < 2 && !self.beyond_guarantees;
        if self.scenario == Scenario::Grow && kind.changes_members() {
            return false;
        }
        match kind {
            FaultKind::DiskSwap | FaultKind::BitRot | FaultKind::StateRot => !is_single_ack,
            FaultKind::Wipe | FaultKind::ReplaceAfter => !is_single_ack,
            // Not while growing: a node that joins later cannot detect the rollback, and one that dies is a second failure.
            FaultKind::Rollback => !is_single_ack && self.scenario == Scenario::Storm,
            FaultKind::Power | FaultKind::Eio | FaultKind::Enospc => {
                !is_single_ack || self.sync == Sync::Always
            }
            _ => true,
        }
    }

    /// Returns the command line that replays this run.
    pub fn command_line(&self) -> String {
        let sync = sync_name(self.sync);
        let mut line = format!(
            "trilith sim --seed {} --seconds {} --nodes {} --n {} --w {} --r {} --ranges {} --clients {} --think-ms {} --queues {} --locks {} --transactions {} --sync {sync}",
            self.seed,
            self.duration_ms as f64 / 1000.0,
            self.nodes,
            self.quorum.replica_count(),
            self.quorum.write_quorum(),
            self.quorum.read_quorum(),
            self.range_count,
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
        if self.reads == ReadMode::Lease {
            line.push_str(" --reads lease");
        }
        if self.warm_restarts {
            line.push_str(" --warm");
        }
        if self.field_ttls {
            line.push_str(" --field-ttls");
        }
        if self.max_data != 0 {
            line.push_str(&format!(" --max-data {}", self.max_data));
        }
        if self.beyond_guarantees {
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
pub fn parse_sync_policy(name: &str) -> Option<Sync> {
    let all = [Sync::Always, Sync::EverySecond, Sync::No];
    all.into_iter().find(|&sync| sync_name(sync) == name)
}

/// A mutation's name on the command line: `elect-by-majority`.
pub fn mutation_name(mutation: Mutation) -> String {
    // These command-line names are stable, and differ from the variants' names.
    match mutation {
        Mutation::RejectPendingWrites => return "call-it-not-written".to_owned(),
        Mutation::IgnorePossibleLoss => return "forget-amnesia".to_owned(),
        Mutation::RunBeforeDrain => return "fence-undrained".to_owned(),
        _ => {}
    }
    let mut name = String::new();
    for letter in format!("{mutation:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// Parses a mutation's name.
pub fn parse_mutation_name(name: &str) -> Option<Mutation> {
    let mut all = Mutation::ALL.into_iter();
    all.find(|&mutation| mutation_name(mutation) == name)
}
