//! Libraries of functions: from and to a server that runs, and from the directory of a node.

use std::io;
use std::path::Path;

use trilith::command::Reply;
use trilith::restore::Libraries;

use super::connection::Connection;
use crate::last_map;

/// Reported when neither an archive nor a `cluster.json` says which libraries there were.
pub const NOT_RECORDED: &str = "Function libraries were NOT restored because these files do not record them. \
    Reload them with FUNCTION LOAD.";

/// How far above a file of its archive a node's directory can be: `DIR/archive/appendonlydir/FILE`.
const ARCHIVE_DEPTH: usize = 3;

/// The libraries to restore from `from`, whose files have `archived`. `None` if nothing records them.
///
/// A node's `cluster.json` is synced before a change is acknowledged, so it is preferred for the newest state of a whole
/// directory. It is also the fallback for archives of older versions.
pub fn to_restore(from: &Path, archived: &Libraries, is_newest: bool) -> Option<Libraries> {
    let of_directory = |directory| last_map::read(directory).map(|map| Libraries::from_map(&map));
    let newest = is_newest.then(|| of_directory(from)).flatten();
    let archived = || archived.is_recorded().then(|| archived.clone());
    let beside = || {
        from.ancestors()
            .take(1 + ARCHIVE_DEPTH)
            .find_map(of_directory)
    };
    newest.or_else(archived).or_else(beside)
}

/// The libraries that a server has, or the error that it answers.
pub fn list(connection: &mut Connection) -> io::Result<Result<Libraries, String>> {
    let mut libraries = Libraries::default();
    let listed = match connection.ask(&["FUNCTION", "LIST", "WITHCODE"])? {
        Reply::Array(listed) => listed,
        Reply::Error(why) if !why.contains("unknown command") => return Ok(Err(why.into())),
        _ => Vec::new(),
    };
    for library in listed {
        let Reply::Array(fields) = library else {
            continue;
        };
        for field in fields.chunks(2) {
            if let [Reply::Bulk(name), Reply::Bulk(code)] = field
                && name == "library_code"
            {
                libraries.add(code);
            }
        }
    }
    Ok(Ok(libraries))
}

/// Loads libraries, in the place of those with their names. Returns each that the server refuses, and why, in words.
pub fn load(connection: &mut Connection, libraries: &Libraries) -> io::Result<Vec<String>> {
    let mut refusals = Vec::new();
    for (name, code) in libraries.iter() {
        if let Reply::Error(why) = connection.ask(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", code])? {
            refusals.push(format!("library {name} ({why})"));
        }
    }
    Ok(refusals)
}
