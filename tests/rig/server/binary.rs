//! Locates or builds the Trilith binary.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::{env, io};

/// Returns the path of the server binary: `TRILITH_BIN`, or the result of a cargo build that runs once per test process.
pub fn binary() -> io::Result<&'static Path> {
    static BINARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let found = BINARY.get_or_init(|| match env::var_os("TRILITH_BIN") {
        Some(path) => Ok(path.into()),
        None => build().map_err(|error| error.to_string()),
    });
    let found = found.as_deref();
    found.map_err(|error| io::Error::other(error.clone()))
}

fn build() -> io::Result<PathBuf> {
    // Binaries are in target/PROFILE, and tests in its subdirectory deps.
    let program = env::current_exe()?;
    let profile = (program.ancestors().skip(1))
        .find(|directory| !directory.ends_with("deps"))
        .ok_or_else(|| io::Error::other("no target directory"))?;
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(crate::source::root());
    cargo.args(["build", "--quiet", "--package", "trilith-server"]);
    // The directory of the `dev` profile is named debug.
    if let Some(name) = profile.file_name().filter(|name| *name != "debug") {
        cargo.arg("--profile").arg(name);
    }
    // Remove the variables that Cargo set for this test. The `ring` crate's build script depends on them, so they would
    // make each run recompile the server.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    let status = cargo.status()?;
    if !status.success() {
        let text = format!("building trilith-server ended with {status}");
        return Err(io::Error::other(text));
    }
    Ok(profile.join(format!("trilith{}", env::consts::EXE_SUFFIX)))
}
