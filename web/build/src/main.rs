//! Builds the WebAssembly module and JavaScript bindings of `trilith-web`.
//!
//! ```text
//! trilith-web-build compile OUT [--name NAME] [--features FEATURE,..] [--package PACKAGE] [--small] [--quick]
//! trilith-web-build optimise OUT [--name NAME] [--small]
//! ```
//!
//! `compile` builds the crate (or a similar one, with `--package`) for wasm32 in the profile `web`, or `web-quick` with
//! `--quick`; `--features` replaces the default features. It then generates the glue and types with wasm-bindgen.
//!
//! `optimise` rewrites the module with npm's `binaryen`, and prints the sizes. It checks that wasm-opt shrank the module,
//! because a skipped run easily goes unnoticed. It is a separate step so that it can run while the next module compiles.
//!
//! `--small` trades some speed for a smaller download. Its settings minimise the gzipped size: repeated code compresses
//! well, so a longer module can be the smaller download.

mod async_panics;
mod flow;
mod frames;
mod functions;
mod gzip_matches;
mod live_ranges;
mod locals;
mod locations;
mod order;
mod outline;
mod similarity;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use wasm_bindgen_cli_support::Bindgen;
use wasmparser::{Validator, WasmFeatures};

type Result<T, E = Box<dyn Error>> = std::result::Result<T, E>;

/// Flags for wasm-opt. The features are rustc's wasm32 defaults, which all supported browsers have. wasm-opt detects by
/// itself that a module with Lua also uses exceptions.
const WASM_OPT_FLAGS: [&str; 11] = [
    "-Oz",
    // Inlining saves a few bytes, but makes instances of one generic function differ: gzip then needs 8% more.
    "--one-caller-inline-max-function-size=30",
    // Makes instances of one generic function adjacent, so that they compress better.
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

/// Additional wasm-opt flags for `--small`.
const SMALL_OPT_FLAGS: [&str; 5] = [
    // Lets wasm-opt drop unused loads. A panic calls its hook before it traps.
    "--traps-never-happen",
    // The first kilobyte is the unused end of the stack. This lets wasm-opt fold small additions into load and store offsets.
    "--low-memory-unused",
    // Skip the passes that deduplicate code or data, because gzip encodes the duplicates more cheaply.
    "--skip-pass=merge-similar-functions",
    "--skip-pass=local-cse",
    "--skip-pass=memory-packing",
];

/// rustc's flags for `--small`. The modules that use them share the builds of their dependencies.
const SMALL_RUSTFLAGS: [&str; 5] = [
    // Keep copies as `memory.copy` for the `outline` pass. As inline loads and stores, their offsets would compress badly.
    "-Cllvm-args=-max-store-memcpy=1",
    // Scale up the inlining costs, so that LLVM's fixed bonus for single-caller functions equals about 20 instructions.
    "-Cllvm-args=-inline-instr-cost=700",
    "-Cllvm-args=-inline-call-penalty=3000",
    "-Cllvm-args=-inline-threshold=700",
    // Four times the default, as the `frames` pass may enlarge frames that much. Unused pages take no memory.
    "-Clink-arg=-zstack-size=4194304",
];

const USAGE: &str = "usage: trilith-web-build compile|optimise OUT [--name NAME] [--features F] [--package P] [--small] [--quick]";

struct Args {
    out: PathBuf,
    name: String,
    features: Option<String>,
    package: String,
    small: bool,
    quick: bool,
}

impl Args {
    fn module(&self) -> PathBuf {
        self.out.join(format!("{}_bg.wasm", self.name))
    }
}

fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let step = args.next().ok_or(USAGE)?;
    let args = parse_args(args)?;
    let web = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .ok_or("CARGO_MANIFEST_DIR has no parent directory")?;
    match step.as_str() {
        "compile" => generate_bindings(&args, &compile(&args, web)?),
        "optimise" => optimise(&args, web),
        _ => Err(USAGE.into()),
    }
}

fn generate_bindings(args: &Args, compiled: &Path) -> Result<()> {
    fs::create_dir_all(&args.out)?;
    let mut loaded = load(compiled)?;
    if args.small {
        outline::outline_copies(&mut loaded)?;
        // First, so that it finds every file name that only the removed panics use.
        locations::simplify_locations(&mut loaded);
        async_panics::remove_panics(&mut loaded)?;
    }
    Bindgen::new()
        .input_module(&args.name, loaded)
        .out_name(&args.name)
        .web(true)?
        .typescript(true)
        .omit_default_module_path(false)
        .generate(&args.out)?;
    Ok(())
}

fn optimise(args: &Args, web: &Path) -> Result<()> {
    let module = args.module();
    let small: &[_] = if args.small { &SMALL_OPT_FLAGS } else { &[] };
    run_wasm_opt(&module, web, small)?;
    if args.small {
        let wasm = frames::unify_frames(&fs::read(&module)?)?;
        let wasm = locals::allocate_locals(&order::reorder_functions(&wasm)?)?;
        let features = WasmFeatures::default() | WasmFeatures::LEGACY_EXCEPTIONS;
        Validator::new_with_features(features).validate_all(&wasm)?;
        fs::write(&module, wasm)?;
    }
    print_sizes(args, &module)
}

fn parse_args(mut args: impl Iterator<Item = String>) -> Result<Args> {
    let mut parsed = Args {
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
            "--name" => parsed.name = value()?,
            "--features" => parsed.features = Some(value()?),
            "--package" => parsed.package = value()?,
            "--small" => parsed.small = true,
            "--quick" => parsed.quick = true,
            other => return Err(format!("unknown flag {other}").into()),
        }
    }
    parsed.small &= !parsed.quick;
    Ok(parsed)
}

/// Compiles the crate and returns the path of the module.
fn compile(args: &Args, web: &Path) -> Result<PathBuf> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let profile = if args.quick { "web-quick" } else { "web" };
    let mut command = Command::new(cargo);
    command.current_dir(web);
    command.args(["rustc", "--package", &args.package, "--lib"]);
    command.args(["--profile", profile, "--target=wasm32-unknown-unknown"]);
    command.arg("--message-format=json-render-diagnostics");
    if let Some(features) = &args.features {
        command.arg("--no-default-features");
        command.arg(format!("--features={features}"));
    }
    if args.small {
        // Cargo skips LTO for a crate that is also an rlib.
        command.arg("--crate-type=cdylib");
        let inherited = std::env::var("RUSTFLAGS").unwrap_or_default();
        let rustflags = format!("{inherited} {}", SMALL_RUSTFLAGS.join(" "));
        command.env("RUSTFLAGS", rustflags);
    }
    let output = command.stderr(std::process::Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err("cargo build failed".into());
    }
    let messages = String::from_utf8(output.stdout)?;
    let module = format!("{}.wasm", args.package.replace('-', "_"));
    let last = messages.rsplit('"').find(|part| part.ends_with(&module));
    Ok(last.ok_or("cargo reported no .wasm artifact")?.into())
}

/// Reads the compiled module for wasm-bindgen.
///
/// Lua's errors are WebAssembly exceptions, from which wasm-bindgen would conclude that panics unwind. It would then wrap
/// every call, and replace the package's post-panic errors with its own. Removing `__instance_terminated` prevents this.
fn load(compiled: &Path) -> Result<walrus::Module> {
    let mut module = walrus::ModuleConfig::new()
        .strict_validate(false)
        .parse_file(compiled)?;
    if module.tags.iter().next().is_some() {
        let is_flag = |export: &&walrus::Export| export.name == "__instance_terminated";
        let flag = module.exports.iter().find(is_flag).map(walrus::Export::id);
        let flag = flag.ok_or("the module does not export __instance_terminated")?;
        module.exports.delete(flag);
    }
    Ok(module)
}

fn run_wasm_opt(module: &Path, web: &Path, extra_flags: &[&str]) -> Result<()> {
    let before = fs::metadata(module)?.len();
    let tool = web.join("node_modules/binaryen/bin/wasm-opt");
    if !tool.exists() {
        return Err(format!("{} is missing; run npm ci in web first", tool.display()).into());
    }
    println!("optimising {} with wasm-opt", module.display());
    let optimised = module.with_extension("opt");
    let status = Command::new("node")
        .arg(web.join("build/wasm-opt.cjs"))
        .args(WASM_OPT_FLAGS)
        .args(extra_flags)
        .arg(module)
        .arg("-o")
        .arg(&optimised)
        .status()
        .map_err(|error| format!("cannot start node: {error}"))?;
    if !status.success() {
        return Err("wasm-opt failed".into());
    }
    let after = fs::metadata(&optimised)?.len();
    if after >= before {
        return Err(format!("wasm-opt saved nothing: {before} -> {after} bytes").into());
    }
    fs::rename(optimised, module)?;
    println!("wasm-opt: {before} -> {after} bytes");
    Ok(())
}

/// Prints the raw and gzipped sizes. Skipped if gzip is not installed, so that the build still succeeds.
fn print_sizes(args: &Args, module: &Path) -> Result<()> {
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
