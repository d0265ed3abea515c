//! Enforces the allowed dependencies between the engine's top-level modules.

use trilith_tests::source::SourceFile;

use super::paths::Crate;
use super::{Violation, enforce, fake_file};

/// The base modules, which every module may use.
const BASE_MODULES: [&str; 17] = [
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

/// The crates whose top-level modules are layered. Cargo enforces the order between crates.
const LAYERED_CRATES: [&str; 3] = [
    "engine/store/src/",
    "engine/redis/src/",
    "engine/cluster/src/",
];

/// Each module, and the modules of its crate that it may use besides itself, the base modules and `storage`.
const ALLOWED_DEPENDENCIES: [(&str, &[&str]); 15] = [
    ("storage", &[]),
    ("memory", &[]),
    ("log", &[]),
    // Memtables are allocated in the arena.
    ("lsm", &["memory"]),
    ("archive", &[]),
    ("db", &["memory", "log", "lsm", "archive"]),
    ("ranges", &["db", "log", "lsm"]),
    ("compat", &["db"]),
    ("sim", &[]),
    // Collections record their changes as AOF commands.
    ("collection", &["archive"]),
    // DUMP encodes a value in the RDB format.
    ("command", &["archive", "collection"]),
    ("archiver", &["archive", "collection", "command"]),
    ("resp", &["command"]),
    ("ring", &[]),
    ("restore", &["ring"]),
];

fn forbidden_dependencies(files: &[SourceFile]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let crates = LAYERED_CRATES.map(|root| Crate::containing(root, files));
    for module in crates.iter().flat_map(Crate::modules) {
        let (file, Some(&layer)) = (module.file, module.path.get(1)) else {
            continue;
        };
        let Some(allowed) = allowed_layers(layer) else {
            violations.push(Violation::new(
                file,
                1,
                format!("{layer} is not a known layer of the engine: list its dependencies"),
            ));
            continue;
        };
        for path_use in &module.path_uses {
            let ["crate", other, ..] = path_use.path[..] else {
                continue;
            };
            let is_layer = ALLOWED_DEPENDENCIES.iter().any(|(name, _)| *name == other);
            if is_layer && other != layer && !allowed.contains(&other) {
                let message = format!("{layer} must not depend on {other}");
                violations.push(Violation::new(file, path_use.line, message));
            }
        }
    }
    // A group of imports counts as one violation.
    violations.dedup();
    violations
}

/// Returns the layers that `layer` may use, or `None` if it is unknown.
fn allowed_layers(layer: &str) -> Option<Vec<&'static str>> {
    if BASE_MODULES.contains(&layer) {
        // Errors refer to storage objects, and the runtime shares storage's trait bounds.
        return Some(vec!["storage"]);
    }
    let (_, layers) = ALLOWED_DEPENDENCIES
        .iter()
        .find(|(name, _)| *name == layer)?;
    Some(layers.iter().copied().chain(["storage"]).collect())
}

#[test]
fn dependencies_follow_the_layering() {
    enforce(forbidden_dependencies);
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
            forbidden_dependencies(&[fake_file(path, text)]).len(),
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
            forbidden_dependencies(&[fake_file(path, text)]),
            [],
            "{path}: {text}"
        );
    }
}
