//! Compact identifiers of commands and subcommands.

use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use trilith_redis::command::table::{TABLE, find};
use trilith_redis::command::{Reply, SUBCOMMANDS, Spec, subcommand};

/// For each command, its rows in [`SUBCOMMANDS`], which are adjacent.
static SUBCOMMAND_ROWS: LazyLock<Box<[Range<usize>]>> = LazyLock::new(|| {
    let rows = |spec: &Spec| {
        let first = SUBCOMMANDS.iter().position(|row| row.parent == spec.name);
        first.map_or(0..0, |first| first..first + spec.subcommands().count())
    };
    TABLE.iter().map(rows).collect()
});

/// The error for an unknown subcommand, or one with the wrong number of arguments. Redis reports these before it checks
/// permissions or pauses, and does not treat DEBUG's first argument as a subcommand.
pub(crate) fn subcommand_error(spec: &'static Spec, args: &[Bytes]) -> Option<Reply> {
    let has_subcommands = !SUBCOMMAND_ROWS[spec.index()].is_empty() && spec.name != "debug";
    (has_subcommands && args.len() > 1).then(|| subcommand(args).err())?
}

/// The compact identifier of a command or subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId(pub(crate) u16);

impl CommandId {
    /// Identifies the request in `args`, whose command is `spec`.
    #[inline]
    pub fn new(spec: &'static Spec, args: &[Bytes]) -> Self {
        let index = spec.index();
        let subcommand = SUBCOMMAND_ROWS[index].clone().find(|&row| {
            let name = SUBCOMMANDS[row].name.as_bytes();
            (args.get(1)).is_some_and(|arg| arg.eq_ignore_ascii_case(name))
        });
        Self(subcommand.map_or(index, |row| TABLE.len() + row) as u16)
    }

    /// All identifiers, in the order of their indexes.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..(TABLE.len() + SUBCOMMANDS.len()) as u16).map(Self)
    }

    /// A dense index: commands first, then subcommands.
    #[inline]
    pub fn index(self) -> usize {
        self.0.into()
    }

    /// The full name, such as `get` or `config|get`.
    pub fn name(self) -> String {
        match TABLE.get(self.index()) {
            Some(spec) => spec.name.to_owned(),
            None => SUBCOMMANDS[self.index() - TABLE.len()].full_name(),
        }
    }

    /// The command, or the parent of the subcommand.
    pub(crate) fn spec(self) -> Option<&'static Spec> {
        let parent = || find(SUBCOMMANDS[self.index() - TABLE.len()].parent.as_bytes());
        TABLE.get(self.index()).or_else(parent)
    }
}
