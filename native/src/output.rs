//! Standard output, which may be a closed pipe or a file on a full disk.

/// Like `println!`, but returns an error instead of panicking.
macro_rules! try_println {
    ($($text:tt)*) => {
        std::io::Write::write_fmt(&mut std::io::stdout(), format_args!("{}\n", format_args!($($text)*)))
            .map_err(|error| format!("cannot write to standard output: {error}"))
    };
}
pub(crate) use try_println;
