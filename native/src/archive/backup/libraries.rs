//! A cluster's libraries of functions in a backup: a file with what FUNCTION DUMP answers, which has its own checksum.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use trilith::archive::rdb::read_libraries;
use trilith::command::Reply;
use trilith::restore::Libraries;

use super::manifest::Manifest;
use super::target::cannot_write;
use crate::operate::{Client, Patience, Problem, in_words};

const FILE: &str = "functions.dump";

/// Adds the libraries of the cluster at `address`, if it has any. Returns a remark if they cannot be had.
pub fn write(
    address: &str,
    folder: &Path,
    manifest: &mut Manifest,
) -> Result<Option<String>, Problem> {
    let remark = |why: &str| Some(format!("Function libraries are NOT in the backup: {why}."));
    let client = Client::connect(address, Patience::default());
    let payload = match client.and_then(|mut client| client.ask(&["FUNCTION", "DUMP"])) {
        Ok(Reply::Bulk(payload)) => payload,
        // An older node has neither libraries nor the command, and answers ERR.
        Ok(Reply::Error(why)) if !why.starts_with("ERR") => return Ok(remark(&why)),
        Ok(_) => return Ok(None),
        Err(error) => return Ok(remark(&in_words(&error))),
    };
    match read_libraries(&payload) {
        Ok(codes) if codes.is_empty() => return Ok(None),
        Ok(codes) => manifest.libraries = codes.len(),
        Err(why) => return Ok(remark(&why.to_string())),
    }
    let written = File::create(folder.join(FILE)).and_then(|mut file| {
        file.write_all(&payload)?;
        file.sync_all()
    });
    written
        .map(|()| None)
        .map_err(|error| cannot_write(folder, &error))
}

/// The libraries of a backup.
pub fn read(folder: &Path, manifest: &Manifest) -> Result<Libraries, Problem> {
    let (path, mut libraries) = (folder.join(FILE), Libraries::default());
    if manifest.libraries == 0 {
        return Ok(libraries);
    }
    let codes = fs::read(&path)
        .ok()
        .and_then(|payload| read_libraries(&payload).ok());
    if codes.is_some_and(|codes| {
        codes.len() == manifest.libraries && codes.iter().all(|code| libraries.add(code))
    }) {
        return Ok(libraries);
    }
    Err(Problem::failed(
        format!("{} is missing or corrupt", path.display()),
        "restore this file from another copy of the backup, or skip the function libraries by setting \
         \"libraries\": 0 in manifest.json",
    ))
}
