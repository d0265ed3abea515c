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
/// permissions or pauses. To Redis, the first argument of DEBUG is no subcommand.
pub(crate) fn subcommand_error(spec: &'static Spec, words: &[Bytes]) -> Option<Reply> {
    let has_subcommands = !SUBCOMMAND_ROWS[spec.index()].is_empty() && spec.name != "debug";
    (has_subcommands && words.len() > 1).then(|| subcommand(words).err())?
}

/// A command or a subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId(pub(crate) u16);

impl CommandId {
    /// Identifies the request `words`, whose command is `spec`.
    #[inline]
    pub fn new(spec: &'static Spec, words: &[Bytes]) -> Self {
        let index = spec.index();
        let subcommand = SUBCOMMAND_ROWS[index].clone().find(|&row| {
            let name = SUBCOMMANDS[row].name.as_bytes();
            (words.get(1)).is_some_and(|word| word.eq_ignore_ascii_case(name))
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

    /// `get`, or `config|get`.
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
