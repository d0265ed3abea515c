//! The commands that a user may run: rules such as `+@read -keys +config|get`, one after the other.

use bytes::Bytes;
use trilith_redis::command::table::{TABLE, find};
use trilith_redis::command::{CATEGORIES, SUBCOMMANDS, Spec};
use trilith_store::sorted::SortedSet;

use super::unimplemented;

/// Redis's commands, each with a command of Trilith's own that does the same. Rules written for Redis cannot know the
/// second, so denying the first denies both.
const EQUIVALENTS: [(&str, &str); 3] = [("set", "put"), ("del", "delete"), ("scan", "scanrange")];

/// A command, and a subcommand or nothing.
type Name = (&'static str, &'static str);

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commands {
    /// The rules that made it so, the first of which is `+@all` or `-@all`.
    rules: Vec<String>,
    /// What may be run.
    allowed: SortedSet<Name>,
}

/// No command or category has this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unknown;

impl Commands {
    /// No command at all.
    pub fn none() -> Self {
        Self {
            rules: vec!["-@all".to_owned()],
            allowed: SortedSet::new(),
        }
    }

    /// Every command, those of later versions too.
    pub fn all() -> Self {
        Self {
            rules: vec!["+@all".to_owned()],
            allowed: named("@all").unwrap_or_default(),
        }
    }

    /// Whether nothing was taken away from all commands.
    pub fn are_all(&self) -> bool {
        self.rules == ["+@all"]
    }

    /// Adds or takes away what `target` names: a command, a subcommand as `config|get`, or a category as `@read`.
    pub fn change(&mut self, allow: bool, target: &str) -> Result<(), Unknown> {
        let target = target.to_ascii_lowercase();
        if target == "@all" {
            *self = if allow { Self::all() } else { Self::none() };
            return Ok(());
        }
        let names =
            named(&target).or_else(|| unimplemented::contains(&target).then(SortedSet::new));
        let mut names = names.ok_or(Unknown)?;
        if !allow {
            let equivalents = EQUIVALENTS.iter().filter(|(name, _)| *name == target);
            names.extend(equivalents.map(|(_, own)| (*own, "")));
        }
        if allow && self.are_all() {
            return Ok(());
        }
        for name in names {
            if allow {
                self.allowed.insert(name);
            } else {
                self.allowed.remove(&name);
            }
        }
        // What was said of the same before has no effect any more.
        let first = self.rules.remove(0);
        self.rules.retain(|rule| {
            let before = &rule[1..];
            let is_of = |rest: &str| rest.starts_with('|');
            before != target && !before.strip_prefix(&target).is_some_and(is_of)
        });
        self.rules.insert(0, first);
        let sign = if allow { '+' } else { '-' };
        self.rules.push(format!("{sign}{target}"));
        Ok(())
    }

    /// Whether a command may be run, of which `words` are the words.
    pub fn allow(&self, spec: &'static Spec, words: &[Bytes]) -> bool {
        let named = words.get(1).and_then(|word| {
            let mut rows = spec.subcommands();
            rows.find(|row| word.eq_ignore_ascii_case(row.name.as_bytes()))
        });
        let subcommand = named.map_or("", |row| row.name);
        self.allowed.contains(&(spec.name, subcommand))
    }

    /// The rules as ACL LIST shows them.
    pub fn describe(&self) -> String {
        self.rules.join(" ")
    }
}

/// What a name in a rule stands for.
fn named(target: &str) -> Option<SortedSet<Name>> {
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
        Some((of, name)) => rows()
            .find(|(row, _)| (row.parent, row.name) == (of, name))
            .map(|(row, _)| [(row.parent, row.name)].into()),
        None => {
            let spec = find(target.as_bytes())?;
            let subcommands = spec.subcommands().map(|row| (row.parent, row.name));
            Some(subcommands.chain([(spec.name, "")]).collect())
        }
    }
}
