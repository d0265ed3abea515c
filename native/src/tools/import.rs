//! `trilith import`.

use super::args::ImportArgs;
use super::load::destination::DestinationSpec;
use super::load::job::LoadJob;
use super::restore::LoadRequest;
use crate::block_on;
use crate::tools::error::CliError;
use crate::tools::output::print_line;

/// Runs `trilith import` and prints the report.
///
/// # Errors
/// The source cannot be read, the target cannot be written, or some data was not loaded.
pub fn import(args: &ImportArgs) -> Result<(), CliError> {
    let job = LoadJob {
        from: &args.source,
        request: LoadRequest {
            to: None,
            skip_unsupported: args.loading.skip_unsupported,
        },
        destination: DestinationSpec {
            into: args.into.clone(),
            address: args.address(),
            memory: args.loading.memory,
            mode: args.loading.mode,
        },
        metadata_args: args.carried,
        may_flush: args.allow_flush,
        must_be_empty: false,
        as_json: args.loading.json,
    };
    print_line(block_on(job.run())?)
}
