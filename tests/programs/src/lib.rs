//! Programs that were written against released versions, each as a doc test: it compiles and runs against today's crates.
//! They lie in `tests/fixtures/VERSION/programs/`, as they were.

/// Makes a doc test of a program. `how` is what stands behind the fence, such as `no_run` for what takes long.
macro_rules! program {
    ($name:ident, $how:literal, $path:literal) => {
        #[cfg(doctest)]
        #[doc = concat!("```", $how)]
        #[doc = include_str!(concat!("../../fixtures/", $path))]
        #[doc = "```"]
        pub struct $name;
    };
}

program!(Embedded, "", "0.1.0/programs/engine/examples/embedded.rs");
program!(
    Placement,
    "no_run",
    "0.1.0/programs/engine/examples/placement.rs"
);
program!(
    TraceHash,
    "no_run",
    "0.1.0/programs/engine/examples/trace_hash.rs"
);
program!(Embed, "", "0.1.0/programs/native/examples/embed.rs");
program!(Pairs, "", "0.1.0/programs/native/examples/pairs.rs");
program!(Host, "", "0.1.0/programs/own/host.rs");
program!(Store, "", "0.1.0/programs/own/store.rs");
program!(
    Embedded020,
    "",
    "0.2.0/programs/engine/examples/embedded.rs"
);
program!(
    Placement020,
    "no_run",
    "0.2.0/programs/engine/examples/placement.rs"
);
program!(
    TraceHash020,
    "no_run",
    "0.2.0/programs/engine/examples/trace_hash.rs"
);
program!(Embed020, "", "0.2.0/programs/native/examples/embed.rs");
program!(Pairs020, "", "0.2.0/programs/native/examples/pairs.rs");

/// Makes a doc test of a README's lines, which open `data` in the working directory.
macro_rules! readme {
    ($name:ident, $path:literal) => {
        #[cfg(doctest)]
        #[doc = "```"]
        #[doc = "fn main() -> Result<(), Box<dyn std::error::Error>> {"]
        #[doc = "let folder = tempfile::tempdir()?;"]
        #[doc = "std::env::set_current_dir(&folder)?;"]
        #[doc = include_str!($path)]
        #[doc = "Ok(()) }"]
        #[doc = "```"]
        pub struct $name;
    };
}

readme!(ReleasedReadme, "../../fixtures/0.1.0/programs/readme.rs");
readme!(Readme020, "../../fixtures/0.2.0/programs/readme.rs");
// A test in tests/tests/docs keeps this file equal to the example in today's README.
readme!(Readme, "../readme.txt");

/// The examples of the embedding guide. Each is a whole program that works in a temporary directory.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/embedding-rust.md")]
pub struct EmbeddingRust;
