//! Compiles Lua 5.1 for the script sandbox, with the changes in `src/string_patches.h`.
//!
//! Native targets use the system's C compiler. WebAssembly needs only Node: see `src/wasm/compile.mjs`.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Set while this program stands in for the C compiler: the file in which it records the directory of Lua's sources.
const SOURCE_RECORD: &str = "TRILITH_LUA_SOURCE_RECORD";

fn main() -> ExitCode {
    if let Some(record) = env::var_os(SOURCE_RECORD) {
        return record_source_directory(Path::new(&record));
    }
    println!("cargo::rerun-if-changed=src/string_patches.h");
    match cargo_variable("CARGO_CFG_TARGET_ARCH").as_str() {
        "wasm32" => build_wasm(),
        _ => build_native(),
    }
    ExitCode::SUCCESS
}

fn cargo_variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|error| panic!("cannot read {name}: {error}"))
}

fn build_native() {
    println!("cargo::rerun-if-env-changed=CFLAGS");
    // `lua_src` takes compiler flags from the environment only. They are split at spaces, so the path is relative.
    let mut flags = env::var_os("CFLAGS").unwrap_or_default();
    flags.push(" -Isrc -DLUA_USER_H=<string_patches.h>");
    // SAFETY: this program has one thread.
    unsafe { env::set_var("CFLAGS", flags) };
    lua_src::Build::new()
        .build(lua_src::Lua51)
        .print_cargo_metadata();
}

fn build_wasm() {
    println!("cargo::rerun-if-changed=src/wasm");
    // The lock file pins the compiler's version.
    println!("cargo::rerun-if-changed=../../web/package-lock.json");
    let out = cargo_variable("OUT_DIR");
    let status = Command::new("node")
        .arg("src/wasm/compile.mjs")
        .arg(source_directory(Path::new(&out)))
        .args([&out, &cargo_variable("CARGO_CFG_TARGET_OS")])
        .stdout(std::io::stderr())
        .status()
        .expect("compiling Lua for WebAssembly needs Node 20 or later on PATH");
    assert!(status.success(), "cannot compile Lua for WebAssembly");
    println!("cargo::rustc-link-search=native={out}");
    println!("cargo::rustc-link-lib=static=lua");
}

/// `lua_src` reveals the location of its sources only to the C compiler, so this program poses as one.
fn source_directory(out: &Path) -> PathBuf {
    let (record, host) = (out.join("source-directory"), cargo_variable("HOST"));
    let this = env::current_exe().expect("the build script has a path");
    // SAFETY: this program has one thread.
    unsafe {
        env::set_var(format!("CC_{host}"), this);
        env::set_var(SOURCE_RECORD, &record);
        env::remove_var("RUSTC_WRAPPER");
    }
    let outcome = lua_src::Build::new()
        .target(&host)
        .try_build(lua_src::Lua51);
    fs::read_to_string(record)
        .unwrap_or_else(|_| panic!("cannot locate Lua's sources: {outcome:?}"))
        .into()
}

/// Acts as the C compiler. It reports success for the compiler detection calls. At Lua's first source file, it records the
/// directory and fails, to abort that build.
fn record_source_directory(record: &Path) -> ExitCode {
    let first = env::args().find_map(|argument| Some(argument.strip_suffix("lapi.c")?.to_owned()));
    let Some(directory) = first else {
        return ExitCode::SUCCESS;
    };
    fs::write(record, directory).expect("OUT_DIR is writable");
    ExitCode::FAILURE
}
