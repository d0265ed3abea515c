//! `trilith import`.

use super::args::ImportArgs;
use super::bring::Bringing;
use super::destination::Where;
use super::restore::Wanted;
use crate::block_on;
use crate::operate::{Problem, put_out};

/// Runs `trilith import` and prints the report.
///
/// # Errors
/// The source cannot be read, the target cannot be written, or some data was not loaded.
pub fn import(args: &ImportArgs) -> Result<(), Problem> {
    let bringing = Bringing {
        from: &args.source,
        wanted: Wanted {
            to: None,
            skip_unsupported: args.loading.skip_unsupported,
        },
        to: Where {
            into: args.into.clone(),
            address: args.address(),
            memory: args.loading.memory,
            mode: args.loading.mode,
        },
        carried: args.carried,
        may_flush: args.allow_flush,
        must_be_empty: false,
        in_json: args.loading.json,
    };
    put_out(block_on(bringing.run())?)
}
