//! The arrows between the engine's modules run one way: which may use which.

use crate::source::SourceFile;

use super::paths::Crate;
use super::{Breach, hold, made_up};

/// What every module may use: the words of the language that they speak to each other.
const GROUND: [&str; 17] = [
    "codec",
    "crc32",
    "double",
    "error",
    "frame",
    "abort",
    "mode",
    "prefetch",
    "random",
    "record",
    "runtime",
    "signal",
    "slot",
    "sorted",
    "striped",
    "task",
    "fifo_lock",
];

/// The crates whose top-level modules are layered. Cargo keeps the order between crates.
const LAYERED: [&str; 3] = [
    "engine/store/src/",
    "engine/redis/src/",
    "engine/cluster/src/",
];

/// Each module and those of its crate that it may use, besides itself, the ground and storage.
const MAY_USE: [(&str, &[&str]); 14] = [
    ("storage", &[]),
    ("memory", &[]),
    ("log", &[]),
    // Memtables lie in the arena.
    ("lsm", &["memory"]),
    ("archive", &[]),
    ("db", &["memory", "log", "lsm", "archive"]),
    ("ranges", &["db", "log", "lsm"]),
    ("sim", &[]),
    // Collections write their changes as commands of an AOF.
    ("collection", &["archive"]),
    // DUMP gives a value as an RDB file has it.
    ("command", &["archive", "collection"]),
    ("archiver", &["archive", "collection", "command"]),
    ("resp", &["command"]),
    ("ring", &[]),
    ("restore", &["ring"]),
];

fn forbidden_arrows(files: &[SourceFile]) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let crates = LAYERED.map(|root| Crate::containing(root, files));
    for module in crates.iter().flat_map(Crate::modules) {
        let (file, Some(&room)) = (module.file, module.path.get(1)) else {
            continue;
        };
        let Some(may_use) = allowed(room) else {
            breaches.push(Breach::new(
                file,
                1,
                format!("{room} is no room of the engine: add its arrows"),
            ));
            continue;
        };
        for mention in &module.mentions {
            let ["crate", other, ..] = mention.path[..] else {
                continue;
            };
            let is_room = MAY_USE.iter().any(|(name, _)| *name == other);
            if is_room && other != room && !may_use.contains(&other) {
                let what = format!("{room} must not know {other}");
                breaches.push(Breach::new(file, mention.line, what));
            }
        }
    }
    // A group of imports is one breach.
    breaches.dedup();
    breaches
}

/// The rooms that `room` may use; `None` when there is no such room.
fn allowed(room: &str) -> Option<Vec<&'static str>> {
    if GROUND.contains(&room) {
        // Errors name objects; the runtime shares storage's bounds.
        return Some(vec!["storage"]);
    }
    let (_, rooms) = MAY_USE.iter().find(|(name, _)| *name == room)?;
    Some(rooms.iter().copied().chain(["storage"]).collect())
}

#[test]
fn the_arrows_run_one_way() {
    hold(forbidden_arrows);
    for (path, text) in [
        (
            "engine/store/src/memory/table.rs",
            "use crate::lsm::levels;",
        ),
        (
            "engine/store/src/memory/table.rs",
            "    let x = crate::lsm::levels();",
        ),
        (
            "engine/store/src/lsm/sstable/block.rs",
            "use crate::{Result, db::{Db, Stats}, record};",
        ),
        (
            "engine/store/src/lsm/sstable/block.rs",
            "use super::super::super::db::Db;",
        ),
        ("engine/store/src/lsm/mod.rs", "use super::db::Db;"),
        (
            "engine/store/src/db.rs",
            "pub(crate) use crate::{\n    ranges::Table,\n};",
        ),
        (
            "engine/store/src/storage/mod.rs",
            "use crate::log::Segment;",
        ),
        ("engine/store/src/attic.rs", "use crate::Result;"),
    ] {
        assert_eq!(
            forbidden_arrows(&[made_up(path, text)]).len(),
            1,
            "{path}: {text}"
        );
    }
    for (path, text) in [
        (
            "engine/store/src/db.rs",
            "use crate::{Result, lsm::{Lsm, db}, memory::Table};",
        ),
        (
            "engine/store/src/lsm/sstable/block.rs",
            "use super::super::levels;",
        ),
        (
            "engine/store/src/lsm/sstable/block.rs",
            "/// As crate::db says.\nuse crate::storage::Object;",
        ),
        (
            "engine/store/src/lsm/a.rs",
            "#[cfg(test)]\nmod tests {\nuse crate::db::Db;\n}",
        ),
    ] {
        assert_eq!(
            forbidden_arrows(&[made_up(path, text)]),
            [],
            "{path}: {text}"
        );
    }
}
