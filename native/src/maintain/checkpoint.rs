//! `trilith checkpoint`.

use std::path::PathBuf;

use super::{MEMORY_BYTES, check_directory};
use crate::archive::Reading;
use crate::block_on;
use crate::last_map;
use crate::operate::{Problem, put_out};

/// Copy a node's store to a new directory: by links, where it is on the same disk, so that it takes no time and no
/// room.
///
/// No node may run on the directory. Of a cluster that runs, `trilith backup` makes a copy.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckpointArgs {
    /// The node's directory.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,

    /// The directory to make: `trilith serve --data DIR` opens it.
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,
}

/// Does what the command line asks for, and prints what came of it.
///
/// # Errors
/// What was being done, to what, and what to do next.
pub fn checkpoint(args: &CheckpointArgs) -> Result<(), Problem> {
    let (from, to) = (args.data.display(), args.to.display());
    if args.to.exists() {
        return Err(Problem::failed(
            format!("{to} is there already."),
            "Name a directory that is not there yet; nothing was changed",
        ));
    }
    block_on(async {
        check_directory(&args.data)?;
        let reading = Reading::of(&args.data)?;
        let node = reading.open(MEMORY_BYTES).await?;
        let made = node.store().db().checkpoint(args.to.clone()).await;
        let closed = node.close().await;
        let fail = |error: trilith::Error| {
            Problem::failed(
                format!("{from} cannot be copied to {to}: {error}."),
                "Look at the room that is left, and at the permissions",
            )
        };
        made.map_err(fail)?;
        closed.map_err(fail)?;
        let copied = last_map::copy(&args.data, &args.to);
        copied.map_err(|error| {
            Problem::failed(
                format!("{to} does not say who the users are, as a file cannot be copied there: {error}."),
                "See that this user may write there, remove it, and try again",
            )
        })
    })?;
    put_out(format!("Copied {from} to {to}."))
}
