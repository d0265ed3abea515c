//! The rules of ACL SETUSER: each changes one thing of a user. The texts of mistakes are Redis's.

use std::fmt;

use super::password::Digest;
use super::selector::{KeyPattern, Selector, Use};
use super::user::User;

/// Why a user was not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// What is wrong with a rule.
    Rule {
        /// The rule; without the password, if it has one.
        rule: String,
        /// What is wrong.
        what: &'static str,
    },
    /// A parenthesis is not closed.
    Unmatched(String),
}

const SYNTAX: &str = "Syntax error";
const UNKNOWN: &str = "Unknown command or category name in ACL";
const KEY_AFTER_ALL: &str = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const CHANNEL_AFTER_ALL: &str = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels";
const DATABASES: &str = "Users cannot be restricted to databases. Use key patterns instead";
const NO_SUCH_PASSWORD: &str = "The password you are trying to remove from the user does not exist";
const BAD_DIGEST: &str = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule { rule, what } => {
                write!(f, "Error in ACL SETUSER modifier '{rule}': {what}")
            }
            Self::Unmatched(start) => {
                write!(
                    f,
                    "Unmatched parenthesis in acl selector starting at '{start}'."
                )
            }
        }
    }
}

/// The rules that words stand for: a selector may have blanks between its parentheses.
pub fn join_selectors(words: &[String]) -> Result<Vec<String>, Mistake> {
    let mut rules: Vec<String> = Vec::new();
    let mut open: Option<(String, &String)> = None;
    for word in words {
        let (text, first) = match open.take() {
            Some((text, first)) => (format!("{text} {word}"), first),
            None if word.starts_with('(') => (word.clone(), word),
            None => {
                rules.push(word.clone());
                continue;
            }
        };
        if text.ends_with(')') {
            rules.push(text);
        } else {
            open = Some((text, first));
        }
    }
    match open {
        None => Ok(rules),
        Some((_, first)) => Err(Mistake::Unmatched(first.clone())),
    }
}

/// Carries one rule out.
///
/// # Errors
/// It makes no sense. The user may have been changed in part.
pub fn apply(user: &mut User, rule: &str) -> Result<(), Mistake> {
    change(user, rule).map_err(|what| Mistake::Rule {
        // No password is repeated.
        rule: match rule.as_bytes() {
            [sign @ (b'>' | b'<'), ..] => format!("{}(redacted)", char::from(*sign)),
            _ => rule.to_owned(),
        },
        what,
    })
}

fn change(user: &mut User, rule: &str) -> Result<(), &'static str> {
    match rule.to_ascii_lowercase().as_str() {
        "on" => user.is_on = true,
        "off" => user.is_on = false,
        "nopass" => {
            user.needs_no_password = true;
            user.passwords.clear();
        }
        "resetpass" => {
            user.needs_no_password = false;
            user.passwords.clear();
        }
        "reset" => *user = User::new(&user.name),
        "clearselectors" => user.selectors.truncate(1),
        // What RESTORE takes is always looked at.
        "sanitize-payload" | "skip-sanitize-payload" => {}
        _ => return change_by_sign(user, rule),
    }
    Ok(())
}

fn change_by_sign(user: &mut User, rule: &str) -> Result<(), &'static str> {
    let mut pushes = rule.chars();
    let (sign, rest) = (pushes.next(), pushes.as_str());
    let digest = || Digest::parse(rest).ok_or(BAD_DIGEST);
    match sign {
        Some('>') => add(user, Digest::of(rest.as_bytes())),
        Some('#') => add(user, digest()?),
        Some('<') => remove(user, Digest::of(rest.as_bytes()))?,
        Some('!') => remove(user, digest()?)?,
        Some('(') => {
            let rules = rest.strip_suffix(')').ok_or(SYNTAX)?;
            let mut selector = Selector::none();
            for rule in rules.split_ascii_whitespace() {
                permit(&mut selector, rule)?;
            }
            user.selectors.push(selector);
        }
        _ => permit(&mut user.selectors[0], rule)?,
    }
    Ok(())
}

fn add(user: &mut User, password: Digest) {
    user.needs_no_password = false;
    if !user.passwords.contains(&password) {
        user.passwords.push(password);
    }
}

fn remove(user: &mut User, password: Digest) -> Result<(), &'static str> {
    let count = user.passwords.len();
    user.passwords.retain(|kept| *kept != password);
    if user.passwords.len() == count {
        return Err(NO_SUCH_PASSWORD);
    }
    Ok(())
}

/// A rule about commands, keys or channels.
fn permit(selector: &mut Selector, rule: &str) -> Result<(), &'static str> {
    match rule.to_ascii_lowercase().as_str() {
        "allkeys" | "~*" => selector.keys = None,
        "resetkeys" => selector.keys = Some(Vec::new()),
        "allchannels" | "&*" => selector.channels = None,
        "resetchannels" => selector.channels = Some(Vec::new()),
        // Valkey writes the first for every user. Ignoring the others would grant too much.
        "alldbs" => {}
        rule if rule == "resetdbs" || rule.starts_with("db=") => return Err(DATABASES),
        "allcommands" => return command(selector, true, "@all"),
        "nocommands" => return command(selector, false, "@all"),
        _ => return permit_by_sign(selector, rule),
    }
    Ok(())
}

fn command(selector: &mut Selector, allow: bool, target: &str) -> Result<(), &'static str> {
    let changed = selector.commands.change(allow, target);
    changed.map_err(|_unknown| UNKNOWN)
}

fn permit_by_sign(selector: &mut Selector, rule: &str) -> Result<(), &'static str> {
    let mut pushes = rule.chars();
    let (sign, rest) = (pushes.next(), pushes.as_str());
    if rest.contains(|push: char| push.is_ascii_whitespace() || push == '\0') {
        return Err(SYNTAX);
    }
    match sign {
        Some('+') => command(selector, true, rest),
        Some('-') => command(selector, false, rest),
        Some('~') => add_keys(selector, rest, Use::ANY),
        Some('%') => {
            let (pushes, glob) = rest.split_once('~').ok_or(SYNTAX)?;
            let pushes = pushes.to_ascii_uppercase();
            let allows = Use {
                reads: pushes.contains('R'),
                writes: pushes.contains('W'),
            };
            if pushes.is_empty() || !pushes.chars().all(|push| matches!(push, 'R' | 'W')) {
                return Err(SYNTAX);
            }
            add_keys(selector, glob, allows)
        }
        Some('&') => {
            let patterns = selector.channels.as_mut().ok_or(CHANNEL_AFTER_ALL)?;
            if !patterns.iter().any(|known| known == rest) {
                patterns.push(rest.to_owned());
            }
            Ok(())
        }
        _ => Err(SYNTAX),
    }
}

fn add_keys(selector: &mut Selector, glob: &str, allows: Use) -> Result<(), &'static str> {
    let patterns = selector.keys.as_mut().ok_or(KEY_AFTER_ALL)?;
    match patterns.iter_mut().find(|known| known.glob == glob) {
        Some(known) => {
            known.allows.reads |= allows.reads;
            known.allows.writes |= allows.writes;
        }
        None => patterns.push(KeyPattern {
            glob: glob.to_owned(),
            allows,
        }),
    }
    Ok(())
}
