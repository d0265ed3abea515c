//! Limits on import cycles among modules.
//!
//! A module depends on the files that define the items it names, wherever they are re-exported. `mod` and `pub use`
//! statements are not dependencies. A cycle is a strongly connected component of that graph.

use std::collections::{BTreeMap, BTreeSet};

use trilith_tests::source::SourceFile;

use super::paths::{Crate, Module, Target, module_path};
use super::{DRIVER_DIR, Violation, enforce, fake_file};

/// The maximum number of modules in an import cycle within the driver.
const MAX_DRIVER_CYCLE: usize = 3;

/// The directories whose child modules must not form any cycle.
const ACYCLIC_DIRS: [&str; 5] = [
    "engine/frontend/src",
    "native/src",
    "native/src/embedded",
    "native/src/server",
    "native/src/tools",
];

/// A use of an item that another file defines.
struct Import<'c, 'a> {
    from: &'c Module<'a>,
    line: usize,
    to: &'c Module<'a>,
    item: &'a str,
}

/// The imports between the files of the module `parent`.
fn imports_within<'c, 'a>(library: &'c Crate<'a>, parent: &[&str]) -> Vec<Import<'c, 'a>> {
    let mut imports = Vec::new();
    for from in (library.modules()).filter(|module| module.path.starts_with(parent)) {
        for path_use in from
            .path_uses
            .iter()
            .filter(|path_use| !path_use.is_reexport)
        {
            if let Some(Target::Item(to, item)) = library.resolve(from, &path_use.path)
                && to.path.starts_with(parent)
            {
                let line = path_use.line;
                imports.push(Import {
                    from,
                    line,
                    to,
                    item,
                });
            }
        }
    }
    imports
}

/// Reports the cycles of more than `limit` modules. Files are grouped by the first `depth` segments of their module path.
fn cycles(imports: &[Import<'_, '_>], depth: usize, limit: usize) -> Vec<Violation> {
    let name = |module: &Module<'_>| module.path[..depth.min(module.path.len())].join("::");
    let mut edges: BTreeMap<String, BTreeMap<String, &Import<'_, '_>>> = BTreeMap::new();
    for import in imports {
        let (from, to) = (name(import.from), name(import.to));
        if from != to {
            edges.entry(from).or_default().entry(to).or_insert(import);
        }
    }
    let reachable_from = |start| {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
        while let Some(module) = pending.pop() {
            let targets = edges.get(module).into_iter().flat_map(BTreeMap::keys);
            pending.extend(targets.filter(|target| seen.insert(*target)));
        }
        seen
    };
    let reachable: BTreeMap<_, _> = (edges.keys())
        .map(|module| (module, reachable_from(module)))
        .collect();
    let cycle_of = |module| -> Vec<&String> {
        let leads_back =
            |other: &&String| reachable.get(other).is_some_and(|set| set.contains(module));
        reachable[module]
            .iter()
            .copied()
            .filter(leads_back)
            .collect()
    };
    let components: BTreeSet<_> = edges.keys().map(cycle_of).collect();
    let describe = |members: &Vec<&String>| {
        let names: Vec<&str> = members.iter().map(|name| name.as_str()).collect();
        let mut message = format!(
            "a cycle of {} modules (at most {limit}): {}",
            names.len(),
            names.join(", ")
        );
        let cycle_imports: Vec<&Import<'_, '_>> = (members.iter())
            .flat_map(|member| &edges[*member])
            .filter_map(|(to, import)| members.contains(&to).then_some(*import))
            .collect();
        for Import {
            from,
            line,
            to,
            item,
        } in &cycle_imports
        {
            message += &format!(
                "\n    {}:{line} uses {}::{item}",
                from.file.path,
                to.path.join("::")
            );
        }
        Violation::new(cycle_imports[0].from.file, cycle_imports[0].line, message)
    };
    (components.iter())
        .filter(|members| members.len() > limit)
        .map(describe)
        .collect()
}

/// Checks the children of `parent`. A directory counts as one module, and the parent's own file as another.
fn sibling_cycles(library: &Crate<'_>, parent: &[&str], limit: usize) -> Vec<Violation> {
    cycles(&imports_within(library, parent), parent.len() + 1, limit)
}

fn driver_cycles(files: &[SourceFile]) -> Vec<Violation> {
    let (library, driver) = (
        Crate::containing(DRIVER_DIR, files),
        module_path(DRIVER_DIR),
    );
    let mut violations = cycles(
        &imports_within(&library, &driver),
        usize::MAX,
        MAX_DRIVER_CYCLE,
    );
    for parent in (library.modules()).filter(|module| module.path.starts_with(&driver)) {
        for violation in sibling_cycles(&library, &parent.path, MAX_DRIVER_CYCLE) {
            if !violations.contains(&violation) {
                violations.push(violation);
            }
        }
    }
    violations
}

fn top_level_cycles(files: &[SourceFile]) -> Vec<Violation> {
    let check = |directory| {
        sibling_cycles(
            &Crate::containing(directory, files),
            &module_path(directory),
            1,
        )
    };
    ACYCLIC_DIRS.into_iter().flat_map(check).collect()
}

/// Returns the first line of each violation in a driver that consists of these files.
fn driver_cycle_messages(files: &[(&str, &str)]) -> Vec<String> {
    let file = |(name, text): &(&str, &str)| fake_file(&format!("{DRIVER_DIR}/{name}"), text);
    let files: Vec<SourceFile> = files.iter().map(file).collect();
    let summary = |violation: &Violation| {
        let line = violation.message.lines().next().unwrap_or_default();
        line.replace("crate::ring::", "").replace("driver::", "")
    };
    driver_cycles(&files).iter().map(summary).collect()
}

#[test]
fn the_driver_has_no_long_cycle() {
    enforce(driver_cycles);
}

#[test]
fn the_front_end_and_the_server_have_no_top_level_cycles() {
    enforce(top_level_cycles);
    for directory in ACYCLIC_DIRS {
        let file = |name: &str, text| fake_file(&format!("{directory}/{name}"), text);
        let files = [
            file("a.rs", "pub struct A(super::b::B);"),
            file("b/mod.rs", "pub struct B(c::C);"),
            file(
                "b/c.rs",
                "pub struct C(super::B);\nfn f(_: super::super::a::A) {}",
            ),
        ];
        assert_eq!(top_level_cycles(&files[1..]), [], "{directory}");
        let [violation] = &top_level_cycles(&files)[..] else {
            panic!("expected exactly one cycle in {directory}");
        };
        let import = format!("{directory}/b/c.rs:2 uses crate::");
        assert!(violation.message.contains(&import), "{}", violation.message);
    }
}

#[test]
fn every_form_of_import_closes_a_cycle() {
    let closed_by = |text: &str| {
        driver_cycle_messages(&[
            (
                "mod.rs",
                "mod a;\nuse a::A as Private;\npub use a::{A as Public, a};\npub use a::*;",
            ),
            ("a.rs", "use super::b::B;\npub struct A;\npub fn a() {}"),
            ("b.rs", "use super::c::C;\npub struct B;"),
            ("c.rs", "use super::d::D;\npub struct C;"),
            ("d.rs", &format!("pub struct D;\n{text}")),
        ])
    };
    for text in [
        "use super::a::A;",
        "use crate::ring::driver::a::A;",
        "use super::{\n    a::{self as first, A as _},\n    c,\n};",
        "use super::a::{self as first};\nfn f(_: first::A) {}",
        "use super::a::*;\nfn f(_: A) {}",
        "fn f() { assert!(self::super::a::A::new()) }",
        "fn f(_: &'static super::a::A) {}",
        "mod inline { use super::super::a::A; }",
        "use super::Private;",
        "use super::Public;",
        "use super::A;",
        "use super::a;",
        "pub use super::a::A;\nfn f(_: A) {}",
    ] {
        assert_eq!(
            closed_by(text),
            ["a cycle of 4 modules (at most 3): a, b, c, d"],
            "{text}"
        );
    }
    for text in [
        "use super::b::B;",
        "pub(crate) use super::a::A;",
        "/// See [`super::a::A`].",
        "const S: &str = \"super::a::A\";",
        "use other::a::A;",
        "use super::a::{self};",
        "#[cfg(test)]\nmod tests {\n    use super::super::a::A;\n}",
    ] {
        assert_eq!(closed_by(text), [""; 0], "{text}");
    }
}

#[test]
fn cycles_are_found_among_directories_and_among_files() {
    // The files have no cycle, but their directories do.
    let directories = [
        ("mod.rs", "pub struct Top(a::first::First);"),
        ("a/mod.rs", ""),
        ("a/first.rs", "pub struct First;"),
        ("a/last.rs", "use super::super::b::B;"),
        ("b.rs", "pub struct B(super::c::C);"),
        ("c.rs", "pub struct C(super::Top);"),
    ];
    assert_eq!(
        driver_cycle_messages(&directories),
        ["a cycle of 4 modules (at most 3): driver, a, b, c"]
    );
    // A cycle of four files spans only two directories.
    let files = [
        ("mod.rs", ""),
        ("a/mod.rs", "pub use x::X;"),
        ("a/x.rs", "pub struct X(super::y::Y);"),
        ("a/y.rs", "pub struct Y(super::super::b::X);"),
        ("b/mod.rs", "pub use x::X;"),
        ("b/x.rs", "pub struct X(super::y::Y);"),
        ("b/y.rs", "pub struct Y(super::super::a::X);"),
    ];
    assert_eq!(
        driver_cycle_messages(&files),
        ["a cycle of 4 modules (at most 3): a::x, a::y, b::x, b::y"]
    );
    let for_tests = [&files[1..], &[("mod.rs", "#[cfg(test)]\nmod b;")]].concat();
    assert_eq!(driver_cycle_messages(&for_tests), [""; 0]);
}
