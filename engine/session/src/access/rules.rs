//! The rules of ACL SETUSER, each of which modifies one property of a user. Error messages match Redis's.

use std::fmt;

use super::password::Digest;
use super::selector::{KeyAccess, KeyPattern, Selector};
use super::user::User;

/// An error in a user's ACL rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleError {
    /// A rule is invalid.
    InvalidRule {
        /// The rule, with any password redacted.
        rule: String,
        /// The error message.
        reason: &'static str,
    },
    /// A selector lacks its closing parenthesis.
    UnmatchedParenthesis(String),
}

/// The result of one rule. The error is Redis's message.
type RuleResult = Result<(), &'static str>;

const SYNTAX: &str = "Syntax error";
const UNKNOWN_NAME: &str = "Unknown command or category name in ACL";
const KEY_AFTER_ALL: &str = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const CHANNEL_AFTER_ALL: &str = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels";
const DATABASES_UNSUPPORTED: &str =
    "Users cannot be restricted to databases. Use key patterns instead";
const NO_SUCH_PASSWORD: &str = "The password you are trying to remove from the user does not exist";
const BAD_DIGEST: &str = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";

impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidRule { rule, reason } => {
                write!(f, "Error in ACL SETUSER modifier '{rule}': {reason}")
            }
            Self::UnmatchedParenthesis(start) => write!(
                f,
                "Unmatched parenthesis in acl selector starting at '{start}'."
            ),
        }
    }
}

/// Groups arguments into rules, joining the parts of a parenthesised selector that contains spaces.
pub fn join_selectors(args: &[String]) -> Result<Vec<String>, RuleError> {
    let mut rules: Vec<String> = Vec::new();
    let mut open: Option<(String, &String)> = None;
    for arg in args {
        let (text, first) = match open.take() {
            Some((text, first)) => (format!("{text} {arg}"), first),
            None if arg.starts_with('(') => (arg.clone(), arg),
            None => {
                rules.push(arg.clone());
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
        Some((_, first)) => Err(RuleError::UnmatchedParenthesis(first.clone())),
    }
}

/// Applies one rule to a user.
///
/// # Errors
/// The rule is invalid. The user may have been partially modified.
pub fn apply(user: &mut User, rule: &str) -> Result<(), RuleError> {
    apply_user_rule(user, rule).map_err(|reason| RuleError::InvalidRule {
        // Never echo a password.
        rule: match rule.as_bytes() {
            [sign @ (b'>' | b'<'), ..] => format!("{}(redacted)", char::from(*sign)),
            _ => rule.to_owned(),
        },
        reason,
    })
}

fn apply_user_rule(user: &mut User, rule: &str) -> RuleResult {
    match rule.to_ascii_lowercase().as_str() {
        "on" => user.is_enabled = true,
        "off" => user.is_enabled = false,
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
        // RESTORE payloads are always validated.
        "sanitize-payload" | "skip-sanitize-payload" => {}
        _ => return apply_prefixed_user_rule(user, rule),
    }
    Ok(())
}

fn apply_prefixed_user_rule(user: &mut User, rule: &str) -> RuleResult {
    let mut chars = rule.chars();
    let (prefix, rest) = (chars.next(), chars.as_str());
    let digest = || Digest::parse(rest).ok_or(BAD_DIGEST);
    match prefix {
        Some('>') => add_password(user, Digest::of(rest.as_bytes())),
        Some('#') => add_password(user, digest()?),
        Some('<') => remove_password(user, Digest::of(rest.as_bytes()))?,
        Some('!') => remove_password(user, digest()?)?,
        Some('(') => {
            let rules = rest.strip_suffix(')').ok_or(SYNTAX)?;
            let mut selector = Selector::none();
            for rule in rules.split_ascii_whitespace() {
                apply_selector_rule(&mut selector, rule)?;
            }
            user.selectors.push(selector);
        }
        _ => apply_selector_rule(&mut user.selectors[0], rule)?,
    }
    Ok(())
}

fn add_password(user: &mut User, password: Digest) {
    user.needs_no_password = false;
    if !user.passwords.contains(&password) {
        user.passwords.push(password);
    }
}

fn remove_password(user: &mut User, password: Digest) -> RuleResult {
    let count = user.passwords.len();
    user.passwords.retain(|digest| *digest != password);
    if user.passwords.len() == count {
        return Err(NO_SUCH_PASSWORD);
    }
    Ok(())
}

/// Applies a rule about commands, keys or channels.
fn apply_selector_rule(selector: &mut Selector, rule: &str) -> RuleResult {
    match rule.to_ascii_lowercase().as_str() {
        "allkeys" | "~*" => selector.keys = None,
        "resetkeys" => selector.keys = Some(Vec::new()),
        "allchannels" | "&*" => selector.channels = None,
        "resetchannels" => selector.channels = Some(Vec::new()),
        // Valkey writes `alldbs` for every user. Ignoring the other database rules would grant too much.
        "alldbs" => {}
        rule if rule == "resetdbs" || rule.starts_with("db=") => return Err(DATABASES_UNSUPPORTED),
        "allcommands" => return apply_command_rule(selector, true, "@all"),
        "nocommands" => return apply_command_rule(selector, false, "@all"),
        _ => return apply_prefixed_selector_rule(selector, rule),
    }
    Ok(())
}

fn apply_command_rule(selector: &mut Selector, allow: bool, target: &str) -> RuleResult {
    let changed = selector.commands.apply_rule(allow, target);
    changed.map_err(|_unknown| UNKNOWN_NAME)
}

fn apply_prefixed_selector_rule(selector: &mut Selector, rule: &str) -> RuleResult {
    let mut chars = rule.chars();
    let (prefix, rest) = (chars.next(), chars.as_str());
    if rest.contains(|c: char| c.is_ascii_whitespace() || c == '\0') {
        return Err(SYNTAX);
    }
    match prefix {
        Some('+') => apply_command_rule(selector, true, rest),
        Some('-') => apply_command_rule(selector, false, rest),
        Some('~') => add_key_pattern(selector, rest, KeyAccess::READ_WRITE),
        Some('%') => {
            let (flags, glob) = rest.split_once('~').ok_or(SYNTAX)?;
            let flags = flags.to_ascii_uppercase();
            let allows = KeyAccess {
                reads: flags.contains('R'),
                writes: flags.contains('W'),
            };
            if flags.is_empty() || !flags.chars().all(|flag| matches!(flag, 'R' | 'W')) {
                return Err(SYNTAX);
            }
            add_key_pattern(selector, glob, allows)
        }
        Some('&') => {
            let patterns = selector.channels.as_mut().ok_or(CHANNEL_AFTER_ALL)?;
            if !patterns.iter().any(|existing| existing == rest) {
                patterns.push(rest.to_owned());
            }
            Ok(())
        }
        _ => Err(SYNTAX),
    }
}

fn add_key_pattern(selector: &mut Selector, glob: &str, allows: KeyAccess) -> RuleResult {
    let patterns = selector.keys.as_mut().ok_or(KEY_AFTER_ALL)?;
    match patterns.iter_mut().find(|existing| existing.glob == glob) {
        Some(existing) => {
            existing.allows.reads |= allows.reads;
            existing.allows.writes |= allows.writes;
        }
        None => patterns.push(KeyPattern {
            glob: glob.to_owned(),
            allows,
        }),
    }
    Ok(())
}
