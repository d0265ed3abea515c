//! The storage engines that can be benchmarked.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use trilith_server::tools::bench::{Target, TargetOptions};

use crate::fjall_target::Fjall;
use crate::raw_file::RawFile;
use crate::redb_target::Redb;
use crate::rocksdb::RocksDb;

/// A storage engine to benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    Trilith,
    Rocksdb,
    Fjall,
    Redb,
    /// Plain appends to a file with write(2): a lower bound on the cost of a write.
    #[serde(rename = "bare")]
    #[value(name = "bare")]
    RawFile,
}

impl Engine {
    pub fn open(
        self,
        directory: &Path,
        options: &TargetOptions,
    ) -> Result<Box<dyn Target>, String> {
        Ok(match self {
            Self::Trilith => trilith_server::tools::bench::open_trilith(directory, options)?,
            Self::Rocksdb => Box::new(RocksDb::open(directory, options)?),
            Self::Fjall => Box::new(Fjall::open(directory, options)?),
            Self::Redb => Box::new(Redb::open(directory, options)?),
            Self::RawFile => Box::new(RawFile::open(directory, options)?),
        })
    }

    pub fn can_read(self) -> bool {
        self != Self::RawFile
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Trilith => "trilith",
            Self::Rocksdb => "rocksdb",
            Self::Fjall => "fjall",
            Self::Redb => "redb",
            Self::RawFile => "bare",
        })
    }
}
