//! Fault schedules as data, which can be printed, parsed, and shrunk to a minimal failing case.

use std::fmt;
use std::str::FromStr;

use super::named_enum::named_enum;
use trilith_store::random::Random;

named_enum! {
    /// A kind of fault.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum FaultKind {
        /// Packets are lost on some links.
        Loss => "loss",
        /// Packets are delayed on some links.
        Delay => "delay",
        /// Packets are delivered twice.
        Duplicate => "duplicate",
        /// Packets are delivered out of order.
        Reorder => "reorder",
        /// Some links buffer packets, and deliver them when the fault ends.
        Clog => "clog",
        /// Some links drop all packets in one direction.
        OneWay => "one-way",
        /// The nodes are split into two groups that cannot reach each other.
        Partition => "partition",
        /// A process is suspended temporarily.
        Pause => "pause",
        /// A process is killed. Its completed writes survive.
        Crash => "crash",
        /// A machine loses power, and with it all unsynced data.
        Power => "power",
        /// A bit of a stored object flips.
        BitRot => "bit-rot",
        /// A value in one replica is corrupted in a way that checksums do not detect.
        StateRot => "state-rot",
        /// A write or sync fails.
        Eio => "eio",
        /// A disk is full.
        Enospc => "enospc",
        /// A disk has high write latency.
        SlowDisk => "slow-disk",
        /// A wall clock jumps.
        ClockJump => "clock-jump",
        /// A wall clock runs fast or slow.
        ClockSkew => "clock-skew",
        /// The wall clocks of a minority, a majority or all of the machines are stepped by minutes to years.
        ClockStep => "clock-step",
        /// A machine loses its disk, and restarts as a new node.
        DiskSwap => "disk-swap",
        /// Members, leaders or quorums change.
        Members => "members",
        /// A machine is overloaded: flushes, and possibly compactions, get no CPU time while the node keeps serving.
        Starve => "starve",
        /// A disk's syncs, writes, reads or all of its operations hang.
        Stall => "stall",
        /// A process is suspended, often for longer than a write's deadline.
        Freeze => "freeze",
        /// The link between two machines drops or buffers all packets for seconds, in one or both directions.
        Link => "link",
        /// A machine restarts with an empty disk, and its new node replaces the old one automatically.
        Wipe => "wipe",
        /// A machine is down for longer than `replace-after`, and then restarts with its old disk.
        ReplaceAfter => "replace-after",
        /// A machine's disk is copied, and later replaced by that copy.
        Rollback => "rollback",
        /// A machine's disk is copied, and the copy is later started at another address.
        Clone => "clone",
    }
}

impl FaultKind {
    fn min_duration_ms(self) -> u64 {
        match self {
            Self::Freeze | Self::ReplaceAfter => 3_000,
            _ => 50,
        }
    }

    /// The maximum random addition to the minimum duration.
    fn duration_jitter_ms(self) -> u64 {
        match self {
            Self::Loss | Self::Delay | Self::Duplicate | Self::Reorder => 2_000,
            Self::Clog | Self::OneWay | Self::Partition => 1_200,
            Self::Pause => 1_500,
            Self::Crash | Self::Power | Self::DiskSwap | Self::Wipe | Self::Eio => 800,
            Self::Enospc | Self::SlowDisk => 1_200,
            Self::ClockJump | Self::ClockSkew | Self::ClockStep => 3_000,
            Self::BitRot | Self::StateRot | Self::Members => 100,
            // Can exceed the time for which a node delays requests to destroy replicas in order to batch them.
            Self::Starve => 5_000,
            Self::Stall | Self::ReplaceAfter | Self::Rollback | Self::Clone => 7_000,
            // Can exceed the clients' longest timeout.
            Self::Freeze | Self::Link => 10_000,
        }
    }

    /// Whether the fault removes a node permanently, or changes which nodes hold a range.
    pub(super) fn changes_members(self) -> bool {
        matches!(
            self,
            Self::DiskSwap | Self::BitRot | Self::Members | Self::Wipe | Self::ReplaceAfter
        )
    }

    /// The fault's relative frequency. Severe faults are rarer.
    fn weight(self) -> u64 {
        match self {
            Self::Power | Self::Crash | Self::Members => 4,
            Self::BitRot | Self::StateRot | Self::Eio | Self::Enospc => 1,
            Self::Freeze | Self::Wipe | Self::ReplaceAfter => 1,
            // Clock steps are scheduled separately.
            Self::ClockStep => 0,
            _ => 2,
        }
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::from_name(name).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("unknown fault {name:?}; expected one of: {names}")
        })
    }
}

/// A scheduled fault. Its target and severity derive from its own seed, so removing other faults from a schedule does not
/// change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The start time, in simulated milliseconds.
    pub at_ms: u64,
    /// The duration, in simulated milliseconds.
    pub duration_ms: u64,
    /// The kind of fault to inject.
    pub kind: FaultKind,
    /// The seed that determines the target and severity.
    pub seed: u64,
}

/// The earliest start of a fault, so that some data exists by then.
const WARMUP_MS: u64 = 600;
/// The mean interval between faults.
const MEAN_INTERVAL_MS: u64 = 600;
/// The minimum time from the end of one clock step to the next, so that leaders discard the earlier clock readings.
const MIN_CLOCK_STEP_GAP_MS: u64 = 1_500;

impl Fault {
    /// Generates a random schedule of faults of the given kinds, all starting before `end_ms`.
    pub fn schedule(seed: u64, kinds: &[FaultKind], end_ms: u64) -> Vec<Self> {
        let mut random = Random::new(seed ^ 0xfa17);
        let total: u64 = kinds.iter().map(|kind| kind.weight()).sum();
        let mut faults = Vec::new();
        let mut at_ms = WARMUP_MS;
        while total > 0 && at_ms < end_ms {
            let mut sample = random.below(total);
            let chosen = kinds.iter().find(|kind| {
                let is_chosen = sample < kind.weight();
                sample = sample.saturating_sub(kind.weight());
                is_chosen
            });
            if let Some(&kind) = chosen {
                let fault = Self::generate(kind, at_ms, &mut random);
                faults.push(fault);
                // Sometimes delay the next fault: progress is checked only while a stall or freeze is the only fault.
                if matches!(kind, FaultKind::Stall | FaultKind::Freeze) && random.coin_flip() {
                    at_ms += fault.duration_ms;
                }
            }
            at_ms += 1 + random.below(2 * MEAN_INTERVAL_MS);
        }
        if kinds.contains(&FaultKind::ClockStep) {
            Self::add_clock_steps(&mut faults, seed, end_ms);
        }
        faults
    }

    fn generate(kind: FaultKind, at_ms: u64, random: &mut Random) -> Self {
        Self {
            at_ms,
            duration_ms: kind.min_duration_ms() + random.below(kind.duration_jitter_ms()),
            kind,
            seed: random.next() >> 32,
        }
    }

    /// Adds clock steps that do not overlap each other.
    fn add_clock_steps(faults: &mut Vec<Self>, seed: u64, end_ms: u64) {
        let (mut random, kind) = (Random::new(seed ^ 0xc10c), FaultKind::ClockStep);
        let mut at_ms = WARMUP_MS + random.below(2 * MIN_CLOCK_STEP_GAP_MS);
        while at_ms < end_ms {
            let step = Self::generate(kind, at_ms, &mut random);
            faults.insert(faults.partition_point(|fault| fault.at_ms <= at_ms), step);
            at_ms += step.duration_ms + MIN_CLOCK_STEP_GAP_MS + random.below(MIN_CLOCK_STEP_GAP_MS);
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, seed) = (self.kind.name(), self.seed);
        write!(f, "{kind}@{}+{}:{seed:x}", self.at_ms, self.duration_ms)
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let malformed = || {
            format!(
                "invalid fault {text:?}; expected KIND@START_MS+DURATION_MS:HEX_SEED, such as crash@1200+300:5eed"
            )
        };
        let (kind, rest) = text.split_once('@').ok_or_else(malformed)?;
        let (at, rest) = rest.split_once('+').ok_or_else(malformed)?;
        let (duration, seed) = rest.split_once(':').ok_or_else(malformed)?;
        Ok(Self {
            at_ms: at.parse().map_err(|_| malformed())?,
            duration_ms: duration.parse().map_err(|_| malformed())?,
            kind: kind.parse()?,
            seed: u64::from_str_radix(seed, 16).map_err(|_| malformed())?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_round_trips_through_text() {
        let faults = Fault::schedule(7, &FaultKind::ALL, 60_000);
        assert!(faults.len() > 50);
        for fault in faults {
            assert_eq!(fault.to_string().parse(), Ok(fault));
        }
        assert!("flood@1+1:0".parse::<Fault>().is_err());
        assert!("crash@1:0".parse::<Fault>().is_err());
    }

    #[test]
    fn no_fault_kinds_give_an_empty_schedule() {
        assert!(Fault::schedule(7, &[], 60_000).is_empty());
    }
}
