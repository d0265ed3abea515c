//! Makes of the compiled crate `trilith-web` what a page loads.
//!
//! ```text
//! trilith-web-build OUT [--name NAME] [--features FEATURE,..] [--package PACKAGE] [--small] [--quick]
//! ```
//!
//! Compiles the crate, or another that is made like it, for wasm32 in the profile `web`, with these features instead of
//! the default ones, has wasm-bindgen write the glue and the types, has npm's `binaryen` make the module smaller, and
//! tells what it all weighs. That wasm-opt ran, and that it made the module smaller, is checked: it is easily passed over.
//! `--quick` takes the profile `web-quick` and leaves the module as it is.
//!
//! `--small` gives up some speed for a smaller download, which suits the simulated cluster. Its settings are chosen for the
//! size after gzip: code that repeats costs little there, so a longer module can be the smaller download.

mod flow;
mod frames;
mod functions;
mod live_ranges;
mod locals;
mod matches;
mod order;
mod outline;
mod resumed;
mod similarity;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use wasm_bindgen_cli_support::Bindgen;

type Result<T, E = Box<dyn Error>> = std::result::Result<T, E>;

/// What wasm-opt is told. The features are those that rustc's wasm32 has by default, and every browser of ours.
/// It reads from a module with Lua that it also uses exceptions.
const WASM_OPT: [&str; 11] = [
    "-Oz",
    // Inlining saves a few bytes, but makes instances of one generic function differ: gzip then needs 8% more.
    "--one-caller-inline-max-function-size=30",
    // Instances of one generic function then lie side by side, and compress better.
    "--reorder-functions-by-name",
    "--enable-bulk-memory",
    "--enable-bulk-memory-opt",
    "--enable-mutable-globals",
    "--enable-nontrapping-float-to-int",
    "--enable-sign-ext",
    "--enable-multivalue",
    "--enable-reference-types",
    "--strip-producers",
];

/// More of them for `--small`.
const SMALL_WASM_OPT: [&str; 9] = [
    // The first kilobyte is the far end of the stack. Small additions can then become the offsets of loads and stores.
    "--low-memory-unused",
    // Finds constants across functions and rebuilds the control flow, for two more rounds.
    "--gufa",
    "--flatten",
    "--rereloop",
    "-Oz",
    "-Oz",
    // These remove repetitions, at a higher price than gzip does.
    "--skip-pass=merge-similar-functions",
    "--skip-pass=local-cse",
    "--skip-pass=memory-packing",
];

/// rustc's flags for `--small`.
const SMALL_RUSTFLAGS: [&str; 6] = [
    // Moves stay `memory.copy`, for `outline`. Expanded, they are a run of offsets that never repeats.
    "-Cllvm-args=-max-store-memcpy=1",
    // LLVM's costs, scaled up until its fixed bonus for a function's only caller is worth about 20 instructions.
    "-Cllvm-args=-inline-instr-cost=700",
    "-Cllvm-args=-inline-call-penalty=3000",
    "-Cllvm-args=-inline-threshold=700",
    // The data follows the stack. Below 1 MiB, each of its addresses takes a byte less.
    "-Clink-arg=-zstack-size=786432",
    "--cfg=trilith_without_command_docs",
];

const USAGE: &str =
    "usage: trilith-web-build OUT [--name NAME] [--features F] [--package P] [--small] [--quick]";

struct Args {
    out: PathBuf,
    name: String,
    features: Option<String>,
    package: String,
    small: bool,
    quick: bool,
}

fn main() -> Result<()> {
    let args = args()?;
    let web = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .ok_or("CARGO_MANIFEST_DIR has no parent directory")?;
    let compiled = compile(&args, web)?;
    fs::create_dir_all(&args.out)?;
    let mut loaded = load(&compiled)?;
    if args.small {
        outline::outline_copies(&mut loaded)?;
        resumed::remove_panics(&mut loaded)?;
    }
    Bindgen::new()
        .input_module(&args.name, loaded)
        .out_name(&args.name)
        .web(true)?
        .typescript(true)
        .omit_default_module_path(false)
        .generate(&args.out)?;
    let module = args.out.join(format!("{}_bg.wasm", args.name));
    if !args.quick {
        optimise(&module, web, if args.small { &SMALL_WASM_OPT } else { &[] })?;
    }
    if args.small {
        let wasm = frames::shorten_epilogues(&fs::read(&module)?)?;
        let wasm = locals::allocate_locals(&order::reorder_functions(&wasm)?)?;
        wasmparser::validate(&wasm)?;
        fs::write(&module, wasm)?;
    }
    report(&args, &module)
}

fn args() -> Result<Args> {
    let mut args = std::env::args().skip(1);
    let mut found = Args {
        out: args.next().ok_or(USAGE)?.into(),
        name: "trilith".into(),
        features: None,
        package: "trilith-web".into(),
        small: false,
        quick: false,
    };
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or(format!("{arg} requires a value"));
        match arg.as_str() {
            "--name" => found.name = value()?,
            "--features" => found.features = Some(value()?),
            "--package" => found.package = value()?,
            "--small" => found.small = true,
            "--quick" => found.quick = true,
            other => return Err(format!("unknown flag {other}").into()),
        }
    }
    found.small &= !found.quick;
    Ok(found)
}

/// Compiles the crate and tells where the module is.
fn compile(args: &Args, web: &Path) -> Result<PathBuf> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let profile = if args.quick { "web-quick" } else { "web" };
    let mut command = Command::new(cargo);
    command.current_dir(web).args([
        "rustc",
        "--package",
        &args.package,
        "--lib",
        "--profile",
        profile,
        "--target=wasm32-unknown-unknown",
        "--message-format=json-render-diagnostics",
    ]);
    if args.small {
        // Cargo skips LTO for a crate that is also an rlib.
        command.arg("--crate-type=cdylib");
        let given = std::env::var("RUSTFLAGS").unwrap_or_default();
        command.env(
            "RUSTFLAGS",
            format!("{given} {}", SMALL_RUSTFLAGS.join(" ")),
        );
    }
    if let Some(features) = &args.features {
        command.arg("--no-default-features");
        command.arg(format!("--features={features}"));
    }
    let output = command.stderr(std::process::Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err("cargo build failed".into());
    }
    let messages = String::from_utf8(output.stdout)?;
    let module = format!("{}.wasm", args.package.replace('-', "_"));
    let mut names = messages.split('"').filter(|part| part.ends_with(&module));
    let last = names
        .next_back()
        .ok_or("cargo reported no .wasm artifact")?;
    Ok(PathBuf::from(last))
}

/// Reads the compiled module for wasm-bindgen.
///
/// Lua's errors are WebAssembly exceptions, from which wasm-bindgen would conclude that panics unwind. It would then wrap
/// every call, and replace the package's errors after a panic with its own. Without the export removed here, it does not.
fn load(compiled: &Path) -> Result<walrus::Module> {
    let mut module = walrus::ModuleConfig::new()
        .strict_validate(false)
        .parse_file(compiled)?;
    if module.tags.iter().next().is_some() {
        let mut exports = module.exports.iter();
        let flag = exports.find(|export| export.name == "__instance_terminated");
        let flag = flag
            .ok_or("the module does not export __instance_terminated")?
            .id();
        drop(exports);
        module.exports.delete(flag);
    }
    Ok(module)
}

fn optimise(module: &Path, web: &Path, more_flags: &[&str]) -> Result<()> {
    let before = fs::metadata(module)?.len();
    // Not the link in `.bin`, which Windows cannot start and `--no-bin-links` leaves out.
    let tool = web.join("node_modules/binaryen/bin/wasm-opt");
    if !tool.exists() {
        return Err(format!("{} is missing; run npm ci in web first", tool.display()).into());
    }
    println!("optimising {} with wasm-opt", module.display());
    let smaller = module.with_extension("opt");
    let status = Command::new("node")
        .arg(&tool)
        .args(WASM_OPT)
        .args(more_flags)
        .arg(module)
        .arg("-o")
        .arg(&smaller)
        .status()
        .map_err(|error| format!("cannot start node: {error}"))?;
    if !status.success() {
        return Err("wasm-opt failed".into());
    }
    let after = fs::metadata(&smaller)?.len();
    if after >= before {
        return Err(format!("wasm-opt saved nothing: {before} -> {after} bytes").into());
    }
    fs::rename(smaller, module)?;
    println!("wasm-opt: {before} -> {after} bytes");
    Ok(())
}

/// Sizes as they are transferred. Left out on a machine without gzip, which must still be able to build.
fn report(args: &Args, module: &Path) -> Result<()> {
    let glue = args.out.join(format!("{}.js", args.name));
    let mut total = 0;
    for file in [module, &glue] {
        let output = match Command::new("gzip").arg("-9c").arg(file).output() {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            output => output?,
        };
        if !output.status.success() {
            return Err("gzip failed".into());
        }
        let (bytes, gzip) = (fs::metadata(file)?.len(), output.stdout.len());
        total += gzip;
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        println!("{name}: {bytes} bytes, {gzip} gzip");
    }
    println!("{}: {total} bytes gzipped in total", args.name);
    Ok(())
}
