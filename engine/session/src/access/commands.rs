//! Command permissions: rules such as `+@read -keys +config|get`, applied in order.

use bytes::Bytes;
use trilith_redis::command::table::{TABLE, find};
use trilith_redis::command::{CATEGORIES, SUBCOMMANDS, Spec};
use trilith_store::sorted::SortedSet;

use super::unimplemented;

/// Redis commands with their Trilith-specific equivalents. Rules written for Redis cannot name the equivalent, so denying
/// the Redis command denies both.
const EQUIVALENTS: [(&str, &str); 3] = [("set", "put"), ("del", "delete"), ("scan", "scanrange")];

/// A command name and a subcommand name, which may be empty.
type CommandName = (&'static str, &'static str);

/// The commands that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandPermissions {
    /// The rules that produced `allowed`, starting with `+@all` or `-@all`.
    rules: Vec<String>,
    allowed: SortedSet<CommandName>,
}

/// The error for an unknown command or category name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownName;

impl CommandPermissions {
    pub fn none() -> Self {
        Self {
            rules: vec!["-@all".to_owned()],
            allowed: SortedSet::new(),
        }
    }

    /// Allows every command, including those added in later versions.
    pub fn all() -> Self {
        Self {
            rules: vec!["+@all".to_owned()],
            allowed: expand_target("@all").unwrap_or_default(),
        }
    }

    /// Whether the only rule is `+@all`.
    pub fn allows_all(&self) -> bool {
        self.rules == ["+@all"]
    }

    /// Allows or denies `target`: a command, a subcommand such as `config|get`, or a category such as `@read`.
    pub fn apply_rule(&mut self, allow: bool, target: &str) -> Result<(), UnknownName> {
        let target = target.to_ascii_lowercase();
        if target == "@all" {
            *self = if allow { Self::all() } else { Self::none() };
            return Ok(());
        }
        let names = expand_target(&target)
            .or_else(|| unimplemented::contains(&target).then(SortedSet::new));
        let mut names = names.ok_or(UnknownName)?;
        if !allow {
            let equivalents = EQUIVALENTS.iter().filter(|(name, _)| *name == target);
            names.extend(equivalents.map(|(_, equivalent)| (*equivalent, "")));
        }
        if allow && self.allows_all() {
            return Ok(());
        }
        for name in names {
            if allow {
                self.allowed.insert(name);
            } else {
                self.allowed.remove(&name);
            }
        }
        // Drop earlier rules for this target and its subcommands, which are now superseded.
        let first = self.rules.remove(0);
        self.rules.retain(|rule| {
            let rule_target = &rule[1..];
            let is_subcommand = |rest: &str| rest.starts_with('|');
            rule_target != target && !rule_target.strip_prefix(&target).is_some_and(is_subcommand)
        });
        self.rules.insert(0, first);
        let sign = if allow { '+' } else { '-' };
        self.rules.push(format!("{sign}{target}"));
        Ok(())
    }

    /// Whether the command in `args` is allowed.
    pub fn allows(&self, spec: &'static Spec, args: &[Bytes]) -> bool {
        let matched = args.get(1).and_then(|arg| spec.subcommand(arg));
        let subcommand = matched.map_or("", |row| row.name);
        self.allowed.contains(&(spec.name, subcommand))
    }

    /// The rules as ACL LIST shows them.
    pub fn describe(&self) -> String {
        self.rules.join(" ")
    }
}

/// Expands a rule's target to the commands and subcommands that it covers.
fn expand_target(target: &str) -> Option<SortedSet<CommandName>> {
    let rows = || {
        SUBCOMMANDS
            .iter()
            .filter_map(|row| Some((row, find(row.parent.as_bytes())?)))
    };
    if let Some(category) = target.strip_prefix('@') {
        let is_all = category == "all";
        if !is_all && !CATEGORIES.contains(&category) {
            return None;
        }
        let commands = TABLE
            .iter()
            .filter(|spec| is_all || spec.is_in(category))
            .map(|spec| (spec.name, ""));
        let subcommands = rows()
            .filter(|(row, spec)| is_all || row.is_in(spec, category))
            .map(|(row, _)| (row.parent, row.name));
        return Some(commands.chain(subcommands).collect());
    }
    match target.split_once('|') {
        Some((parent, name)) => rows()
            .find(|(row, _)| (row.parent, row.name) == (parent, name))
            .map(|(row, _)| [(row.parent, row.name)].into()),
        None => {
            let spec = find(target.as_bytes())?;
            let subcommands = spec.subcommands().map(|row| (row.parent, row.name));
            Some(subcommands.chain([(spec.name, "")]).collect())
        }
    }
}
