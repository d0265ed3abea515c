//! CONFIG REWRITE: saves changed settings to the configuration file, and preserves the rest of the file.
//!
//! If that file is read-only, the changes go to a file in the data directory, which overrides it.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

use trilith_frontend::live_settings::{OUTPUT_LIMITS, PASSWORD, SAVE, is_quoted};
use trilith_redis::command::Reply;
use trilith_store::sorted::{sort_cold, sort_cold_by_key};

use crate::embedded::files::DataDir;
use crate::server::PasswordDigest;
use crate::server::config::Password;
use crate::server::config::file::{TextFile, override_path, parse};
use crate::server::config::live::{initial, option_of};
use crate::server::shared::Shared;

/// Saves the settings that have changed since startup, or that an earlier rewrite saved.
pub(crate) fn rewrite(
    shared: &Shared,
    dir: &DataDir,
    path: &Path,
    is_single_node: bool,
) -> Result<Reply, Reply> {
    let at_startup = initial(&shared.extension.config);
    let mut rewritten = shared.extension.rewrites.rewritten.lock();
    let mut changed: Vec<_> = (shared.settings.entries())
        .zip(at_startup.entries())
        .filter(|(current, before)| current != before || rewritten.contains(current.0))
        .map(|(current, _)| current)
        .collect();
    sort_cold(&mut changed, Ord::cmp);
    let written = current_password(shared, path, is_single_node).and_then(|password| {
        let password = password_entry(path, password)?;
        let all = [&changed[..], password.as_slice()].concat();
        // Either file may be in the data directory.
        dir.run(|_| write(path, &override_path(dir.path()), &all))
    });
    written.map_err(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot rewrite the configuration file");
        Reply::Error(format!("ERR Rewriting config file: {error}").into())
    })?;
    rewritten.extend(changed.iter().map(|(name, _)| *name));
    Ok(Reply::OK)
}

/// Returns the password from CONFIG SET, unless ACL SETUSER or another node has revoked it since. Fails if the file would
/// restore a revoked password at the next startup, which happens only on a single node.
fn current_password(
    shared: &Shared,
    path: &Path,
    is_single_node: bool,
) -> io::Result<Option<Password>> {
    let runtime_password = shared.extension.rewrites.password.lock().clone();
    let is_revoked = |password: &Password| {
        let digest = PasswordDigest::of(password.plaintext().as_bytes());
        let user = shared.hub.access.user("default");
        user.is_some_and(|user| !user.has_password(&digest))
    };
    let startup_password = shared.extension.config.access.requirepass.as_ref();
    let after_restart = runtime_password.as_ref().or(startup_password);
    if !after_restart.is_some_and(is_revoked) {
        return Ok(runtime_password);
    }
    if is_single_node && has_password(path)? {
        return Err(io::Error::other(
            "the requirepass in the file was revoked and would be valid again after a restart; \
             set the new password with CONFIG SET requirepass, or remove requirepass from the file",
        ));
    }
    Ok(None)
}

fn has_password(path: &Path) -> io::Result<bool> {
    let parsed =
        parse(&TextFile::read(path)?.text).map_err(|error| io::Error::other(error.to_string()))?;
    let mut entries = parsed.entries.iter();
    Ok(entries.any(|entry| entry.name == PASSWORD && !entry.value.is_empty()))
}

/// Returns the escaped new password if the file has a password that would override it at the next startup. Otherwise the
/// stored digest suffices, and no password is written in plain text.
fn password_entry(
    path: &Path,
    password: Option<Password>,
) -> io::Result<Option<(&'static str, String)>> {
    let Some(password) = password else {
        return Ok(None);
    };
    if !has_password(path)? {
        return Ok(None);
    }
    let text = password.plaintext();
    if text.contains(char::is_control) || text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(io::Error::other(
            "the new password has unprintable characters and cannot be saved; remove requirepass from the file",
        ));
    }
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    Ok(Some((PASSWORD, escaped)))
}

/// Writes to the configuration file, or to `override_file` if the configuration file is read-only. An existing
/// `override_file` takes precedence, so it is always the one to update.
fn write(path: &Path, override_file: &Path, changed: &[(&str, String)]) -> io::Result<()> {
    if !override_file.exists() {
        match update_file(path, changed, false) {
            Err(error) if is_read_only(&error) => {}
            outcome => return outcome,
        }
        tracing::info!(
            path = %override_file.display(),
            "configuration file is read-only, saving changes in the data directory"
        );
        let path = path.display();
        let header = format!("# Written by CONFIG REWRITE. These settings override {path}.\n");
        TextFile::create(override_file, &header)?;
    }
    update_file(override_file, changed, true)
}

fn is_read_only(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
    )
}

/// Updates the settings in a file. An empty password can prevent startup, so it is removed unless this file `overrides`
/// another.
fn update_file(path: &Path, changed: &[(&str, String)], overrides: bool) -> io::Result<()> {
    let mut file = TextFile::read(path)?;
    if changed.iter().any(|(name, _)| *name == PASSWORD) {
        file.text = without_user_lines(&file.text);
    }
    file.text = with_settings(&file.text, changed).map_err(io::Error::other)?;
    if !overrides && changed.contains(&(PASSWORD, String::new())) {
        file.text = without_password(file.text).map_err(io::Error::other)?;
    }
    file.write(path)
}

fn without_password(mut text: String) -> Result<String, String> {
    loop {
        let parsed = parse(&text).map_err(|error| error.to_string())?;
        let Some(entry) = parsed.entries.iter().find(|entry| entry.name == PASSWORD) else {
            return Ok(text);
        };
        text.replace_range(enclosing_line(&text, &entry.span), "");
    }
}

/// Removes `user` lines. Redis repeats `requirepass` as a `user default` line, which would contradict a new password.
fn without_user_lines(text: &str) -> String {
    let is_user = |line: &str| {
        let first = line.split_ascii_whitespace().next();
        first.is_some_and(|word| word.eq_ignore_ascii_case("user"))
    };
    let lines = text.split_inclusive(['\n', '\r']);
    lines.filter(|line| !is_user(line)).collect()
}

/// Returns `text` with the `changed` settings. Each replaces its existing value, or else is inserted after its
/// commented-out default, or else is appended.
fn with_settings(text: &str, changed: &[(&str, String)]) -> Result<String, String> {
    let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut new = text.to_owned();
    if !text.is_empty() && !text.ends_with('\n') {
        new += line_end;
    }
    let parsed = parse(text).map_err(|error| error.to_string())?;
    let separator = if parsed.is_redis { " " } else { " = " };
    let mut edits = Vec::new();
    for (name, value) in changed {
        let is_list = matches!(*name, SAVE | OUTPUT_LIMITS);
        // Redis would parse a quoted list as one argument.
        let is_unquoted_list = parsed.is_redis && is_list && !value.is_empty();
        let value = match is_quoted(name) && !is_unquoted_list {
            true => format!("\"{value}\""),
            false => value.clone(),
        };
        let option = option_of(name);
        let entry = parsed.entries.iter().find(|entry| entry.name == option);
        let name = if parsed.is_redis { name } else { option };
        if let (Some(entry), true) = (entry, is_list) {
            // Remove the earlier lines, which the last line would extend.
            let earlier = entry.earlier_spans.iter();
            edits.extend(earlier.map(|span| (enclosing_line(text, span), String::new())));
        }
        edits.push(match entry {
            Some(entry) => (entry.span.clone(), value),
            None => {
                let at = after_commented_default(text, name).unwrap_or(new.len());
                (at..at, format!("{name}{separator}{value}{line_end}"))
            }
        });
    }
    // Edit from the end, so that offsets stay valid. Insertions at the same offset stay sorted by name.
    edits.reverse();
    sort_cold_by_key(&mut edits, |(span, _)| std::cmp::Reverse(span.start));
    for (span, value) in edits {
        new.replace_range(span, &value);
    }
    Ok(new)
}

/// Returns the byte range of the line that contains `span`, including the line ending.
fn enclosing_line(text: &str, span: &Range<usize>) -> Range<usize> {
    let start = text[..span.start].rfind(['\n', '\r']);
    let rest = &text[span.end..];
    let end = match rest.find(['\n', '\r']) {
        Some(at) if rest[at..].starts_with("\r\n") => at + 2,
        Some(at) => at + 1,
        None => rest.len(),
    };
    start.map_or(0, |start| start + 1)..span.end + end
}

/// Returns the offset after the line where setting `name` is commented out, as in the `trilith config` template.
fn after_commented_default(text: &str, name: &str) -> Option<usize> {
    let mut at = 0;
    text.split_inclusive('\n').find_map(|line| {
        at += line.len();
        let rest = line.trim_start().strip_prefix('#')?.trim_start();
        let rest = rest.strip_prefix(name)?;
        let is_setting = rest.starts_with([' ', '=', '\t']) && line.ends_with('\n');
        is_setting.then_some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(text: &str) -> String {
        let changed = [
            ("maxmemory-clients", "100".to_owned()),
            ("slowlog-max-len", "7".to_owned()),
            ("timeout", "6".to_owned()),
        ];
        with_settings(text, &changed).unwrap()
    }

    #[test]
    fn changed_values_are_replaced_in_place() {
        assert_eq!(
            rewritten(
                "# Why.\nTimeout = \"5m\" # Long.\n\n# slowlog-max-len = 128\n# timeout-like = 1\n"
            ),
            "# Why.\nTimeout = 6 # Long.\n\n# slowlog-max-len = 128\nslowlog-max-len = 7\n# timeout-like = 1\n\
             maxmemory-clients = \"100\"\n"
        );
    }

    #[test]
    fn redis_conf_format_is_preserved() {
        assert_eq!(
            rewritten("port 1\r\ntimeout 5\r\ntimeout 300 # Long.\r\nslowlog-max-len \"9\""),
            "port 1\r\ntimeout 5\r\ntimeout 6 # Long.\r\nslowlog-max-len 7\r\nmaxmemory-clients \"100\"\r\n"
        );
    }

    #[test]
    fn multiple_save_lines_are_replaced_by_one() {
        for (text, expected) in [
            (
                "save 3600 1\r\nport 1\r\nsave 300 100\r\nsave 60 10000 # Often.\r\n",
                "port 1\r\nsave 900 1 60 5 # Often.\r\n",
            ),
            ("port 1\n", "port 1\nsave 900 1 60 5\n"),
            ("port = 1\nsave = 60\n", "port = 1\nsave = \"900 1 60 5\"\n"),
        ] {
            let rewritten = with_settings(text, &[("save", "900 1 60 5".to_owned())]).unwrap();
            assert_eq!(rewritten, expected);
        }
        let none = with_settings("save 60 1\nsave 5 1", &[("save", String::new())]).unwrap();
        assert_eq!(none, "save \"\"\n");
    }

    #[test]
    fn a_new_password_is_written_only_if_the_file_has_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("settings");
        let new = r#"a "b" \x41 #é"#;
        let written_by_redis = "requirepass foo\nuser default on \
            #2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae ~* &* +@all\n";
        for (text, had_password) in [
            ("requirepass = 'old'\n", true),
            (written_by_redis, true),
            ("port 1\n", false),
            ("requirepass \"\"\n", false),
        ] {
            std::fs::write(&path, text).unwrap();
            let entry = password_entry(&path, Some(Password::from_bytes(new.as_bytes()))).unwrap();
            update_file(&path, entry.as_slice(), false).unwrap();
            let parsed = parse(&std::fs::read_to_string(&path).unwrap()).unwrap();
            let found = parsed.entries.iter().find(|entry| entry.name == PASSWORD);
            let expected = if had_password { new } else { "" };
            assert_eq!(found.map_or("", |entry| &entry.value), expected, "{text}");
        }
    }

    #[test]
    fn a_cleared_password_is_removed_from_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("redis.conf");
        std::fs::write(&path, "requirepass a\nport 1\nrequirepass b\n").unwrap();
        update_file(&path, &[(PASSWORD, String::new())], false).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "port 1\n");
    }

    #[test]
    fn added_settings_can_be_parsed_again() {
        for text in ["", "port = 1", "port 1", "# port 1\n"] {
            let parsed = parse(&rewritten(text)).unwrap();
            let added = parsed.entries.iter().filter(|entry| entry.name != "port");
            assert_eq!(added.count(), 3, "{text:?}");
        }
    }
}
