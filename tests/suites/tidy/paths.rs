//! Resolves the paths in a crate's source to the files that define their items.

use std::collections::{BTreeMap, BTreeSet};

use trilith_tests::source::SourceFile;

use super::code::{is_test, test_modules};
use super::tokens::{Token, is_identifier, skip_group, text_at, tokens};

/// The keywords that are followed by the name of a new item.
const ITEM_KEYWORDS: [&str; 8] = [
    "const", "enum", "fn", "static", "struct", "trait", "type", "union",
];

/// A longer chain of imports is treated as a loop, which two glob imports can form.
const MAX_HOPS: usize = 8;

/// The segments of a path. A final `*` means that the segment before it is a module.
pub(super) type Path<'a> = Vec<&'a str>;

/// A path in a `use` statement or in other code.
pub(super) struct PathUse<'a> {
    pub line: usize,
    /// The path, which starts with `crate` if it was written with `crate`, `self` or `super`.
    pub path: Path<'a>,
    /// Whether the path is in a `use` statement that has a visibility.
    pub is_reexport: bool,
}

/// One file of a crate. Its inline modules count as part of it.
pub(super) struct Module<'a> {
    pub file: &'a SourceFile,
    /// The module's own path, starting with `crate`.
    pub path: Path<'a>,
    pub tokens: Vec<Token<'a>>,
    pub path_uses: Vec<PathUse<'a>>,
    defined: BTreeSet<&'a str>,
    imported: BTreeMap<&'a str, Path<'a>>,
    globs: Vec<Path<'a>>,
}

impl<'a> Module<'a> {
    fn parse(file: &'a SourceFile, path: Path<'a>) -> Self {
        let mut module = Self {
            file,
            path,
            tokens: tokens(file),
            path_uses: Vec::new(),
            defined: BTreeSet::new(),
            imported: BTreeMap::new(),
            globs: Vec::new(),
        };
        module.scan(0, module.tokens.len(), &module.path.clone());
        module
    }

    fn text(&self, index: usize) -> &'a str {
        text_at(&self.tokens, index)
    }

    /// Records the items and paths in the tokens `at..end`, which are the body of the module `scope`.
    fn scan(&mut self, mut at: usize, end: usize, scope: &[&'a str]) {
        // The end of the outermost block. Methods and local items cannot be imported.
        let mut block_end = 0;
        while at < end {
            let (before, next) = (self.text(at.wrapping_sub(1)), self.text(at + 1));
            at = match self.text(at) {
                "pub" if next == "(" && self.text(at + 2) == "in" => {
                    skip_group(&self.tokens, at + 1)
                }
                "use" if next != "<" => {
                    self.use_tree(at + 1, Vec::new(), scope, matches!(before, "pub" | ")"))
                }
                "mod" if self.text(at + 2) == "{" => {
                    let after = skip_group(&self.tokens, at + 2);
                    self.defined.insert(next);
                    self.scan(at + 3, after - 1, &[scope, &[next]].concat());
                    after
                }
                "{" if at >= block_end => {
                    block_end = skip_group(&self.tokens, at);
                    at + 1
                }
                name if ITEM_KEYWORDS.contains(&before) && !ITEM_KEYWORDS.contains(&name) && is_identifier(name)
                    // `&'static a::B` and `*const a::B` define nothing.
                    && !matches!(self.text(at.wrapping_sub(2)), "'" | "*") =>
                {
                    if at >= block_end {
                        self.defined.insert(name);
                    }
                    at + 1
                }
                name if is_identifier(name) => {
                    let (path, after) = self.path_at(at, scope);
                    let is_member =
                        before == "::" || (before == "." && self.text(at.wrapping_sub(2)) != ".");
                    // A single name in lower case is probably a variable, unless it is called.
                    let is_item =
                        next == "::" || next == "(" || name.starts_with(char::is_uppercase);
                    if is_item && !is_member {
                        self.record_use(at, path, false);
                    }
                    after
                }
                _ => at + 1,
            };
        }
    }

    /// The path that starts at the token `at`, and the index after it.
    pub fn path_at(&self, mut at: usize, scope: &[&'a str]) -> (Path<'a>, usize) {
        let mut path = vec![self.text(at)];
        while self.text(at + 1) == "::" && is_identifier(self.text(at + 2)) {
            at += 2;
            path.push(self.text(at));
        }
        (absolute_path(&path, scope), at + 1)
    }

    /// Records the `use` tree that starts at the token `at`, and returns the index after it.
    fn use_tree(
        &mut self,
        mut at: usize,
        mut path: Path<'a>,
        scope: &[&'a str],
        is_reexport: bool,
    ) -> usize {
        while self.text(at) == "::" || (is_identifier(self.text(at)) && self.text(at) != "as") {
            let is_self_import = self.text(at) == "self" && !path.is_empty();
            if self.text(at) != "::" && !is_self_import {
                path.push(self.text(at));
            }
            at += 1;
        }
        if self.text(at) == "{" {
            let after = skip_group(&self.tokens, at);
            at += 1;
            while at < after - 1 {
                at = self.use_tree(at, path.clone(), scope, is_reexport) + 1;
            }
            return after;
        }
        let path = absolute_path(&path, scope);
        // These two forms name a module, even if a function has the same name.
        let glob = [&path[..], &["*"]].concat();
        let is_module = self.text(at) == "*" || self.text(at - 1) == "self";
        let used_path = if is_module { &glob } else { &path };
        self.record_use(at - 1, used_path.clone(), is_reexport);
        let (name, after) = match self.text(at) {
            "*" => {
                self.globs.push(glob);
                return at + 1;
            }
            "as" => (self.text(at + 1), at + 2),
            _ => (path.last().copied().unwrap_or_default(), at),
        };
        if path == [name] {
            // A `use` of a bare name exports a macro.
            self.defined.insert(name);
        } else {
            self.imported.insert(name, path);
        }
        after
    }

    fn record_use(&mut self, at: usize, path: Path<'a>, is_reexport: bool) {
        self.path_uses.push(PathUse {
            line: self.tokens[at].line,
            path,
            is_reexport,
        });
    }
}

/// Replaces a leading `self` or `super` with the module that it means in `scope`.
fn absolute_path<'a>(path: &[&'a str], scope: &[&'a str]) -> Path<'a> {
    let is_relative = |name: &&&str| matches!(**name, "self" | "super");
    let (prefix, rest) = path.split_at(path.iter().take_while(is_relative).count());
    if prefix.is_empty() {
        return path.to_vec();
    }
    let levels = prefix.iter().filter(|name| **name == "super").count();
    [&scope[..scope.len().saturating_sub(levels)], rest].concat()
}

/// The module or item that a path resolves to.
#[derive(Clone, Copy)]
pub(super) enum Target<'c, 'a> {
    /// A module as a whole.
    Module(&'c Module<'a>),
    /// An item, by the module that defines it and its name there.
    Item(&'c Module<'a>, &'a str),
}

/// The modules of a library crate, excluding test-only modules.
pub(super) struct Crate<'a> {
    modules: BTreeMap<Path<'a>, Module<'a>>,
}

impl<'a> Crate<'a> {
    /// Parses the crate that contains `directory`, which is the crate's `src` or a subdirectory of it.
    pub fn containing(directory: &str, files: &'a [SourceFile]) -> Self {
        let (package, _) = directory.split_once("/src").expect("a source directory");
        let root = format!("{package}/src/");
        let tests = test_modules(files);
        let mut modules = BTreeMap::new();
        for file in files {
            if !file.path.starts_with(&root) || is_test(&file.path, &tests) {
                continue;
            }
            if let Some(name) = file.path.strip_suffix(".rs") {
                let path = module_path(name);
                modules.insert(path.clone(), Module::parse(file, path));
            }
        }
        Self { modules }
    }

    pub fn modules(&self) -> impl Iterator<Item = &Module<'a>> {
        self.modules.values()
    }

    /// Follows a path in the module `from` through imports and re-exports. `None` if it leaves the crate.
    pub fn resolve<'c>(&'c self, from: &'c Module<'a>, path: &[&'a str]) -> Option<Target<'c, 'a>> {
        self.follow(from, path, MAX_HOPS)
    }

    fn follow<'c>(
        &'c self,
        from: &'c Module<'a>,
        path: &[&'a str],
        hops: usize,
    ) -> Option<Target<'c, 'a>> {
        let hops = hops.checked_sub(1)?;
        let (mut module, path) = match path {
            // Start at the innermost known module, so that the files of its ancestors need not exist.
            ["crate", ..] => (1..path.len().max(2))
                .rev()
                .find_map(|length| Some((self.modules.get(&path[..length])?, &path[length..])))?,
            _ => (from, path),
        };
        for (index, name) in path.iter().enumerate().filter(|(_, name)| **name != "*") {
            // The tokenizer cannot see items that macros define, so assume that an unknown name in another module is one.
            let is_from_macro = !std::ptr::eq(module, from) && !module.imported.contains_key(name);
            let found = self.look_up(module, name, index + 1 == path.len(), hops);
            match found.or(is_from_macro.then_some(Target::Item(module, name)))? {
                Target::Module(inner) => module = inner,
                item => return Some(item),
            }
        }
        Some(Target::Module(module))
    }

    /// Finds `name` in `module`. A function may share a child module's name, and wins at the end of a path.
    fn look_up<'c>(
        &'c self,
        module: &'c Module<'a>,
        name: &'a str,
        is_last: bool,
        hops: usize,
    ) -> Option<Target<'c, 'a>> {
        let child = self.modules.get(&[&module.path[..], &[name]].concat());
        if child.is_some() && !is_last {
            return child.map(Target::Module);
        }
        if module.defined.contains(name) {
            return Some(Target::Item(module, name));
        }
        if let Some(path) = module.imported.get(name) {
            let glob = if is_last { &[][..] } else { &["*"] };
            return self.follow(module, &[path, glob].concat(), hops);
        }
        let through_glob = |glob: &Path<'a>| match self.follow(module, glob, hops)? {
            Target::Module(source) => self.look_up(source, name, is_last, hops.checked_sub(1)?),
            Target::Item(..) => None,
        };
        (child.map(Target::Module)).or_else(|| module.globs.iter().find_map(through_glob))
    }
}

/// Returns the module path for a directory, or for a file that is given without `.rs`.
pub(super) fn module_path(location: &str) -> Path<'_> {
    let segments = location
        .split('/')
        .skip_while(|name| *name != "src")
        .skip(1);
    let names = segments.filter(|name| !matches!(*name, "lib" | "mod"));
    std::iter::once("crate").chain(names).collect()
}
