//! Permission checks, which run before anything is appended to the log.

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Spec, explained_command_index};

use super::selector::{KeyAccess, Selector};
use super::user::User;

/// The permission that a user lacks for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DenialReason {
    /// The command itself is not allowed.
    Command,
    /// The key at this argument index is not allowed.
    Key(usize),
    /// The channel at this argument index is not allowed.
    Channel(usize),
    /// This SORT option builds keys from a pattern, and so requires read access to all keys.
    Pattern(&'static str),
}

impl User {
    /// Checks that one of the user's selectors allows the command.
    ///
    /// # Errors
    /// The missing permission.
    pub fn check(&self, spec: &'static Spec, args: &[Bytes]) -> Result<(), DenialReason> {
        let mut most_specific = DenialReason::Command;
        for selector in &self.selectors {
            match selector.check(spec, args) {
                Ok(()) => return Ok(()),
                Err(reason) => most_specific = most_specific.max(reason),
            }
        }
        Err(most_specific)
    }

    /// Whether the user may subscribe to a channel or a channel pattern.
    pub fn may_subscribe(&self, name: &[u8], is_pattern: bool) -> bool {
        let mut selectors = self.selectors.iter();
        selectors.any(|selector| selector.allows_channel(name, is_pattern))
    }
}

impl Selector {
    fn check(&self, spec: &'static Spec, args: &[Bytes]) -> Result<(), DenialReason> {
        if !self.commands.allows(spec, args) {
            return Err(DenialReason::Command);
        }
        if let Some((inner, at)) = inner_command(args) {
            let result = self.check(inner, &args[at..]);
            return result.map_err(|reason| reason.offset_by(at));
        }
        for (position, required) in key_accesses(spec, args) {
            if !self.allows_key(&args[position], required) {
                return Err(DenialReason::Key(position));
            }
        }
        if let Some(option) = spec.pattern_option(&args[1..])
            && !self.reads_all_keys()
        {
            return Err(DenialReason::Pattern(option));
        }
        let (channels, is_pattern) = match spec.name {
            "subscribe" | "ssubscribe" => (1..args.len(), false),
            "psubscribe" => (1..args.len(), true),
            "publish" | "spublish" => (1..args.len().min(2), false),
            _ => (0..0, false),
        };
        for position in channels {
            if !self.allows_channel(&args[position], is_pattern) {
                return Err(DenialReason::Channel(position));
            }
        }
        Ok(())
    }
}

impl DenialReason {
    /// Adds `offset` to the argument index.
    fn offset_by(self, offset: usize) -> Self {
        match self {
            Self::Command | Self::Pattern(_) => self,
            Self::Key(position) => Self::Key(position + offset),
            Self::Channel(position) => Self::Channel(position + offset),
        }
    }
}

/// Returns the command that EXPLAIN wraps, and the argument index at which it starts.
fn inner_command(args: &[Bytes]) -> Option<(&'static Spec, usize)> {
    let at = explained_command_index(args)?;
    let inner = find(args.get(at)?).filter(|inner| inner.accepts(args.len() - at))?;
    Some((inner, at))
}

/// Returns the argument index of each key, and the access that the command needs to it.
fn key_accesses(spec: &Spec, args: &[Bytes]) -> Vec<(usize, KeyAccess)> {
    let access = |position| {
        let usage = spec.key_access(args, position);
        let (reads, writes) = (usage.reads, usage.writes);
        (position, KeyAccess { reads, writes })
    };
    spec.key_positions(args).map(access).collect()
}
