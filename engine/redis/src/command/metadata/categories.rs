//! ACL categories: groups of commands that can be granted or denied to a user as a whole.

use super::subcommands::Subcommand;
use crate::command::table::{Flag, Group, Spec};

/// All categories, in Redis's order.
pub const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

impl Spec {
    /// Whether the command is in `category`, which is given without the `@`.
    pub fn is_in(&self, category: &str) -> bool {
        let group = (!self.is_container()).then_some(self.group);
        is_in(group, self.flags, category)
    }

    /// Returns the command's ACL categories, without the `@`.
    pub fn categories(&self) -> Vec<&'static str> {
        let mut categories = CATEGORIES.to_vec();
        categories.retain(|category| self.is_in(category));
        categories
    }

    /// Whether the command is only a container for subcommands.
    pub fn is_container(&self) -> bool {
        self.flags.is_empty() && self.subcommands().next().is_some()
    }
}

impl Subcommand {
    /// Whether the subcommand is in `category`, which is given without the `@`. `spec` is its parent command.
    pub fn is_in(&self, spec: &Spec, category: &str) -> bool {
        is_in(Some(spec.group), self.flags, category)
    }

    /// Returns the subcommand's ACL categories, without the `@`.
    pub fn categories(&self, spec: &Spec) -> Vec<&'static str> {
        let mut categories = CATEGORIES.to_vec();
        categories.retain(|category| self.is_in(spec, category));
        categories
    }
}

/// Whether a command's group or flags put it in `category`.
fn is_in(group: Option<Group>, flags: &[Flag], category: &str) -> bool {
    let has = |flag| flags.contains(&flag);
    let in_group = |wanted| group == Some(wanted);
    match category {
        "keyspace" => (in_group(Group::Generic) && !has(Flag::InSortable)) || has(Flag::InKeyspace),
        "read" => has(Flag::ReadOnly) && !in_group(Group::Scripting),
        "write" => has(Flag::Write),
        "string" => in_group(Group::String),
        "bitmap" => in_group(Group::Bitmap),
        "hash" => in_group(Group::Hash),
        "list" => in_group(Group::List) || has(Flag::InSortable),
        "set" => in_group(Group::Set) || has(Flag::InSortable),
        "sortedset" => in_group(Group::SortedSet) || has(Flag::InSortable),
        "geo" => in_group(Group::Geo),
        "hyperloglog" => in_group(Group::HyperLogLog),
        "stream" => in_group(Group::Stream),
        "blocking" => has(Flag::Blocking),
        "pubsub" => has(Flag::PubSub),
        "admin" => has(Flag::Admin) || has(Flag::InAdmin),
        "fast" => has(Flag::Fast),
        "slow" => !has(Flag::Fast),
        "dangerous" => has(Flag::Admin) || has(Flag::Dangerous),
        "connection" => in_group(Group::Connection) || has(Flag::InConnection),
        "transaction" => in_group(Group::Transactions),
        "scripting" => in_group(Group::Scripting),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::table::find;

    fn find_subcommand(parent: &str, name: &str) -> (&'static Subcommand, &'static Spec) {
        let spec = find(parent.as_bytes()).unwrap();
        (spec.subcommand(name.as_bytes()).unwrap(), spec)
    }

    #[test]
    fn subcommands_have_categories_of_their_own() {
        let (kill, client) = find_subcommand("client", "kill");
        let expected = ["admin", "slow", "dangerous", "connection"];
        assert_eq!(kill.categories(client), expected);
        let (id, client) = find_subcommand("client", "id");
        assert_eq!(id.categories(client), ["slow", "connection"]);
        assert_eq!(client.categories(), ["slow"]);
    }

    #[test]
    fn a_command_with_optional_subcommands_has_its_own_categories() {
        let command = find(b"command").unwrap();
        assert_eq!(command.categories(), ["slow", "connection"]);
    }
}
