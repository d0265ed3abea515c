//! Access categories: families of commands that a user may be granted or denied as a whole.

use super::subcommands::Subcommand;
use super::table::{Flag, Group, Spec};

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
    /// Whether it is in a category, given without the `@`.
    pub fn is_in(&self, category: &str) -> bool {
        let group = (!self.is_container()).then_some(self.group);
        is_in(group, self.flags, category)
    }

    /// The categories that it is in, without the `@`.
    pub fn categories(&self) -> Vec<&'static str> {
        let mut all = CATEGORIES.to_vec();
        all.retain(|category| self.is_in(category));
        all
    }

    /// Whether it exists only for its subcommands.
    pub fn is_container(&self) -> bool {
        self.flags.is_empty() && self.subcommands().next().is_some()
    }
}

impl Subcommand {
    /// Whether it is in a category, given without the `@`. `spec` is the command that it belongs to.
    pub fn is_in(&self, spec: &Spec, category: &str) -> bool {
        is_in(Some(spec.group), self.flags, category)
    }

    /// The categories that it is in, without the `@`.
    pub fn categories(&self, spec: &Spec) -> Vec<&'static str> {
        let mut all = CATEGORIES.to_vec();
        all.retain(|category| self.is_in(spec, category));
        all
    }
}

/// Whether a command with these flags is in a category: by them, or by its group.
fn is_in(group: Option<Group>, flags: &[Flag], category: &str) -> bool {
    let has = |flag| flags.contains(&flag);
    let is_of = |wanted| group == Some(wanted);
    match category {
        "keyspace" => (is_of(Group::Generic) && !has(Flag::InSortable)) || has(Flag::InKeyspace),
        "read" => has(Flag::ReadOnly) && !is_of(Group::Scripting),
        "write" => has(Flag::Write),
        "string" => is_of(Group::String),
        "bitmap" => is_of(Group::Bitmap),
        "hash" => is_of(Group::Hash),
        "list" => is_of(Group::List) || has(Flag::InSortable),
        "set" => is_of(Group::Set) || has(Flag::InSortable),
        "sortedset" => is_of(Group::SortedSet) || has(Flag::InSortable),
        "geo" => is_of(Group::Geo),
        "hyperloglog" => is_of(Group::HyperLogLog),
        "stream" => is_of(Group::Stream),
        "blocking" => has(Flag::Blocking),
        "pubsub" => has(Flag::Messages),
        "admin" => has(Flag::Admin) || has(Flag::InAdmin),
        "fast" => has(Flag::Fast),
        "slow" => !has(Flag::Fast),
        "dangerous" => has(Flag::Admin) || has(Flag::Dangerous),
        "connection" => is_of(Group::Connection) || has(Flag::InConnection),
        "transaction" => is_of(Group::Transactions),
        "scripting" => is_of(Group::Scripting),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::subcommands::SUBCOMMANDS;
    use super::super::table::find;
    use super::*;

    fn row(of: &str, name: &str) -> (&'static Subcommand, &'static Spec) {
        let row = SUBCOMMANDS
            .iter()
            .find(|row| (row.of, row.name) == (of, name));
        (row.unwrap(), find(of.as_bytes()).unwrap())
    }

    #[test]
    fn subcommands_have_categories_of_their_own() {
        let (kill, client) = row("client", "kill");
        assert_eq!(
            kill.categories(client),
            ["admin", "slow", "dangerous", "connection"]
        );
        let (id, client) = row("client", "id");
        assert_eq!(id.categories(client), ["slow", "connection"]);
        assert_eq!(client.categories(), ["slow"]);
    }

    #[test]
    fn a_command_with_subcommands_that_works_without_them_has_its_own_too() {
        let command = find(b"command").unwrap();
        assert_eq!(command.categories(), ["slow", "connection"]);
    }
}
