//! The benchmark workloads and their properties.

use std::fmt;
use std::str::FromStr;

/// A workload of db_bench, under the same name, or one of YCSB's six.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Workload {
    /// Writes every key once, in order, to an empty store.
    FillSeq,
    /// Writes every key once, in random order, to an empty store.
    FillRandom,
    /// Overwrites random existing keys.
    Overwrite,
    /// Reads random existing keys.
    ReadRandom,
    /// Reads random keys from the first 1% of the key space.
    ReadHot,
    /// Reads missing keys that sort between existing ones.
    ReadMissing,
    /// Scans all keys once on each thread.
    ReadSeq,
    /// Seeks to a random key, and reads ten pairs.
    SeekRandom,
    /// Reads random keys while an additional thread overwrites keys.
    ReadWhileWriting,
    /// Deletes every key once, in random order.
    DeleteRandom,
    /// Half reads, half updates.
    #[serde(rename = "ycsb-a")]
    YcsbA,
    /// 95 % reads, 5 % updates.
    #[serde(rename = "ycsb-b")]
    YcsbB,
    /// Reads only.
    #[serde(rename = "ycsb-c")]
    YcsbC,
    /// 95 % reads of recent inserts, 5 % inserts.
    #[serde(rename = "ycsb-d")]
    YcsbD,
    /// 95 % scans of 1 to 100 pairs, 5 % inserts.
    #[serde(rename = "ycsb-e")]
    YcsbE,
    /// Half reads, half read-modify-writes.
    #[serde(rename = "ycsb-f")]
    YcsbF,
}

use Workload::*;

/// All workloads and their names, in an order in which they can run in sequence.
pub const ALL: [(Workload, &str); 16] = [
    (FillSeq, "fillseq"),
    (FillRandom, "fillrandom"),
    (Overwrite, "overwrite"),
    (ReadRandom, "readrandom"),
    (ReadHot, "readhot"),
    (ReadMissing, "readmissing"),
    (ReadSeq, "readseq"),
    (SeekRandom, "seekrandom"),
    (ReadWhileWriting, "readwhilewriting"),
    (YcsbA, "ycsb-a"),
    (YcsbB, "ycsb-b"),
    (YcsbC, "ycsb-c"),
    (YcsbD, "ycsb-d"),
    (YcsbE, "ycsb-e"),
    (YcsbF, "ycsb-f"),
    (DeleteRandom, "deleterandom"),
];

impl Workload {
    /// The name on the command line and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        let entry = ALL.iter().find(|(workload, _)| *workload == self);
        entry.map_or("?", |(_, name)| name)
    }

    /// Whether the workload starts from an empty store and writes every key once.
    #[must_use]
    pub fn is_fill(self) -> bool {
        matches!(self, FillSeq | FillRandom)
    }

    /// Whether the workload modifies the store.
    #[must_use]
    pub fn has_writes(self) -> bool {
        !matches!(
            self,
            ReadRandom | ReadHot | ReadMissing | ReadSeq | SeekRandom | YcsbC
        )
    }

    /// Whether reads and writes are mixed, so that their latencies are worth reporting separately.
    #[must_use]
    pub fn is_mixed(self) -> bool {
        matches!(
            self,
            ReadWhileWriting | YcsbA | YcsbB | YcsbD | YcsbE | YcsbF
        )
    }

    /// The percentage of a YCSB workload's operations that are reads or scans.
    pub(super) fn read_percent(self) -> u64 {
        match self {
            YcsbA | YcsbF => 50,
            YcsbB | YcsbD | YcsbE => 95,
            _ => 100,
        }
    }

    /// Whether keys follow a zipfian distribution.
    #[must_use]
    pub fn is_skewed(self) -> bool {
        matches!(self, YcsbA | YcsbB | YcsbC | YcsbD | YcsbE | YcsbF)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = ALL.iter().find(|(_, name)| *name == text);
        known.map(|(workload, _)| *workload).ok_or_else(|| {
            let names = ALL.map(|(_, name)| name).join(", ");
            format!("unknown workload {text:?}; expected one of: {names}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workload_names_parse_and_match_their_json_names() {
        for (workload, name) in ALL {
            assert_eq!(name.parse(), Ok(workload));
            let json = serde_json::to_string(&workload).unwrap();
            assert_eq!(json, format!("{name:?}"));
        }
        assert!("fillqueue".parse::<Workload>().is_err());
    }
}
