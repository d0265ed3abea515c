//! The options of `serve` for the archive.

use std::time::Duration;

use clap::{Args, ValueEnum};
use trilith_frontend::archive::SavePoints;
use trilith_frontend::units::{parse_size, parse_time_with_unit};
use trilith_redis::archive::{ArchiveOptions, Fsync};

use super::yes_no;

/// Settings of the archive: the AOF and RDB snapshots.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Archive (AOF and RDB)")]
pub struct ArchiveSettings {
    /// Write a Redis-compatible append-only file (AOF) in the data directory. Durability comes from the WAL and does
    /// not depend on this setting.
    #[arg(long, value_name = "YES|NO", value_enum, default_value_t = YesNo::Yes, env = "TRILITH_APPENDONLY")]
    pub appendonly: YesNo,
    /// When to fsync the AOF. Replies never wait for it; see --appendfsync for the durability of writes.
    #[arg(
        long,
        value_name = "WHEN",
        value_enum,
        default_value_t = ArchiveFsync::Everysec,
        env = "TRILITH_ARCHIVE_FSYNC"
    )]
    pub archive_fsync: ArchiveFsync,
    /// Maximum age and total size of the old files kept after an AOF rewrite, for point-in-time restore. 0 keeps none.
    #[arg(long, value_name = "TIME,SIZE", default_value = "24h,1gb", value_parser = Retention::parse, env = "TRILITH_ARCHIVE_RETAIN")]
    pub archive_retain: Retention,
    /// Rewrite the AOF when it has grown by this percentage since the last rewrite. 0 disables automatic rewrites.
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 100,
        env = "TRILITH_AUTO_AOF_REWRITE_PERCENTAGE"
    )]
    pub auto_aof_rewrite_percentage: u32,
    /// Minimum AOF size for an automatic rewrite.
    #[arg(long, value_name = "SIZE", default_value = "64mb", value_parser = parse_size, env = "TRILITH_AUTO_AOF_REWRITE_MIN_SIZE")]
    pub auto_aof_rewrite_min_size: u64,
    /// Write an RDB snapshot after SECONDS if there were at least CHANGES changes since the last one. Accepts several
    /// pairs, such as "3600 1 300 100". SECONDS alone means any change; "" disables automatic snapshots. "auto" means
    /// 300 seconds, but a store of over 256 MiB waits up to a day until as many bytes were written as it holds.
    #[arg(
        long,
        value_name = "SECONDS CHANGES",
        default_value = "auto",
        value_parser = SavePoints::parse,
        env = "TRILITH_SAVE"
    )]
    pub save: SavePoints,
}

/// When the AOF is synced to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ArchiveFsync {
    /// After every append, in the background.
    Always,
    /// Once per second.
    Everysec,
    /// Only before the WAL drops the same writes; otherwise leave it to the operating system.
    No,
}

impl ArchiveFsync {
    fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Everysec => "everysec",
            Self::No => "no",
        }
    }
}

/// A boolean setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum YesNo {
    /// Enabled.
    #[value(aliases = ["true", "on", "1"], help = None)]
    Yes,
    /// Disabled.
    #[value(aliases = ["false", "off", "0"], help = None)]
    No,
}

/// The maximum age and total size of archive files that a rewrite has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    max_age: Duration,
    max_bytes: u64,
}

impl Retention {
    fn parse(text: &str) -> Result<Self, String> {
        const FORMAT_ERROR: &str = "expected a duration and a size, such as 24h,1gb, or 0";
        if text.trim() == "0" {
            return Ok(Self {
                max_age: Duration::ZERO,
                max_bytes: 0,
            });
        }
        let (time, size) = text.split_once([',', ' ']).ok_or(FORMAT_ERROR)?;
        Ok(Self {
            max_age: Duration::from_secs(parse_time_with_unit(time)?),
            max_bytes: parse_size(size)?,
        })
    }
}

impl ArchiveSettings {
    /// Converts the settings to the engine's options.
    pub(in crate::server) fn options(&self) -> ArchiveOptions {
        ArchiveOptions {
            aof: self.appendonly == YesNo::Yes,
            fsync: match self.archive_fsync {
                ArchiveFsync::Always => Fsync::Always,
                ArchiveFsync::Everysec => Fsync::EverySecond,
                ArchiveFsync::No => Fsync::No,
            },
            rewrite_percent: self.auto_aof_rewrite_percentage,
            rewrite_least_bytes: self.auto_aof_rewrite_min_size,
            retain: self.archive_retain.max_age,
            retain_bytes: self.archive_retain.max_bytes,
            // The store receives all save points once it is open.
            save_every: self.save.longest(),
            ..ArchiveOptions::default()
        }
    }

    /// Returns the settings as CONFIG GET reports them.
    pub(in crate::server) fn settings(&self) -> Vec<(&'static str, String)> {
        let Retention { max_age, max_bytes } = self.archive_retain;
        let retention = format!("{}s,{max_bytes}b", max_age.as_secs());
        let min_size = self.auto_aof_rewrite_min_size.to_string();
        let percentage = self.auto_aof_rewrite_percentage.to_string();
        vec![
            ("appenddirname", "appendonlydir".to_owned()),
            ("appendfilename", "appendonly.aof".to_owned()),
            ("appendonly", yes_no(self.appendonly == YesNo::Yes)),
            ("archive-fsync", self.archive_fsync.name().to_owned()),
            ("archive-retain", retention),
            ("auto-aof-rewrite-min-size", min_size),
            ("auto-aof-rewrite-percentage", percentage),
            ("dbfilename", "dump.rdb".to_owned()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::Cli;

    fn archive(args: &[&str]) -> Result<ArchiveSettings, clap::Error> {
        let args = ["trilith"].iter().chain(args);
        Ok(Cli::try_parse_from(args)?.serve.archive)
    }

    #[test]
    fn aof_and_snapshots_are_on_by_default_and_can_be_disabled() {
        let on = archive(&[]).unwrap().options();
        assert!(on.aof);
        assert_eq!(on.save_every, Some(Duration::from_secs(300)));
        assert_eq!(on.retain, Duration::from_secs(24 * 3600));
        assert_eq!(on.retain_bytes, 1 << 30);
        let off = archive(&["--appendonly", "no", "--save", ""]).unwrap();
        assert!(!off.options().aof);
        assert_eq!(off.options().save_every, None);
    }

    #[test]
    fn archive_retain_parses_durations_and_sizes() {
        let retention = |text: &str| {
            let options = archive(&["--archive-retain", text]).ok()?.options();
            Some((options.retain.as_secs(), options.retain_bytes))
        };
        assert_eq!(retention("90m,5mb"), Some((5400, 5 << 20)));
        assert_eq!(retention("2d 1k"), Some((172_800, 1000)));
        assert_eq!(retention("86400s,1073741824b"), Some((86_400, 1 << 30)));
        assert_eq!(retention("0"), Some((0, 0)));
        for text in ["", "24h", "1gb", "1gb,24h", "1y,1gb"] {
            assert_eq!(retention(text), None, "{text:?}");
        }
    }
}
