//! Libraries of functions, from and to a server that runs.

use std::io;

use trilith::command::Reply;
use trilith::restore::Libraries;

use super::connection::Connection;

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
