//! Renders the command table as replies to COMMAND, and as docs/reference/commands.md.

mod key_specs;

use bytes::Bytes;

use super::key_positions::NO_KEY;
use super::routing::tips;
use super::usage::arguments;
use crate::command::parse::args::is_keyword;
use crate::command::table::{self, Flag, Group, KeyPositions, MovableKeys, Spec, TABLE};
use crate::command::{
    CATEGORIES, KeyAccess, Reply, Subcommand, explained_command_index, pattern, subcommand,
};

/// A command, or one of its subcommands.
#[derive(Clone, Copy)]
struct Row(&'static Spec, Option<&'static Subcommand>);

/// Returns the reply to COMMAND or one of its subcommands. `args` includes the command name.
pub fn command_reply(args: &[Bytes]) -> Reply {
    if args.len() < 2 {
        return Reply::Array(TABLE.iter().map(info).collect());
    }
    let row = match subcommand(args) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    let rest = &args[2..];
    let rows = rest.iter().map(|name| Row::find(name));
    match row.name {
        "count" => count(TABLE.len()),
        "info" if rest.is_empty() => Reply::Array(TABLE.iter().map(info).collect()),
        "info" => {
            let infos = rows.map(|row| row.map_or(Reply::NullArray, Row::info));
            Reply::Array(infos.collect())
        }
        "docs" if rest.is_empty() => Reply::Map(TABLE.iter().map(docs).collect()),
        "docs" => Reply::Map(rows.flatten().map(Row::docs).collect()),
        "list" => list(rest),
        "getkeys" => get_keys(rest, |key, _| key),
        "getkeysandflags" => get_keys(rest, |key, access| {
            Reply::Array(vec![key, set_reply(access.flags.iter().copied())])
        }),
        "help" => row.help(),
        _ => Reply::SYNTAX,
    }
}

/// COMMAND LIST: the names of all commands, or of those that match a filter.
fn list(filter: &[Bytes]) -> Reply {
    let rows = TABLE.iter().flat_map(Row::with_subcommands);
    let mut rows: Vec<Row> = rows.collect();
    match filter {
        [] => {}
        [keyword, ..] if !is_keyword(keyword, "filterby") => return Reply::SYNTAX,
        [_, kind, category] if is_keyword(kind, "aclcat") => {
            let category = String::from_utf8_lossy(category).to_ascii_lowercase();
            rows.retain(|row| row.is_in(&category));
        }
        [_, kind, glob] if is_keyword(kind, "pattern") => {
            rows.retain(|row| pattern::matches(glob, row.name().as_bytes()));
        }
        // There are no modules.
        [_, kind, _] if is_keyword(kind, "module") => rows.clear(),
        _ => return Reply::SYNTAX,
    }
    Reply::Array(rows.iter().map(|row| Reply::text(row.name())).collect())
}

fn get_keys(args: &[Bytes], format_key: impl Fn(Reply, &KeyAccess) -> Reply) -> Reply {
    const NO_KEYS: Reply = Reply::error("ERR The command has no key arguments");
    let Some(spec) = table::find(&args[0]) else {
        return Reply::error("ERR Invalid command specified");
    };
    if spec.keys == NO_KEY
        && spec.movable.is_none()
        && !spec.is_container()
        && explained_command_index(args).is_none()
    {
        return NO_KEYS;
    }
    if !spec.accepts(args.len()) {
        return Reply::error("ERR Invalid number of arguments specified for command");
    }
    // For EXPLAIN, return the keys of the nested command.
    if let Some(inner) = explained_command_index(args).map(|at| &args[at..])
        && let Some(spec) = inner.first().and_then(|name| table::find(name))
        && spec.accepts(inner.len())
    {
        return get_keys(inner, format_key);
    }
    if spec.is_container() && subcommand(args).is_err() {
        return Reply::error("ERR Invalid command specified");
    }
    let needs_movable = matches!(
        spec.movable,
        Some(MovableKeys::Counted(_) | MovableKeys::CountedPairs(_) | MovableKeys::Streams(_))
    );
    if needs_movable && spec.movable_keys(&args[1..]).next().is_none() {
        return match spec.has_flag(Flag::NoMandatoryKeys) {
            true => Reply::Array(Vec::new()),
            false => Reply::error("ERR Invalid arguments specified for command"),
        };
    }
    let positions = spec.key_positions(args);
    let keys: Vec<Reply> = positions
        .map(|at| format_key(Reply::Bulk(args[at].clone()), spec.key_access(args, at)))
        .collect();
    if keys.is_empty() {
        return NO_KEYS;
    }
    Reply::Array(keys)
}

fn count(number: usize) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn set_reply(names: impl IntoIterator<Item = &'static str>) -> Reply {
    let names = names.into_iter().map(|name| Reply::Simple(name.into()));
    Reply::Set(names.collect())
}

fn map<const N: usize>(pairs: [(&'static str, Reply); N]) -> Reply {
    let pairs = pairs.map(|(name, value)| (Reply::fixed(name), value));
    Reply::Map(pairs.into())
}

fn info(spec: &'static Spec) -> Reply {
    Row(spec, None).info()
}

impl Row {
    /// Looks up a row by case-insensitive name, such as `config` or `config|get`.
    fn find(name: &[u8]) -> Option<Self> {
        let mut parts = name.splitn(2, |&byte| byte == b'|');
        let spec = table::find(parts.next()?)?;
        let Some(name) = parts.next() else {
            return Some(Self(spec, None));
        };
        Some(Self(spec, Some(spec.subcommand(name)?)))
    }

    fn with_subcommands(spec: &'static Spec) -> impl Iterator<Item = Self> {
        let subcommands = spec.subcommands().map(move |row| Self(spec, Some(row)));
        std::iter::once(Self(spec, None)).chain(subcommands)
    }

    fn name(self) -> String {
        let Self(spec, subcommand) = self;
        subcommand.map_or_else(|| spec.name.to_owned(), Subcommand::full_name)
    }

    fn is_in(self, category: &str) -> bool {
        let Self(spec, subcommand) = self;
        subcommand.map_or_else(|| spec.is_in(category), |row| row.is_in(spec, category))
    }

    fn docs(self) -> (Reply, Reply) {
        let Self(spec, subcommand) = self;
        subcommand.map_or_else(|| docs(spec), |row| subcommand_docs(spec, row))
    }

    /// Returns the positions of the row's key arguments.
    fn keys(self) -> KeyPositions {
        let Self(spec, subcommand) = self;
        let has_keys = match subcommand {
            // A subcommand has keys only if its arity reaches the first key position.
            Some(row) => row.arity.unsigned_abs() as usize > spec.keys.first,
            None => !spec.is_container(),
        };
        if has_keys { spec.keys } else { NO_KEY }
    }

    fn info(self) -> Reply {
        let Self(spec, subcommand) = self;
        let (arity, flags, subcommands) = match subcommand {
            Some(row) => (row.arity, row.flags, Vec::new()),
            None => {
                let rows = spec.subcommands().map(|row| Self(spec, Some(row)).info());
                (spec.arity, spec.flags, rows.collect())
            }
        };
        let categories = CATEGORIES.into_iter().filter(|name| self.is_in(name));
        let categories = categories.map(|name| Reply::Simple(format!("@{name}").into()));
        let flags = flags.iter().filter_map(|flag| flag.name());
        let name = self.name();
        let keys = self.keys();
        let tips = subcommand.map_or(spec.tips, |_| tips(&name));
        let tips = tips.iter().map(|tip| Reply::fixed(tip));
        let accesses = spec.key_accesses_of(subcommand);
        Reply::Array(vec![
            Reply::text(name),
            Reply::Int(arity.into()),
            set_reply(flags.chain(spec.movable.map(|_| "movablekeys"))),
            count(keys.first),
            Reply::Int(keys.last as i64),
            count(keys.step),
            Reply::Set(categories.collect()),
            Reply::Set(tips.collect()),
            Reply::Set(key_specs::all(keys, spec.movable, accesses)),
            Reply::Array(subcommands),
        ])
    }
}

fn docs(spec: &Spec) -> (Reply, Reply) {
    let subcommands = spec.subcommands().map(|row| subcommand_docs(spec, row));
    let subcommands: Vec<_> = subcommands.collect();
    let extra_field = if subcommands.is_empty() {
        ("arguments", Reply::Array(arguments(spec.arguments)))
    } else {
        ("subcommands", Reply::Map(subcommands))
    };
    let docs = docs_map(spec, spec.summary, extra_field);
    (Reply::fixed(spec.name), docs)
}

fn subcommand_docs(spec: &Spec, row: &Subcommand) -> (Reply, Reply) {
    let extra_field = ("arguments", Reply::Array(arguments(row.arguments)));
    let docs = docs_map(spec, row.summary, extra_field);
    (Reply::text(row.full_name()), docs)
}

fn docs_map(spec: &Spec, summary: &'static str, extra_field: (&'static str, Reply)) -> Reply {
    map([
        ("summary", Reply::fixed(summary)),
        ("since", Reply::fixed(spec.since)),
        ("group", Reply::fixed(spec.group.name())),
        ("complexity", Reply::fixed(spec.complexity)),
        extra_field,
    ])
}

/// Generates docs/reference/commands.md.
pub fn markdown() -> String {
    let mut page = String::from(
        "# Commands\n\n\
         <!-- Generated from engine/redis/src/command/table/ and subcommands.rs. Do not edit. -->\n\n\
         Every command that the server supports, by group. Replies and error messages match Redis 8.4, except as \
         noted here and in [Compatibility](../compatibility.md). *Since* is the Redis version that introduced \
         the command; a version below 1.0 marks a command that Redis lacks. `COMMAND DOCS` returns the same \
         descriptions.\n\n",
    );
    let links = Group::ALL.map(|group| {
        let anchor = title(group).to_ascii_lowercase().replace(' ', "-");
        format!("[{}](#{})", title(group), anchor.replace('/', ""))
    });
    page += &format!("{}\n", links.join(" ·\n"));
    for group in Group::ALL {
        page += &format!("\n## {}\n", title(group));
        for spec in TABLE.iter().filter(|spec| spec.group == group) {
            page += &entry(spec);
        }
    }
    page
}

/// Returns a group's heading. Its anchor must not collide with an earlier command's, and www/build/commands.ts uses some
/// headings.
fn title(group: Group) -> &'static str {
    match group {
        Group::String => "Strings",
        Group::Bitmap => "Bitmaps",
        Group::Hash => "Hashes",
        Group::List => "Lists",
        Group::Set => "Sets",
        Group::SortedSet => "Sorted sets",
        Group::Geo => "Geospatial",
        Group::HyperLogLog => "HyperLogLog",
        Group::Stream => "Streams",
        Group::Generic => "Keys and expiry",
        Group::Transactions => "Transactions",
        Group::Scripting => "Scripting",
        Group::Connection => "Connection",
        Group::PubSub => "Pub/Sub",
        Group::Server => "Server",
        Group::Cluster => "Cluster",
    }
}

fn entry(spec: &Spec) -> String {
    let name = spec.name.to_ascii_uppercase();
    let usage = format!("{name} {}", spec.arguments);
    let mut notes = vec![
        format!("Complexity: {}.", spec.complexity),
        format!("Since {}.", spec.since),
    ];
    let categories = spec.categories();
    let categories: Vec<_> = categories.iter().map(|name| format!("`@{name}`")).collect();
    notes.push(format!("ACL categories: {}.", categories.join(" ")));
    let subcommands: String = spec
        .subcommands()
        .map(|row| format!("- `{}`: {}\n", row.usage(), row.summary))
        .collect();
    let gap = if subcommands.is_empty() { "" } else { "\n" };
    format!(
        "\n### {name}\n\n```\n{}\n```\n\n{}\n{gap}{subcommands}\n{}\n",
        usage.trim_end(),
        spec.summary,
        notes.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::{format_reply, split_args};

    #[cfg(not(target_family = "wasm"))] // WebAssembly has no file system.
    #[test]
    fn the_command_reference_is_up_to_date() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/commands.md"
        );
        if std::env::var_os("TRILITH_WRITE_DOCS").is_some() {
            std::fs::write(path, markdown()).unwrap();
        }
        let page = std::fs::read_to_string(path).unwrap_or_default();
        assert!(
            page.replace("\r\n", "\n") == markdown(),
            "docs/reference/commands.md differs from the table: run the tests once with TRILITH_WRITE_DOCS=1"
        );
    }

    fn run(line: &str) -> Reply {
        command_reply(&split_args(line))
    }

    fn items(reply: Reply) -> Vec<Reply> {
        let Reply::Array(items) = reply else {
            panic!("not an array: {reply:?}");
        };
        items
    }

    #[test]
    fn command_info_has_the_layout_that_clients_expect() {
        let rows = items(run("COMMAND INFO GET nope"));
        let get = items(rows[0].clone());
        assert_eq!(get.len(), 10);
        assert_eq!(get[..2], [Reply::fixed("get"), Reply::Int(2)]);
        assert_eq!(get[3..6], [Reply::Int(1), Reply::Int(1), Reply::Int(1)]);
        assert_eq!(rows[1], Reply::NullArray);
        let all = items(run("COMMAND"));
        assert_eq!(run("COMMAND COUNT"), Reply::Int(all.len() as i64));
    }

    /// Returns the key specifications of the command `name` as text.
    fn specifications(name: &str) -> String {
        let row = items(run(&format!("COMMAND INFO {name}"))).remove(0);
        format_reply(&items(row)[8])
    }

    #[test]
    fn key_specifications_give_the_key_positions() {
        let spec = |flags: &str, first, last, step| {
            format!(
                "{{$flags=[{flags}] $begin_search={{$type=$index $spec={{$index=:{first}}}}} $find_keys={{$type=$range $spec={{$lastkey=:{last} $keystep=:{step} $limit=:0}}}}}}"
            )
        };
        let bitop = [spec("+OW +update", 2, 0, 1), spec("+RO +access", 3, -1, 1)];
        for (name, expected) in [
            ("mset", spec("+OW +update", 1, -1, 2)),
            ("get", spec("+RO +access", 1, 0, 1)),
            ("bitop", bitop.join(" ")),
            ("object|freq", spec("+RO", 2, 0, 1)),
            ("object|help", String::new()),
            ("ping", String::new()),
        ] {
            assert_eq!(specifications(name), format!("[{expected}]"), "{name}");
        }
    }

    #[test]
    fn names_are_listed_by_pattern_and_category() {
        let list = |filter| format_reply(&run(&format!("COMMAND LIST FILTERBY {filter}")));
        assert_eq!(list("PATTERN getr*"), "[$getrange]");
        let transaction = "[$discard $exec $multi $unwatch $watch]";
        assert_eq!(list("ACLCAT transaction"), transaction);
        assert_eq!(list("MODULE any"), "[]");
        assert_eq!(run("COMMAND LIST FILTERBY"), Reply::SYNTAX);
    }

    #[test]
    fn subcommands_are_listed_with_their_parent() {
        let text = format!("{:?}", items(run("COMMAND INFO cluster")));
        assert!(text.contains("cluster|slots"), "{text}");
        assert!(format!("{:?}", run("COMMAND DOCS ring")).contains("ring|drain"));
    }

    #[test]
    fn command_getkeys_finds_the_keys() {
        for (line, keys) in [
            ("MSET a 1 b 2", &["a", "b"][..]),
            ("EXPLAIN GET k", &["k"]),
            ("EXPLAIN FIELDS GET k", &["k"]),
            ("WATCH a", &["a"]),
            ("MEMORY USAGE k", &["k"]),
        ] {
            let keys = Reply::Array(keys.iter().copied().map(Reply::fixed).collect());
            assert_eq!(run(&format!("COMMAND GETKEYS {line}")), keys, "{line}");
        }
        assert_eq!(
            format_reply(&run("COMMAND GETKEYSANDFLAGS COPY a b")),
            "[[$a [+RO +access]] [$b [+OW +update]]]"
        );
        assert_eq!(
            run("COMMAND GETKEYS PING a"),
            Reply::error("ERR The command has no key arguments")
        );
        assert_eq!(
            run("COMMAND GETKEYS NOPE a"),
            Reply::error("ERR Invalid command specified")
        );
    }

    #[test]
    fn the_error_names_an_unknown_subcommand() {
        assert_eq!(
            run("COMMAND FOO"),
            Reply::error("ERR unknown subcommand 'FOO'. Try COMMAND HELP.")
        );
    }
}
