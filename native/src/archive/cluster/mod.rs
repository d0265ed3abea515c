//! A whole cluster, restored from the archives of its nodes.
//!
//! Each node archives the ranges that it has replicas of. All archives are looked at first; then each gives the ranges
//! that it is chosen for, and nothing else. What cannot be had ends it before anything is loaded, unless a part will
//! do.

mod find;
mod show;

use std::path::{Path, PathBuf};

use trilith::archive::aof::{Chain, TimeSpan};
use trilith::restore::{
    AofDir, Inventory, Libraries, Options, RangeCoverage, RangeSources, Report, ScanDepth, Sink,
    covered_by_all,
};
use trilith::ring::Mode;
use trilith::{Error, Runtime};

use super::part::Origin;
use super::progress::Bar;
use super::restore::{Wanted, failed};
use super::show as words;
use super::source::Source;
use crate::NativeRuntime;
use crate::files::folder::Folder;
use crate::operate::{Problem, name_ranges};
use crate::timestamp;

pub use find::directories;
pub use show::{json, text};

/// A node's archive that was looked at.
pub struct Archive {
    /// The node's directory.
    directory: PathBuf,
    origin: Origin,
    mode: Mode,
    source: Source,
    log: AofDir<Folder>,
    survey: Inventory,
    /// How it stands at the moment that is wanted, and the files that tell of it; `None` if it says nothing of that.
    told: Option<(Chain, RangeCoverage)>,
}

impl Archive {
    async fn look(directory: &Path, to: Option<u64>) -> Result<Self, Problem> {
        let source = Source::find(directory)?;
        let Source::Log(_) = &source else {
            return Err(Problem::failed(
                format!(
                    "cannot restore a cluster from {}: no AOF manifest found",
                    directory.display()
                ),
                "specify the data directories of the cluster's nodes; to restore a backup, pass it as the only --from",
            ));
        };
        let fail = |error: Error| failed(&source, &error);
        let (folder, object) = source.open()?;
        let log = AofDir::open(folder, object).await.map_err(fail)?;
        let bar = Bar::new(&format!("Scanning {}", directory.display()));
        let survey = log.scan(ScanDepth::Times, to, |progress| bar.show(progress));
        let survey = survey.await.map_err(fail)?;
        drop(bar);
        if to.is_some() {
            words::warn_of_future_timestamps(&source, &survey);
        }
        Ok(Self {
            directory: directory.to_owned(),
            origin: Origin::of(directory),
            mode: source.mode().await,
            source,
            log,
            survey,
            told: None,
        })
    }

    /// Finds out how it stands, once it is known which second is the newest that any archive tells of.
    fn compare(&mut self, to: Option<u64>, newest: Option<u64>) {
        let chain = self.survey.chain_at(to);
        self.told = chain
            .and_then(|chain| Some((chain.clone(), self.survey.range_coverage(chain, newest)?)));
    }
}

/// What a cluster is to be restored from.
pub struct Plan {
    archives: Vec<Archive>,
    /// The mode of the cluster that wrote them.
    pub mode: Mode,
    gathered: RangeSources,
    wanted: Wanted,
    /// What is not certain, or not there; and what was restored besides keys.
    pub remarks: Vec<String>,
}

impl Plan {
    /// Looks at the archives of the nodes whose directories these are.
    ///
    /// # Errors
    /// They cannot be read, or are of several clusters; or some ranges cannot be had, unless a part will do.
    pub async fn of(
        directories: &[PathBuf],
        wanted: Wanted,
        partial: bool,
    ) -> Result<Self, Problem> {
        let mut archives = Vec::new();
        for directory in directories {
            archives.push(Archive::look(directory, wanted.to).await?);
        }
        let mut remarks = find::check_cluster(&archives)?;
        let last = archives
            .iter()
            .filter_map(|archive| archive.survey.last_timestamp());
        let last = last.max();
        if let Some(to) = wanted.to
            && last.is_none_or(|last| last < to)
        {
            return Err(not_covered(to, &archives));
        }
        for archive in &mut archives {
            archive.compare(wanted.to, last);
        }
        let standings = archives.iter().map(|archive| match &archive.told {
            Some((_, standing)) => standing.clone(),
            None => RangeCoverage::default(),
        });
        let mode = mode_of(&archives);
        let gathered = RangeSources::select(&standings.collect::<Vec<_>>(), mode);
        if !gathered.missing.is_empty() {
            let ranges = name_ranges(&gathered.missing);
            if !partial {
                return Err(missing(&ranges, wanted.to, &archives));
            }
            remarks.push(format!("MISSING: all keys of {ranges}."));
        }
        if !gathered.behind.is_empty() {
            let entries: u64 = gathered.behind.values().sum();
            let ranges: Vec<u32> = gathered.behind.keys().copied().collect();
            remarks.push(format!(
                "Up to {entries} of the last writes before the restore point are missing from ranges that were \
                 moving between nodes ({}).",
                name_ranges(&ranges)
            ));
        }
        Ok(Self {
            archives,
            mode,
            gathered,
            wanted,
            remarks,
        })
    }

    /// The libraries of functions; `None` if nothing records them. For an earlier moment they come from the archive
    /// that comes closest to it, and otherwise from the newest `cluster.json`.
    ///
    /// # Errors
    /// Those of the files.
    pub async fn libraries(&self) -> Result<Option<Libraries>, Problem> {
        let maps = self.archives.iter().flat_map(|archive| &archive.origin.map);
        let newest = maps.max_by_key(|map| map.version).map(Libraries::from_map);
        if self.wanted.to.is_none() && newest.is_some() {
            return Ok(newest);
        }
        let mut recorded = Vec::new();
        for archive in &self.archives {
            if let Some((chain, _)) = &archive.told {
                let read = archive.log.libraries(&archive.survey, chain).await;
                recorded.push(read.map_err(|error| failed(&archive.source, &error))?);
            }
        }
        recorded.retain(|(libraries, _)| libraries.is_recorded());
        let closest = recorded.into_iter().max_by_key(|&(_, second)| second);
        Ok(closest.map(|(libraries, _)| libraries).or(newest))
    }

    /// Loads everything into a sink that is empty.
    ///
    /// # Errors
    /// Those of the files and of the sink, which then holds a part.
    pub async fn load<K: Sink>(&self, sink: &mut K) -> Result<Report, Problem> {
        let options = Options {
            skip_unsupported: self.wanted.skip_unsupported,
            until: self.wanted.to,
            now_ms: NativeRuntime::new().wall_ms(),
        };
        let mut all = Report::default();
        for (archive, ranges) in self.archives.iter().zip(&self.gathered.by_archive) {
            let Some((chain, standing)) = archive.told.as_ref().filter(|_| !ranges.is_empty())
            else {
                continue;
            };
            let bar = Bar::new(&format!("Loading {}", archive.directory.display()));
            let only = (self.mode == Mode::Cluster).then(|| ranges.iter().copied().collect());
            let loaded = archive.log.load_ranges(
                &archive.survey,
                (chain, standing),
                only,
                options,
                sink,
                |progress| bar.show(progress),
            );
            let report = loaded
                .await
                .map_err(|error| failed(&archive.source, &error))?;
            all.expired += report.expired;
            all.last_timestamp = all.last_timestamp.max(report.last_timestamp);
            all.files.extend(report.files);
        }
        Ok(all)
    }
}

/// The mode of the cluster. The archive of a node that never had a replica does not record it.
fn mode_of(archives: &[Archive]) -> Mode {
    let mut modes = archives.iter().map(|archive| archive.mode);
    modes
        .find(|&mode| mode == Mode::Standalone)
        .unwrap_or_default()
}

/// The seconds that all ranges are covered in, as a remedy.
fn covered(archives: &[Archive]) -> (Vec<TimeSpan>, String) {
    let surveys: Vec<&Inventory> = archives.iter().map(|archive| &archive.survey).collect();
    let covered = covered_by_all(&surveys, mode_of(archives));
    let text = words::covered(&covered);
    (covered, text)
}

fn not_covered(to: u64, archives: &[Archive]) -> Problem {
    let (covered, text) = covered(archives);
    let remedy = match covered.is_empty() {
        true => "omit --to to restore the latest state".to_owned(),
        false => format!(
            "set --to to a restorable time ({text}), or omit it to restore the latest state"
        ),
    };
    Problem::failed(
        format!(
            "cannot restore to {}: all archives end before that time",
            timestamp::show(to)
        ),
        remedy,
    )
}

fn missing(ranges: &str, to: Option<u64>, archives: &[Archive]) -> Problem {
    let moment = to.map_or("at the latest state".to_owned(), |to| {
        format!("at {}", timestamp::show(to))
    });
    let (covered, text) = covered(archives);
    let other = match covered.is_empty() {
        true => String::new(),
        false => format!(" set --to to a time that all ranges cover ({text}),"),
    };
    Problem::failed(
        format!(
            "none of the {} archives has complete data {moment} for {ranges}; nothing was restored",
            archives.len()
        ),
        format!(
            "add a --from for every node that was in the cluster at that time,{other} or use --partial to restore \
             the other ranges"
        ),
    )
}
