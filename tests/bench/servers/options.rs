//! Command-line types that several subcommands share.

use std::str::FromStr;

use clap::ValueEnum;
use trilith_tests::{ClusterOptions, ServerOptions};

/// The fsync policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Appendfsync {
    /// An fsync before each acknowledgement
    Always,
    /// One fsync per second
    Everysec,
    /// Writeback by the operating system only
    No,
}

impl Appendfsync {
    /// Returns the value as servers spell it in their `appendfsync` setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Everysec => "everysec",
            Self::No => "no",
        }
    }

    pub fn server(self) -> ServerOptions {
        ServerOptions::default().appendfsync(self.name())
    }
}

/// The replication factor, write quorum and read quorum, written as `3,2,2`.
#[derive(Clone, Copy, Debug)]
pub struct Quorum {
    pub n: u8,
    pub w: u8,
    pub r: u8,
}

impl Quorum {
    pub fn cluster(self) -> ClusterOptions {
        ClusterOptions::default().quorum(self.n, self.w, self.r)
    }

    pub fn name(self) -> String {
        format!("{} {} {}", self.n, self.w, self.r)
    }
}

impl FromStr for Quorum {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers: Result<Vec<u8>, _> = text.split(',').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[n, w, r]) => Ok(Self { n, w, r }),
            _ => Err("expected three numbers, as in 3,2,2".into()),
        }
    }
}
