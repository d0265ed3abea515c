//! The commands on streams.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
];

/// In order of command and name.
#[rustfmt::skip]
pub(in crate::command) const SUBCOMMANDS: &[Subcommand] = &[
];
