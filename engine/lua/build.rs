//! Compiles Lua 5.1 for the script sandbox, with the change in `src/whole_string_hash.h`.

fn main() {
    println!("cargo::rerun-if-changed=src/whole_string_hash.h");
    println!("cargo::rerun-if-env-changed=CFLAGS");
    // `lua_src` takes compiler flags from the environment only. They are split at spaces, so the path is relative.
    let mut flags = std::env::var_os("CFLAGS").unwrap_or_default();
    flags.push(" -Isrc -DLUA_USER_H=<whole_string_hash.h>");
    // SAFETY: this program has one thread.
    unsafe { std::env::set_var("CFLAGS", flags) };
    lua_src::Build::new()
        .build(lua_src::Lua51)
        .print_cargo_metadata();
}
