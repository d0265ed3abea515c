//! Limits on the size of the driver's types. A line limit alone would only split files, and let a type grow across them.

use std::collections::{BTreeMap, BTreeSet};

use trilith_tests::source::SourceFile;

use super::paths::{Crate, Module, Path, Target, module_path};
use super::tokens::{Token, is_identifier, skip_group, text_at};
use super::{DRIVER_DIR, Violation, enforce, fake_file};

const MAX_FIELDS: usize = 15;
const MAX_IMPL_FILES: usize = 8;

/// Returns the index of the first token from `at` on that is one of `wanted` and is not inside brackets.
fn find_outside_brackets(tokens: &[Token<'_>], mut at: usize, wanted: &[&str]) -> usize {
    while at < tokens.len() && !wanted.contains(&tokens[at].text) {
        at = skip_group(tokens, at);
    }
    at
}

/// The comma-separated elements in the brackets that open at `start`.
fn elements<'t, 'a>(tokens: &'t [Token<'a>], start: usize) -> Vec<&'t [Token<'a>]> {
    let mut rest = &tokens[start + 1..skip_group(tokens, start) - 1];
    let mut found = Vec::new();
    while !rest.is_empty() {
        let end = find_outside_brackets(rest, 0, &[","]);
        found.push(&rest[..end]);
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    found
}

/// The number of fields of the struct or variant whose name is the token `name`.
fn field_count(tokens: &[Token<'_>], name: usize) -> usize {
    let mut body = find_outside_brackets(tokens, name, &["(", "{", ";", "=", "where"]);
    if text_at(tokens, body) == "where" {
        body = find_outside_brackets(tokens, body, &["{", ";"]);
    }
    match text_at(tokens, body) {
        "(" | "{" => elements(tokens, body).len(),
        _ => 0,
    }
}

/// The name and the number of fields of every struct and enum variant.
fn field_counts<'a>(tokens: &[Token<'a>]) -> Vec<(Token<'a>, usize)> {
    let mut found = Vec::new();
    for at in (0..tokens.len()).filter(|at| is_identifier(text_at(tokens, at + 1))) {
        if tokens[at].text == "struct" {
            found.push((tokens[at + 1], field_count(tokens, at + 1)));
        } else if tokens[at].text == "enum" {
            for variant in elements(tokens, find_outside_brackets(tokens, at, &["{"])) {
                let mut name = 0;
                while text_at(variant, name) == "#" {
                    name = skip_group(variant, name + 1);
                }
                found.push((variant[name], field_count(variant, name)));
            }
        }
    }
    found
}

fn types_with_many_fields(files: &[SourceFile]) -> Vec<Violation> {
    let (library, driver) = (
        Crate::containing(DRIVER_DIR, files),
        module_path(DRIVER_DIR),
    );
    let mut violations = Vec::new();
    for module in (library.modules()).filter(|module| module.path.starts_with(&driver)) {
        for (name, count) in field_counts(&module.tokens) {
            if count > MAX_FIELDS {
                let message = format!("{} has {count} fields (at most {MAX_FIELDS})", name.text);
                violations.push(Violation::new(module.file, name.line, message));
            }
        }
    }
    violations
}

/// The types that have an inherent impl in `module`.
fn implemented_types<'a>(module: &Module<'a>) -> Vec<Path<'a>> {
    let tokens = &module.tokens;
    let mut found = Vec::new();
    for at in (0..tokens.len()).filter(|at| tokens[*at].text == "impl") {
        // After any other token, this is `impl Trait` in a type.
        let is_item = matches!(
            text_at(tokens, at.wrapping_sub(1)),
            "" | "{" | "}" | ";" | "]"
        );
        let name = match text_at(tokens, at + 1) {
            "<" => skip_group(tokens, at + 1),
            _ => at + 1,
        };
        let end = find_outside_brackets(tokens, name, &["for", "where", "{"]);
        if is_item && text_at(tokens, end) != "for" {
            found.push(module.path_at(name, &module.path).0);
        }
    }
    found
}

fn types_in_many_files(files: &[SourceFile]) -> Vec<Violation> {
    let (library, driver) = (
        Crate::containing(DRIVER_DIR, files),
        module_path(DRIVER_DIR),
    );
    let mut types = BTreeMap::new();
    for module in library.modules() {
        for path in implemented_types(module) {
            if let Some(Target::Item(defining_module, name)) = library.resolve(module, &path)
                && defining_module.path.starts_with(&driver)
            {
                let entry = types.entry((&defining_module.path, name));
                let (_, impl_files) = entry.or_insert((defining_module, BTreeSet::new()));
                impl_files.insert(module.file.path.as_str());
            }
        }
    }
    let mut violations = Vec::new();
    for ((_, name), (defining_module, impl_files)) in types {
        if impl_files.len() > MAX_IMPL_FILES {
            let message = format!(
                "{name} has inherent impls in {} files (at most {MAX_IMPL_FILES}):\n    {}",
                impl_files.len(),
                Vec::from_iter(impl_files).join("\n    ")
            );
            violations.push(Violation::new(defining_module.file, 1, message));
        }
    }
    violations
}

#[test]
fn the_drivers_types_have_few_fields() {
    enforce(types_with_many_fields);
}

#[test]
fn the_drivers_types_are_implemented_in_few_files() {
    enforce(types_in_many_files);
}

#[test]
fn fields_are_counted_in_structs_and_variants() {
    let named = "    /// A, b.\n    pub(super) a: Map<A, fn(B, C) -> D>,\n";
    for (start, field, end) in [
        ("struct A<T: Fn(u8) -> u8> {\n", named, "}"),
        ("struct A<T>\nwhere\n    T: Fn(u8),\n{\n", named, "}"),
        ("struct A {\n    #[cfg(test)]\n    b: B,\n", named, "}"),
        ("struct A(", "[u8; 1 << 4], ", ");"),
        ("enum A { B, #[doc(hidden)] C {\n", named, "}, D(u8) }"),
        ("enum A { B(", "(u8, u8), ", ") }"),
    ] {
        let violations = |directory: &str, count| {
            let text = format!("{start}{}{end}", field.repeat(count));
            types_with_many_fields(&[fake_file(&format!("{directory}/a.rs"), &text)]).len()
        };
        assert_eq!(violations(DRIVER_DIR, MAX_FIELDS), 0, "{start}");
        assert_eq!(violations(DRIVER_DIR, MAX_FIELDS + 1), 1, "{start}");
        assert_eq!(
            violations("engine/cluster/src", MAX_FIELDS + 1),
            0,
            "{start}"
        );
    }
}

#[test]
fn inherent_impls_are_counted_by_type_and_file() {
    let violations = |text: &str, count| {
        let mut files = vec![fake_file(&format!("{DRIVER_DIR}/mod.rs"), "struct A;")];
        files.extend((0..count).map(|n| fake_file(&format!("{DRIVER_DIR}/f{n}.rs"), text)));
        types_in_many_files(&files).len()
    };
    for text in [
        "use super::A;\nimpl A {}\nimpl A {}",
        "use super::A as B;\nimpl<F: Fn() -> u8> B<F> where F: for<'a> C<'a> {}",
        "#[cfg(unix)]\nimpl super::A {}",
    ] {
        assert_eq!(violations(text, MAX_IMPL_FILES), 0, "{text}");
        assert_eq!(violations(text, MAX_IMPL_FILES + 1), 1, "{text}");
    }
    for text in [
        "struct A;\nimpl A {}",
        "use super::A;\nimpl Drop for A {}\nimpl A for B {}",
        "use super::A;\nfn f() -> impl A {}",
        "#[cfg(test)]\nimpl super::A {\n}",
    ] {
        assert_eq!(violations(text, MAX_IMPL_FILES + 1), 0, "{text}");
    }
}
