//! Loads one source into a data directory or a server. Shared by `restore` and `import`.

use std::path::Path;

use trilith_cluster::restore::Report;

use super::destination::{Destination, DestinationSpec, LibraryReport};
use super::metadata::read_metadata;
use super::source::{Source, load_error};
use super::{LoadRequest, files, report};
use crate::server::process::timestamp;
use crate::tools::args::MetadataArgs;
use crate::tools::client::libraries;
use crate::tools::data_dir::provenance::partial_restore_warning;
use crate::tools::error::CliError;

/// The source, destination and options of a restore or import.
pub struct LoadJob<'a> {
    /// The source path, as given on the command line.
    pub from: &'a Path,
    pub request: LoadRequest,
    pub destination: DestinationSpec,
    /// Whether to restore a backup's users and settings.
    pub metadata_args: MetadataArgs,
    /// Whether the source may flush the server's existing keys.
    pub may_flush: bool,
    /// Whether to fail if the server has any keys.
    pub must_be_empty: bool,
    pub as_json: bool,
}

impl LoadJob<'_> {
    /// Loads the source, and returns the report.
    ///
    /// # Errors
    /// The source cannot be read, the destination cannot be written, or some data was skipped.
    pub async fn run(&self) -> Result<String, CliError> {
        let source = match self.request.to {
            Some(_) => Source::find(self.from)?,
            None => Source::newest(self.from)?,
        };
        let metadata = match &source {
            Source::Backup(dir) => Some(read_metadata(dir, self.metadata_args)?),
            _ => None,
        };
        let mode = source.mode().await;
        let mut destination = self.destination.open(mode, self.may_flush).await?;
        if self.must_be_empty {
            destination.check_empty()?;
        }
        let was_empty = destination.is_empty();
        let mut loaded = files::load(self.from, &source, self.request, &mut destination).await;
        let mut installed = match &loaded {
            Ok(report) => {
                self.install_libraries(&source, report, &mut destination)
                    .await
            }
            Err(_) => LibraryReport::default(),
        };
        let mut messages = std::mem::take(&mut installed.messages);
        if loaded.is_ok()
            && let (Some(metadata), Destination::Directory { node, .. }) = (&metadata, &destination)
        {
            let applied = metadata.apply_to_node(node.node(), self.metadata_args);
            match applied.await {
                Ok(lines) => messages.extend(lines),
                Err(error) => loaded = Err(load_error(&source, &error)),
            }
        }
        let mode_message = destination.mode_message();
        let address = destination.address().map(ToOwned::to_owned);
        let (report, mut keys) = destination.finish(loaded).await?;
        if let (Some(metadata), Some(address)) = (&metadata, &address) {
            // Count only the loaded keys, not those that the server already had.
            keys = report.items().saturating_sub(report.expired);
            messages.extend(metadata.apply_to_cluster(address, was_empty, self.metadata_args));
        }
        let finish =
            |text| installed.finish_report(text, self.from.display(), &report, self.request);
        if self.as_json {
            let mut json = report::report_json(&source, mode, &report, keys);
            json["applied"] = serde_json::json!(messages);
            return finish(json.to_string());
        }
        let mut text = report::report_text(&source, &report, keys, &self.destination.describe());
        for line in messages.into_iter().chain(mode_message) {
            text.push_str(&line);
            text.push('\n');
        }
        let to = self.request.to.map(timestamp::format_time);
        let missing = match source {
            Source::Backup(_) => Default::default(),
            _ => report.missing_ranges(mode),
        };
        text.extend(partial_restore_warning(self.from, &missing, to.as_deref()));
        finish(text)
    }

    async fn install_libraries(
        &self,
        source: &Source,
        report: &Report,
        destination: &mut Destination,
    ) -> LibraryReport {
        // Only a node's archive records log positions.
        if matches!(source, Source::Backup(_)) || report.positions.is_none() {
            return destination.install_libraries(&report.libraries).await;
        }
        match libraries::to_restore(self.from, &report.libraries, self.request.to.is_none()) {
            Some(libraries) => destination.install_libraries(&libraries).await,
            None => LibraryReport {
                messages: vec![libraries::NOT_RECORDED.to_owned()],
                has_failures: false,
            },
        }
    }
}
