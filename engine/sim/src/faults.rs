//! Faults as data: a schedule can be printed, read back, and reduced to what matters.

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
        /// Packets take long on some links.
        Delay => "delay",
        /// Packets arrive twice.
        Duplicate => "duplicate",
        /// Packets overtake each other.
        Reorder => "reorder",
        /// Some links hold packets back, and deliver them afterwards.
        Clog => "clog",
        /// Some links lose everything, in one direction.
        OneWay => "one-way",
        /// The nodes fall into two halves that cannot reach each other.
        Partition => "partition",
        /// A process stops running for a while.
        Pause => "pause",
        /// A process is killed; what it had written stays.
        Crash => "crash",
        /// A machine loses power, and with it what was not synced.
        Power => "power",
        /// A bit of a stored object flips.
        BitRot => "bit-rot",
        /// A value in one replica changes, and every checksum with it.
        StateRot => "state-rot",
        /// A write or sync fails.
        Eio => "eio",
        /// A disk is full.
        Enospc => "enospc",
        /// A disk takes long to write.
        SlowDisk => "slow-disk",
        /// A wall clock jumps.
        ClockJump => "clock-jump",
        /// A wall clock runs fast or slow.
        ClockSkew => "clock-skew",
        /// The wall clocks of a minority, of a majority or of all machines are stepped by minutes to years.
        ClockStep => "clock-step",
        /// A machine loses its disk, and comes back as a new node.
        DiskSwap => "disk-swap",
        /// Members, leaders or quorums change.
        Members => "members",
        /// A machine is overloaded: flushes, and perhaps compactions, get no processor time while the node serves.
        Starve => "starve",
        /// A disk's syncs, writes, reads or all of its operations hang.
        Stall => "stall",
        /// A process stops running, often for longer than a write may take.
        Freeze => "freeze",
        /// The link between two machines loses or holds back everything for seconds, in one direction or both.
        Link => "link",
        /// A machine comes back with an empty disk, and its new node replaces the old one without an operator.
        Wipe => "wipe",
        /// A machine is down for longer than `replace-after`, and then returns with its old disk.
        ReplaceAfter => "replace-after",
        /// A machine's disk is copied, and later replaced by that copy.
        Rollback => "rollback",
        /// A machine's disk is copied, and the copy is later started at another address.
        Clone => "clone",
    }
}

impl FaultKind {
    /// Its shortest duration in milliseconds.
    fn min_duration_ms(self) -> u64 {
        match self {
            Self::Freeze | Self::ReplaceAfter => 3_000,
            _ => 50,
        }
    }

    /// By how many milliseconds it may last longer.
    fn spread_ms(self) -> u64 {
        match self {
            Self::Loss | Self::Delay | Self::Duplicate | Self::Reorder => 2_000,
            Self::Clog | Self::OneWay | Self::Partition => 1_200,
            Self::Pause => 1_500,
            Self::Crash | Self::Power | Self::DiskSwap | Self::Wipe | Self::Eio => 800,
            Self::Enospc | Self::SlowDisk => 1_200,
            Self::ClockJump | Self::ClockSkew | Self::ClockStep => 3_000,
            Self::BitRot | Self::StateRot | Self::Members => 100,
            // Longer than requests to destroy replicas gather.
            Self::Starve => 5_000,
            Self::Stall | Self::ReplaceAfter | Self::Rollback | Self::Clone => 7_000,
            // Longer than a patient client waits.
            Self::Freeze | Self::Link => 10_000,
        }
    }

    /// Whether it removes a node for good, or changes which nodes hold a range.
    pub(super) fn changes_members(self) -> bool {
        matches!(
            self,
            Self::DiskSwap | Self::BitRot | Self::Members | Self::Wipe | Self::ReplaceAfter
        )
    }

    /// How often it comes, compared with others: severe faults come less often.
    fn weight(self) -> u64 {
        match self {
            Self::Power | Self::Crash | Self::Members => 4,
            Self::BitRot | Self::StateRot | Self::Eio | Self::Enospc => 1,
            Self::Freeze | Self::Wipe | Self::ReplaceAfter => 1,
            // These have a schedule of their own.
            Self::ClockStep => 0,
            _ => 2,
        }
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let kind = Self::ALL.into_iter().find(|kind| kind.name() == name);
        kind.ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!(
                "unknown fault {name:?}; expected one of: {}",
                names.join(", ")
            )
        })
    }
}

/// A fault at its time. Its target and its strength come from its own seed, so that taking other faults
/// out of a schedule does not change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// When, in simulated milliseconds.
    pub at_ms: u64,
    /// Its duration.
    pub for_ms: u64,
    /// Its kind.
    pub kind: FaultKind,
    /// Decides its target and strength.
    pub seed: u64,
}

/// The earliest time of a fault, so that there is data by then.
const QUIET_MS: u64 = 600;
/// The mean time from one fault to the next.
const BETWEEN_MS: u64 = 600;
/// The least time from the end of one step of clocks to the next, in which leaders forget what clocks showed before.
const BETWEEN_STEPS_MS: u64 = 1_500;

impl Fault {
    /// A schedule of faults of these kinds.
    pub fn schedule(seed: u64, kinds: &[FaultKind], millis: u64) -> Vec<Self> {
        let mut random = Random::new(seed ^ 0xfa17);
        let total: u64 = kinds.iter().map(|kind| kind.weight()).sum();
        let mut faults = Vec::new();
        let mut at_ms = QUIET_MS;
        while total > 0 && at_ms < millis {
            let mut draw = random.below(total);
            let chosen = kinds.iter().find(|kind| {
                let is_it = draw < kind.weight();
                draw = draw.saturating_sub(kind.weight());
                is_it
            });
            if let Some(&kind) = chosen {
                let fault = Self::draw(kind, at_ms, &mut random);
                faults.push(fault);
                // Progress is checked only while a sick machine is the only fault.
                if matches!(kind, FaultKind::Stall | FaultKind::Freeze) && random.coin_flip() {
                    at_ms += fault.for_ms;
                }
            }
            at_ms += 1 + random.below(2 * BETWEEN_MS);
        }
        if kinds.contains(&FaultKind::ClockStep) {
            Self::add_clock_steps(&mut faults, seed, millis);
        }
        faults
    }

    fn draw(kind: FaultKind, at_ms: u64, random: &mut Random) -> Self {
        Self {
            at_ms,
            for_ms: kind.min_duration_ms() + random.below(kind.spread_ms()),
            kind,
            seed: random.next() >> 32,
        }
    }

    /// Adds steps of clocks, one after the other.
    fn add_clock_steps(faults: &mut Vec<Self>, seed: u64, millis: u64) {
        let (mut random, kind) = (Random::new(seed ^ 0xc10c), FaultKind::ClockStep);
        let mut at_ms = QUIET_MS + random.below(2 * BETWEEN_STEPS_MS);
        while at_ms < millis {
            let step = Self::draw(kind, at_ms, &mut random);
            faults.insert(faults.partition_point(|fault| fault.at_ms <= at_ms), step);
            at_ms += step.for_ms + BETWEEN_STEPS_MS + random.below(BETWEEN_STEPS_MS);
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}@{}+{}:{:x}",
            self.kind.name(),
            self.at_ms,
            self.for_ms,
            self.seed
        )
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
        let (time, seed) = rest.split_once(':').ok_or_else(malformed)?;
        Ok(Self {
            at_ms: at.parse().map_err(|_| malformed())?,
            for_ms: time.parse().map_err(|_| malformed())?,
            kind: kind.parse()?,
            seed: u64::from_str_radix(seed, 16).map_err(|_| malformed())?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_reads_back_as_it_was_printed() {
        let faults = Fault::schedule(7, &FaultKind::ALL, 60_000);
        assert!(faults.len() > 50);
        for fault in faults {
            assert_eq!(fault.to_string().parse(), Ok(fault));
        }
        assert!("flood@1+1:0".parse::<Fault>().is_err());
        assert!("crash@1:0".parse::<Fault>().is_err());
    }

    #[test]
    fn without_kinds_nothing_goes_wrong() {
        assert!(Fault::schedule(7, &[], 60_000).is_empty());
    }
}
