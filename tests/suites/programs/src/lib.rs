//! Compiles and runs programs written for released versions against the current crates, as doc tests. The programs are kept
//! unchanged in `tests/fixtures/VERSION/programs/`.

/// Turns a program into a doc test. The second argument is the code block's attribute, such as `no_run` for a slow program.
macro_rules! program {
    ($name:ident, $how:literal, $path:literal) => {
        #[cfg(doctest)]
        #[doc = concat!("```", $how)]
        #[doc = include_str!(concat!("../../../fixtures/", $path))]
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

/// Turns a README example, which opens `data` in the working directory, into a doc test.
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

readme!(ReleasedReadme, "../../../fixtures/0.1.0/programs/readme.rs");
readme!(Readme020, "../../../fixtures/0.2.0/programs/readme.rs");
// A test in tests/suites/processes/docs keeps this file equal to the example in the current README.
readme!(Readme, "../readme.txt");

/// The examples of the embedding guide. Each is a whole program that works in a temporary directory.
#[cfg(doctest)]
#[doc = include_str!("../../../../docs/embedding-rust.md")]
pub struct EmbeddingRust;
