//! Parses the shebang of a script or library: a first line with `#!lua` and options.

use trilith_redis::command::Reply;

use super::error_reply;

/// Longer shebangs are rejected, because parsing takes many times the line's size in memory.
const MAX_LINE_BYTES: usize = 1 << 20;

/// The flags declared by a script or function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The script is read-only.
    pub no_writes: bool,
    /// The script may run when memory is full.
    pub allow_oom: bool,
    /// The script may run on a stale replica.
    pub allow_stale: bool,
    /// The script must not run in a cluster.
    pub no_cluster: bool,
    /// The script may access keys in several hash slots.
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    fn by_name(&mut self) -> [(&'static str, &mut bool); 5] {
        [
            ("no-writes", &mut self.no_writes),
            ("allow-oom", &mut self.allow_oom),
            ("allow-stale", &mut self.allow_stale),
            ("no-cluster", &mut self.no_cluster),
            ("allow-cross-slot-keys", &mut self.allow_cross_slot_keys),
        ]
    }

    /// Returns the names of the flags that are set.
    pub fn names(mut self) -> impl Iterator<Item = &'static str> {
        let names = self.by_name().map(|(name, is_set)| is_set.then_some(name));
        names.into_iter().flatten()
    }

    /// Sets a flag by name. Returns `None` for an unknown name.
    pub(super) fn set(&mut self, name: &[u8]) -> Option<()> {
        let mut flags = self.by_name().into_iter();
        let (_, flag) = flags.find(|(known, _)| known.as_bytes() == name)?;
        *flag = true;
        Some(())
    }
}

/// Returns `code` without its shebang. The newline is kept to preserve line numbers.
pub(super) fn source(code: &[u8]) -> &[u8] {
    &code[shebang_line(code).map_or(0, <[u8]>::len)..]
}

fn shebang_line(code: &[u8]) -> Option<&[u8]> {
    let mut line = code.strip_prefix(b"#!")?.iter().take(MAX_LINE_BYTES);
    let len = line.position(|&byte| byte == b'\n')?;
    Some(&code[..2 + len])
}

/// Splits a shebang into its engine and options, removing quotes. Returns `None` if the line or a quote is unterminated.
fn parse(code: &[u8]) -> Option<(String, Vec<String>)> {
    let line = String::from_utf8_lossy(shebang_line(code)?);
    let quotes = ['"', '\''];
    let is_unterminated = |&quote: &char| line.matches(quote).count() % 2 == 1;
    if quotes.iter().any(is_unterminated) {
        return None;
    }
    let unquote = |word: &str| word.replace(quotes, "");
    let mut words = line.split_ascii_whitespace().map(unquote);
    Some((words.next()?.split_off(2), words.collect()))
}

/// Parses a script's flags. Returns `None` if the script has no shebang.
///
/// # Errors
/// Returns the error reply for an invalid shebang.
pub fn script_flags(body: &[u8]) -> Result<Option<Flags>, Reply> {
    if !body.starts_with(b"#!") {
        return Ok(None);
    }
    let (engine, options) = parse(body).ok_or_else(|| error_reply("Invalid script shebang"))?;
    if engine != "lua" {
        let text = format!("Unexpected engine in script shebang: #!{engine}");
        return Err(error_reply(text));
    }
    let mut flags = Flags::default();
    for option in options {
        let Some(names) = option.strip_prefix("flags=") else {
            return Err(error_reply(format!("Unknown lua shebang option: {option}")));
        };
        for name in names.split(',').filter(|_| !names.is_empty()) {
            let unknown = || error_reply(format!("Unexpected flag in script shebang: {name}"));
            flags.set(name.as_bytes()).ok_or_else(unknown)?;
        }
    }
    Ok(Some(flags))
}

pub(super) fn library_name(code: &[u8]) -> Result<String, Reply> {
    if !code.starts_with(b"#!") {
        return Err(error_reply("Missing library metadata"));
    }
    let (engine, options) = parse(code).ok_or_else(|| error_reply("Invalid library metadata"))?;
    let mut name = None;
    for option in &options {
        let pair = option.split_once('=');
        let Some((_, value)) = pair.filter(|(key, _)| key.eq_ignore_ascii_case("name")) else {
            let text = format!("Invalid metadata value given: {option}");
            return Err(error_reply(text));
        };
        if name.replace(value).is_some() {
            return Err(error_reply(
                "Invalid metadata value, name argument was given multiple times",
            ));
        }
    }
    let name = name.ok_or_else(|| error_reply("Library name was not given"))?;
    check_name(name).map_err(error_reply)?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(error_reply(format!("Engine '{engine}' not found")));
    }
    Ok(name.to_owned())
}

/// Validates a library or function name. Redis uses the same error message for both.
pub(super) fn check_name(name: &str) -> Result<(), &'static str> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if name.is_empty() || !name.bytes().all(is_valid) {
        return Err(
            "Library names can only contain letters, numbers, or underscores(_) \
                    and must be at least one character long",
        );
    }
    Ok(())
}
