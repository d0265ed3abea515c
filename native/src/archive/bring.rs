//! One source, on its way into a directory or a server: what `restore` and `import` have in common.

use std::path::Path;

use trilith::restore::Report;

use super::args::CarriedArgs;
use super::destination::{Destination, Installed, Where};
use super::restore::{Wanted, load};
use super::source::Source;
use super::{backup, libraries, part, show};
use crate::operate::{Problem, put_out};
use crate::timestamp;

/// What is brought, and how.
pub struct Bringing<'a> {
    /// As it was named.
    pub from: &'a Path,
    /// What of it.
    pub wanted: Wanted,
    /// Where it goes.
    pub to: Where,
    /// What a backup has besides keys.
    pub carried: CarriedArgs,
    /// Whether a server's keys may be removed.
    pub may_flush: bool,
    /// A server must hold nothing.
    pub must_be_empty: bool,
    /// For programs.
    pub in_json: bool,
}

impl Bringing<'_> {
    /// Does it; what came of it.
    ///
    /// # Errors
    /// What was being done, to what, and what to do next.
    pub async fn run(&self) -> Result<String, Problem> {
        let source = match self.wanted.to {
            Some(_) => Source::find(self.from)?,
            None => Source::newest(self.from)?,
        };
        let carried = match &source {
            Source::Backup(folder) => Some(backup::carried(folder, self.carried)?),
            _ => None,
        };
        let mode = source.mode().await;
        let mut destination = self.to.open(mode, self.may_flush).await?;
        if self.must_be_empty {
            destination.check_empty()?;
        }
        let is_new = destination.is_empty();
        let loaded = load(self.from, &source, self.wanted, &mut destination).await;
        let mut installed = match &loaded {
            Ok(report) => self.install(&source, report, &mut destination).await,
            Err(_) => Installed::default(),
        };
        let mut said = std::mem::take(&mut installed.remarks);
        let loaded = match (loaded, &carried, &destination) {
            (Ok(report), Some(carried), Destination::Directory { node, .. }) => {
                let settled = carried.apply_to_node(node.node(), self.carried).await;
                settled
                    .map(|done| {
                        said.extend(done);
                        report
                    })
                    .map_err(|error| super::restore::failed(&source, &error))
            }
            (loaded, ..) => loaded,
        };
        let remark_on_mode = destination.remark_on_mode();
        let address = destination.address().map(ToOwned::to_owned);
        let (report, mut keys) = destination.end(loaded).await?;
        if let (Some(carried), Some(address)) = (&carried, &address) {
            // What was there before does not count.
            keys = report.items().saturating_sub(report.expired);
            said.extend(carried.apply_to_cluster(address, is_new, self.carried));
        }
        if self.in_json {
            let mut json = show::report_json(&source, mode, &report, keys);
            json["applied"] = serde_json::json!(said);
            return self.conclude(json.to_string(), report.lost, &installed);
        }
        let mut text = show::report(&source, &report, keys, &self.to.name());
        for line in said.into_iter().chain(remark_on_mode) {
            text.push_str(&line);
            text.push('\n');
        }
        let moment = self.wanted.to.map(timestamp::show);
        let missing = match source {
            Source::Backup(_) => Default::default(),
            _ => report.missing_ranges(mode),
        };
        text.extend(part::warning(self.from, &missing, moment.as_deref()));
        self.conclude(text, report.lost, &installed)
    }

    /// Returns the report, or prints it and fails if data or libraries were left out without `--skip-unsupported`.
    fn conclude(
        &self,
        report: String,
        lost: u64,
        installed: &Installed,
    ) -> Result<String, Problem> {
        if lost == 0 || self.wanted.skip_unsupported {
            return installed.conclude(report, self.wanted.skip_unsupported);
        }
        put_out(report)?;
        Err(Problem::incomplete(
            format!(
                "{} was loaded, but some data was skipped",
                self.from.display()
            ),
            "see what the report lists as skipped, and accept its loss with --skip-unsupported",
        ))
    }

    /// Installs the source's libraries of functions.
    async fn install(
        &self,
        source: &Source,
        report: &Report,
        destination: &mut Destination,
    ) -> Installed {
        // Only the files of a node have positions.
        if matches!(source, Source::Backup(_)) || report.positions.is_none() {
            return destination.install(&report.libraries).await;
        }
        match libraries::to_restore(self.from, &report.libraries, self.wanted.to.is_none()) {
            Some(libraries) => destination.install(&libraries).await,
            None => Installed {
                remarks: vec![libraries::NOT_RECORDED.to_owned()],
                has_refusals: false,
            },
        }
    }
}
