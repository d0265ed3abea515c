//! CONFIG REWRITE: what was changed goes to the file that the node was started with. Everything else in it stays.
//!
//! Where the node may only read that file, a file in its own directory takes what was changed, and counts before the
//! other.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

use trilith::command::Reply;
use trilith::sorted::{sort_cold, sort_cold_by_key};

use super::live::{initial, option_of};
use crate::files::DataDir;
use crate::server::PasswordDigest;
use crate::server::config::Password;
use crate::server::config_file::{Text, read, rewritten_in};
use crate::server::shared::Shared;
use trilith_frontend::live_settings::{OUTPUT_LIMITS, PASSWORD, SAVE, is_quoted};

/// Writes settings that differ from how the node was started. `is_alone` if the node is the whole cluster.
pub(crate) fn rewrite(
    shared: &Shared,
    dir: &DataDir,
    path: &Path,
    is_alone: bool,
) -> Result<Reply, Reply> {
    let started = initial(&shared.extension.config);
    let mut rewritten = shared.extension.rewrites.rewritten.lock();
    let mut changed: Vec<_> = (shared.settings.entries())
        .zip(started.entries())
        .filter(|(now, before)| now != before || rewritten.contains(now.0))
        .map(|(now, _)| now)
        .collect();
    sort_cold(&mut changed, Ord::cmp);
    let written = current_password(shared, path, is_alone).and_then(|password| {
        let password = password_entry(path, password)?;
        let all = [&changed[..], password.as_slice()].concat();
        // Either file may be in the data directory.
        dir.run(|_| write(path, &rewritten_in(dir.path()), &all))
    });
    written.map_err(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot rewrite the configuration file");
        Reply::Error(format!("ERR Rewriting config file: {error}").into())
    })?;
    rewritten.extend(changed.iter().map(|(name, _)| *name));
    Ok(Reply::OK)
}

/// The password from CONFIG SET, unless ACL SETUSER or another node has revoked it since. Fails if the file would bring
/// a revoked password back at the next start, which it does only on a node that is the whole cluster.
fn current_password(shared: &Shared, path: &Path, is_alone: bool) -> io::Result<Option<Password>> {
    let set = shared.extension.rewrites.password.lock().clone();
    let is_revoked = |password: &Password| {
        let digest = PasswordDigest::of(password.reveal().as_bytes());
        let user = shared.hub.access.user("default");
        user.is_some_and(|user| !user.has_password(&digest))
    };
    let next = set
        .as_ref()
        .or(shared.extension.config.access.requirepass.as_ref());
    if !next.is_some_and(is_revoked) {
        return Ok(set);
    }
    if is_alone && has_password(path)? {
        return Err(io::Error::other(
            "the requirepass in the file was revoked and would be valid again after a restart; \
             set the new password with CONFIG SET requirepass, or remove requirepass from the file",
        ));
    }
    Ok(None)
}

fn has_password(path: &Path) -> io::Result<bool> {
    let content =
        read(&Text::read(path)?.text).map_err(|wrong| io::Error::other(wrong.to_string()))?;
    let mut entries = content.entries.iter();
    Ok(entries.any(|entry| entry.name == PASSWORD && !entry.value.is_empty()))
}

/// The new password, escaped, if the file has one that would replace it at the next start. Otherwise its stored digest
/// is enough, and no password is written in plain text.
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
    let text = password.reveal();
    if text.contains(|character: char| {
        character.is_control() || character == char::REPLACEMENT_CHARACTER
    }) {
        return Err(io::Error::other(
            "the new password has unprintable characters and cannot be saved; remove requirepass from the file",
        ));
    }
    Ok(Some((
        PASSWORD,
        text.replace('\\', "\\\\").replace('"', "\\\""),
    )))
}

/// Writes to the file of settings, or to the one `beside` the store. Where there is that one, it counts before the
/// other, so it has to be the one that is changed.
fn write(path: &Path, beside: &Path, changed: &[(&str, String)]) -> io::Result<()> {
    if !beside.exists() {
        match replace(path, changed, false) {
            Err(error) if is_read_only(&error) => {}
            outcome => return outcome,
        }
        tracing::info!(
            path = %beside.display(),
            "configuration file is read-only, saving changes in the data directory"
        );
        Text::begin(
            beside,
            &format!(
                "# Written by CONFIG REWRITE. These settings override {}.\n",
                path.display()
            ),
        )?;
    }
    replace(beside, changed, true)
}

fn is_read_only(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
    )
}

/// An empty password is removed from the file, as it can refuse the next start, unless it `overrides` another file's.
fn replace(path: &Path, changed: &[(&str, String)], overrides: bool) -> io::Result<()> {
    let mut file = Text::read(path)?;
    if changed.iter().any(|(name, _)| *name == PASSWORD) {
        file.text = without_user_lines(&file.text);
    }
    file.text = with(&file.text, changed).map_err(io::Error::other)?;
    if !overrides && changed.contains(&(PASSWORD, String::new())) {
        file.text = without_password(file.text).map_err(io::Error::other)?;
    }
    file.write(path)
}

fn without_password(mut text: String) -> Result<String, String> {
    loop {
        let content = read(&text).map_err(|wrong| wrong.to_string())?;
        let Some(entry) = content.entries.iter().find(|entry| entry.name == PASSWORD) else {
            return Ok(text);
        };
        text.replace_range(line_around(&text, &entry.at), "");
    }
}

/// Redis repeats `requirepass` as a line for the user `default`, which would contradict a new password.
fn without_user_lines(text: &str) -> String {
    let is_user = |line: &str| {
        line.split_ascii_whitespace()
            .next()
            .is_some_and(|word| word.eq_ignore_ascii_case("user"))
    };
    text.split_inclusive(['\n', '\r'])
        .filter(|line| !is_user(line))
        .collect()
}

/// The text with these settings: in the places of their values if it has them, else behind the line that has their
/// default as a comment, else at its end.
fn with(text: &str, changed: &[(&str, String)]) -> Result<String, String> {
    let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut new = text.to_owned();
    if !text.is_empty() && !text.ends_with('\n') {
        new += line_end;
    }
    let content = read(text).map_err(|wrong| wrong.to_string())?;
    let between = if content.is_redis { " " } else { " = " };
    let mut edits = Vec::new();
    for (name, value) in changed {
        let is_list = matches!(*name, SAVE | OUTPUT_LIMITS);
        // Redis takes a list in quotes for one word.
        let is_bare = content.is_redis && is_list && !value.is_empty();
        let value = match is_quoted(name) && !is_bare {
            true => format!("\"{value}\""),
            false => value.clone(),
        };
        let option = option_of(name);
        let entry = content.entries.iter().find(|entry| entry.name == option);
        let name = if content.is_redis { name } else { option };
        if let (Some(entry), true) = (entry, is_list) {
            // The last line would add to them.
            let earlier = entry.earlier.iter();
            edits.extend(earlier.map(|at| (line_around(text, at), String::new())));
        }
        edits.push(match (entry, behind_comment(text, name)) {
            (Some(entry), _) => (entry.at.clone(), value),
            (None, Some(at)) => (at..at, format!("{name}{between}{value}{line_end}")),
            (None, None) => (
                new.len()..new.len(),
                format!("{name}{between}{value}{line_end}"),
            ),
        });
    }
    // From the end on, so that places stay; what is added at one place comes in the order of its names.
    edits.reverse();
    sort_cold_by_key(&mut edits, |(at, _)| std::cmp::Reverse(at.start));
    for (at, value) in edits {
        new.replace_range(at, &value);
    }
    Ok(new)
}

/// The whole line that something is in, with its end.
fn line_around(text: &str, at: &Range<usize>) -> Range<usize> {
    let start = text[..at.start].rfind(['\n', '\r']);
    let rest = &text[at.end..];
    let end = rest.find(['\n', '\r']).map_or(rest.len(), |end| {
        end + if rest[end..].starts_with("\r\n") {
            2
        } else {
            1
        }
    });
    start.map_or(0, |start| start + 1)..at.end + end
}

/// Where the line ends that has a setting as a comment, as in the page that `trilith config` prints.
fn behind_comment(text: &str, name: &str) -> Option<usize> {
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
        with(text, &changed).unwrap()
    }

    #[test]
    fn what_was_changed_takes_the_place_of_what_was_there() {
        assert_eq!(
            rewritten(
                "# Why.\nTimeout = \"5m\" # Long.\n\n# slowlog-max-len = 128\n# timeout-like = 1\n"
            ),
            "# Why.\nTimeout = 6 # Long.\n\n# slowlog-max-len = 128\nslowlog-max-len = 7\n# timeout-like = 1\n\
             maxmemory-clients = \"100\"\n"
        );
    }

    #[test]
    fn a_redis_conf_stays_one() {
        assert_eq!(
            rewritten("port 1\r\ntimeout 5\r\ntimeout 300 # Long.\r\nslowlog-max-len \"9\""),
            "port 1\r\ntimeout 5\r\ntimeout 6 # Long.\r\nslowlog-max-len 7\r\nmaxmemory-clients \"100\"\r\n"
        );
    }

    #[test]
    fn points_of_several_lines_become_those_that_were_set() {
        for (text, wanted) in [
            (
                "save 3600 1\r\nport 1\r\nsave 300 100\r\nsave 60 10000 # Often.\r\n",
                "port 1\r\nsave 900 1 60 5 # Often.\r\n",
            ),
            ("port 1\n", "port 1\nsave 900 1 60 5\n"),
            ("port = 1\nsave = 60\n", "port = 1\nsave = \"900 1 60 5\"\n"),
        ] {
            let rewritten = with(text, &[("save", "900 1 60 5".to_owned())]).unwrap();
            assert_eq!(rewritten, wanted);
        }
        let none = with("save 60 1\nsave 5 1", &[("save", String::new())]).unwrap();
        assert_eq!(none, "save \"\"\n");
    }

    #[test]
    fn a_new_password_replaces_the_one_in_the_file_and_is_not_added_to_others() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("settings");
        let new = r#"a "b" \x41 #é"#;
        let of_redis = "requirepass foo\nuser default on \
            #2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae ~* &* +@all\n";
        for (text, has_one) in [
            ("requirepass = 'old'\n", true),
            (of_redis, true),
            ("port 1\n", false),
            ("requirepass \"\"\n", false),
        ] {
            std::fs::write(&path, text).unwrap();
            let entry = password_entry(&path, Some(Password::of_bytes(new.as_bytes()))).unwrap();
            replace(&path, entry.as_slice(), false).unwrap();
            let content = read(&std::fs::read_to_string(&path).unwrap()).unwrap();
            let found = content.entries.iter().find(|entry| entry.name == PASSWORD);
            assert_eq!(
                found.map_or("", |entry| &entry.value),
                if has_one { new } else { "" },
                "{text}"
            );
        }
    }

    #[test]
    fn a_password_that_was_removed_leaves_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("redis.conf");
        std::fs::write(&path, "requirepass a\nport 1\nrequirepass b\n").unwrap();
        replace(&path, &[(PASSWORD, String::new())], false).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "port 1\n");
    }

    #[test]
    fn what_is_added_can_be_read_again() {
        for text in ["", "port = 1", "port 1", "# port 1\n"] {
            let content = read(&rewritten(text)).unwrap();
            let added = content.entries.iter().filter(|entry| entry.name != "port");
            assert_eq!(added.count(), 3, "{text:?}");
        }
    }
}
