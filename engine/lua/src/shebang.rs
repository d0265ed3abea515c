//! The first line of a script or library: `#!lua`, and options.

use trilith_redis::command::Reply;

use super::refusal;

/// A longer shebang is invalid. Its words take many times its size.
const LINE_BYTES_MAX: usize = 1 << 20;

/// What a script or function declares about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// It only reads.
    pub no_writes: bool,
    /// It may run when memory is full.
    pub allow_oom: bool,
    /// It may run on a stale replica.
    pub allow_stale: bool,
    /// It must not run in a cluster.
    pub no_cluster: bool,
    /// It may use keys of several slots.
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

    /// The names of those that are set.
    pub fn names(mut self) -> impl Iterator<Item = &'static str> {
        self.by_name()
            .map(|(name, is_set)| is_set.then_some(name))
            .into_iter()
            .flatten()
    }

    /// Sets a flag. `None` if there is none of this name.
    pub(super) fn set(&mut self, name: &[u8]) -> Option<()> {
        let (_, flag) = self
            .by_name()
            .into_iter()
            .find(|(known, _)| known.as_bytes() == name)?;
        *flag = true;
        Some(())
    }
}

/// `code` without its shebang. The line's end stays, so that line numbers do too.
pub(super) fn source(code: &[u8]) -> &[u8] {
    &code[line(code).map_or(0, <[u8]>::len)..]
}

fn line(code: &[u8]) -> Option<&[u8]> {
    let len = code
        .strip_prefix(b"#!")?
        .iter()
        .take(LINE_BYTES_MAX)
        .position(|&byte| byte == b'\n')?;
    Some(&code[..2 + len])
}

/// The engine and the options of a shebang, without quotes. `None` if the line or a quote does not end.
fn words(code: &[u8]) -> Option<(String, Vec<String>)> {
    let line = String::from_utf8_lossy(line(code)?);
    let quotes = ['"', '\''];
    if quotes
        .iter()
        .any(|&quote| line.matches(quote).count() % 2 == 1)
    {
        return None;
    }
    let mut words = line
        .split_ascii_whitespace()
        .map(|word| word.replace(quotes, ""));
    Some((words.next()?.split_off(2), words.collect()))
}

/// The flags of a script; `None` if it has no shebang.
///
/// # Errors
/// The reply to an invalid shebang.
pub fn script_flags(body: &[u8]) -> Result<Option<Flags>, Reply> {
    if !body.starts_with(b"#!") {
        return Ok(None);
    }
    let (engine, options) = words(body).ok_or_else(|| refusal("Invalid script shebang"))?;
    if engine != "lua" {
        return Err(refusal(format!(
            "Unexpected engine in script shebang: #!{engine}"
        )));
    }
    let mut flags = Flags::default();
    for option in options {
        let Some(names) = option.strip_prefix("flags=") else {
            return Err(refusal(format!("Unknown lua shebang option: {option}")));
        };
        for name in names.split(',').filter(|_| !names.is_empty()) {
            flags
                .set(name.as_bytes())
                .ok_or_else(|| refusal(format!("Unexpected flag in script shebang: {name}")))?;
        }
    }
    Ok(Some(flags))
}

pub(super) fn library_name(code: &[u8]) -> Result<String, Reply> {
    if !code.starts_with(b"#!") {
        return Err(refusal("Missing library metadata"));
    }
    let (engine, options) = words(code).ok_or_else(|| refusal("Invalid library metadata"))?;
    let mut name = None;
    for option in &options {
        let Some((_, value)) = option
            .split_once('=')
            .filter(|(key, _)| key.eq_ignore_ascii_case("name"))
        else {
            return Err(refusal(format!("Invalid metadata value given: {option}")));
        };
        if name.replace(value).is_some() {
            return Err(refusal(
                "Invalid metadata value, name argument was given multiple times",
            ));
        }
    }
    let name = name.ok_or_else(|| refusal("Library name was not given"))?;
    check_name(name).map_err(refusal)?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(refusal(format!("Engine '{engine}' not found")));
    }
    Ok(name.to_owned())
}

/// Checks the name of a library or function. Redis has one text for both.
pub(super) fn check_name(name: &str) -> Result<(), &'static str> {
    if name.is_empty()
        || !name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    {
        return Err(
            "Library names can only contain letters, numbers, or underscores(_) \
                    and must be at least one character long",
        );
    }
    Ok(())
}
