//! Translates `redis.conf` directives to Trilith's settings, and lists the directives that have no equivalent.

use trilith_frontend::archive::SavePoints;
use trilith_frontend::live_settings::{
    IGNORED, IgnoredSetting, OutputLimits, PERCENTILES, canonical_name,
};
use trilith_session::access::default_user_rules;

use super::redis_format::Directive;
use super::{Entry, ParseError, security};

/// The result of translating a `redis.conf`.
#[derive(Debug, Default)]
pub struct Translation {
    pub entries: Vec<Entry>,
    /// The directives that are not applied: the name, the line number, and the reason unless it is obvious.
    pub ignored: Vec<String>,
}

/// The subdirectory of Redis's `dir` that holds the store, to keep it apart from a Redis server's files.
const DATA_SUBDIRECTORY: &str = "trilith-data";

/// Redis directives that have another name in Trilith, or are rejected.
const REDIS_ONLY: [&str; 5] = ["user", "include", "maxmemory", "loglevel", "dir"];

/// Translates directives, including those with another name or meaning in Redis. `known` lists Trilith's settings.
pub fn translate(directives: &[Directive], known: &[&str]) -> Result<Translation, ParseError> {
    let mut translation = Translation::default();
    for directive in directives {
        let setting = match directive.name.as_str() {
            "port" | "tls-port" => translate_port(directive, directives, &mut translation),
            "user" => check_user(directive, directives).map(|()| None),
            "save" => translation
                .save_points(&directive.args)
                .map(|points| Some(("save", points))),
            "tls-cert-file" | "tls-key-file" | "tls-ca-cert-file" if is_tls_off(directives) => {
                translation.ignore(directive, "");
                Ok(None)
            }
            _ => match rejection(directive, directives, known) {
                Some(message) => Err(message),
                None => translation.apply(directive, known),
            },
        };
        match setting {
            Ok(Some((name, value))) => translation.push(directive, name, value),
            Ok(None) => {}
            Err(message) => return Err(ParseError::new(directive.line, message)),
        }
    }
    Ok(translation)
}

/// Returns an error message if a directive is unsupported or misspelt and must not be ignored.
fn rejection(directive: &Directive, directives: &[Directive], known: &[&str]) -> Option<String> {
    let name = directive.name.as_str();
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    match name {
        "include" => {
            Some("`include` is not supported: copy the included settings into this file".to_owned())
        }
        _ if !name.bytes().all(is_name) => Some(format!(
            "`{}` is not a valid setting name",
            name.escape_debug()
        )),
        _ if known.contains(&name) || REDIS_ONLY.contains(&name) => None,
        _ => suggest(name, known)
            .map(|suggestion| format!("unknown setting `{name}`; did you mean `{suggestion}`?"))
            .or_else(|| security::rejection(directive, directives, known)),
    }
}

/// Whether the file turns TLS for clients off explicitly.
fn is_tls_off(directives: &[Directive]) -> bool {
    let port = directives.iter().rfind(|line| line.name == "tls-port");
    port.is_some_and(|port| port.args == ["0"])
}

/// Accepts only the `user default` line that Redis writes for `requirepass`. Other users belong in an ACL file.
fn check_user(directive: &Directive, directives: &[Directive]) -> Result<(), String> {
    let password = directives.iter().rfind(|line| line.name == "requirepass");
    let password = password.and_then(|password| password.args.first());
    let default_rules = default_user_rules(password.map_or(b"", |password| password.as_bytes()));
    let mut rules = directive.args.clone();
    rules.retain(|rule| rule != "sanitize-payload" && rule != "alldbs");
    if rules.join(" ") == format!("default {default_rules}") {
        return Ok(());
    }
    Err("`user` is not supported here: move the users to an ACL file and set `aclfile`".to_owned())
}

/// Translates `port` or `tls-port`. A node always has a client port, so `port 0` sets it to the TLS port.
fn translate_port(
    directive: &Directive,
    directives: &[Directive],
    translation: &mut Translation,
) -> Result<Option<(&'static str, String)>, String> {
    let last = |name: &str| directives.iter().rfind(|line| line.name == name);
    let is_off = |port: &Directive| port.args == ["0"];
    let [value] = &directive.args[..] else {
        let (name, count) = (&directive.name, directive.args.len());
        return Err(format!("`{name}` takes one value, got {count}"));
    };
    if directive.name == "tls-port" {
        if last("port").is_some_and(is_off) && !is_off(directive) {
            translation.push(directive, "port", value.clone());
        }
        return Ok((!is_off(directive)).then(|| ("tls-port", value.clone())));
    }
    let tls_port = last("tls-port").filter(|port| !is_off(port));
    match (is_off(directive), tls_port) {
        (false, _) => Ok(Some(("port", value.clone()))),
        (true, Some(tls_port)) => Ok(Some(("port", tls_port.args.join(" ")))),
        (true, None) => {
            Err("`port 0` requires `tls-port`: a node must listen on a TCP port".to_owned())
        }
    }
}

impl Translation {
    /// Returns the setting and value that a directive maps to, or `None` if it sets nothing.
    fn apply<'a>(
        &mut self,
        directive: &'a Directive,
        known: &[&str],
    ) -> Result<Option<(&'a str, String)>, String> {
        let Directive { name, args, .. } = directive;
        Ok(Some(match (canonical_name(name), &args[..]) {
            ("bind", [first, rest @ ..]) => {
                if !rest.is_empty() {
                    let reason = format!("{}: only the first address is used", rest.join(" "));
                    self.ignore(directive, &reason);
                }
                ("bind", bind_address(first))
            }
            ("dir", [directory]) => {
                let directory = directory.trim_end_matches('/');
                ("data", format!("{directory}/{DATA_SUBDIRECTORY}"))
            }
            ("databases", [count]) if count == "16" => return Ok(None),
            // Policies of Redis 8.6 and later, which must not prevent startup.
            ("maxmemory-policy", [policy]) if policy.ends_with("-lrm") => {
                self.ignore(directive, "");
                return Ok(None);
            }
            ("loglevel", [level]) => ("log-level", level.clone()),
            (name @ ("tls-protocols" | PERCENTILES), [_, ..]) => (name, args.join(" ")),
            (name @ "client-output-buffer-limit", [_, ..]) => {
                // Each client class usually has a line of its own, so append to the earlier value.
                let args = args.join(" ");
                OutputLimits::parse(&args).map_err(|message| format!("`{name}`: {message}"))?;
                let previous = self.entries.iter().find(|entry| entry.name == name);
                let previous = previous.map_or("", |entry| &entry.value);
                (name, format!("{previous} {args}"))
            }
            ("maxmemory", [size]) if size != "0" => ("memory", size.clone()),
            ("maxmemory", [_]) => {
                self.ignore(directive, "0: the memory budget cannot be unlimited");
                return Ok(None);
            }
            // Skip the invalid value: other versions of Redis may accept it, and the setting has no effect here.
            (name, args) if is_invalid_and_ignored(name, args) => {
                self.ignore(directive, "");
                return Ok(None);
            }
            (name, [value]) if known.contains(&name) => (name, value.clone()),
            (name, args) if known.contains(&name) => {
                return Err(format!("`{name}` takes one value, got {}", args.len()));
            }
            _ => {
                self.ignore(directive, "");
                return Ok(None);
            }
        }))
    }

    /// Returns the save points so far, extended by the pairs of seconds and changes in `args`. "" clears them.
    fn save_points(&self, args: &[String]) -> Result<String, String> {
        let has_args = !args.is_empty();
        let args = args.join(" ");
        // Trilith's own format accepts a single number, but Redis does not.
        let is_even = args.split_ascii_whitespace().count().is_multiple_of(2);
        if !has_args || !is_even || SavePoints::parse(&args).is_err() {
            return Err(
                "`save` takes pairs of seconds and changes, such as 3600 1, or \"\"".to_owned(),
            );
        }
        let mut entries = self.entries.iter();
        let previous = entries.find(|entry| entry.name == "save" && !args.is_empty());
        let previous = previous.map_or("", |entry| &entry.value);
        Ok(format!("{previous} {args}").trim().to_owned())
    }

    /// Adds an entry. If a setting is repeated, the last value wins, as in Redis.
    fn push(&mut self, directive: &Directive, name: &str, value: String) {
        let existing = self.entries.iter().position(|entry| entry.name == name);
        let previous = existing.map(|index| self.entries.remove(index));
        let earlier_spans = previous.map_or_else(Vec::new, |previous| {
            let mut earlier = previous.earlier_spans;
            earlier.push(previous.span);
            earlier
        });
        self.entries.push(Entry {
            earlier_spans,
            name: name.to_owned(),
            value,
            line: directive.line,
            span: directive.span.clone(),
        });
    }

    fn ignore(&mut self, directive: &Directive, reason: &str) {
        let separator = if reason.is_empty() { "" } else { " " };
        let Directive { name, line, .. } = directive;
        self.ignored
            .push(format!("{name}{separator}{reason} (line {line})"));
    }
}

/// Whether a setting has no effect, and Redis 8.8 would reject its value.
fn is_invalid_and_ignored(name: &str, args: &[String]) -> bool {
    let is_valid =
        |position: usize| matches!(args, [value] if IGNORED[position].parse(value).is_ok());
    IgnoredSetting::position(name).is_some_and(|position| !is_valid(position))
}

/// Converts a `bind` address from Redis's syntax, where `-` marks an optional address and `*` means all interfaces.
fn bind_address(address: &str) -> String {
    match address.trim_start_matches('-') {
        "*" => "0.0.0.0".to_owned(),
        "::*" => "::".to_owned(),
        address => address.to_owned(),
    }
}

/// Returns the setting that is one typo away from `name`, if any.
fn suggest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let known = known.iter().chain(&REDIS_ONLY).copied();
    let mut candidates = known.filter(|known| known.len() >= 4);
    candidates.find(|known| is_typo(name.as_bytes(), known.as_bytes()))
}

/// Whether two names differ by at most one insertion, deletion, substitution or transposition of adjacent letters.
pub(super) fn is_typo(left: &[u8], right: &[u8]) -> bool {
    let pairs = left.iter().zip(right);
    let prefix_len = pairs.take_while(|(left, right)| left == right).count();
    let (left, right) = (&left[prefix_len..], &right[prefix_len..]);
    match (left, right) {
        ([a, b, left @ ..], [c, d, right @ ..]) if (a, b) == (d, c) && left == right => true,
        ([_, left @ ..], [_, right @ ..]) if left == right => true,
        ([_, rest @ ..], right) if rest == right => true,
        (left, [_, rest @ ..]) => left == rest,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::file::redis_format::parse;

    const KNOWN: [&str; 11] = [
        "port",
        "bind",
        "save",
        "timeout",
        "requirepass",
        "tls-port",
        "memory",
        "data",
        "log-level",
        "maxmemory-clients",
        "http-port",
    ];

    fn translated(text: &str) -> Result<(String, String), String> {
        let directives = parse(text).unwrap();
        let translation = translate(&directives, &KNOWN).map_err(|error| error.message)?;
        let format = |entry: &Entry| format!("{}={}", entry.name, entry.value);
        let entries = Vec::from_iter(translation.entries.iter().map(format));
        Ok((entries.join("; "), translation.ignored.join("; ")))
    }

    #[test]
    fn directives_keep_their_redis_meaning() {
        for (text, expected) in [
            (
                "dir /var/lib/redis/\nmaxmemory 1gb",
                "data=/var/lib/redis/trilith-data; memory=1gb",
            ),
            ("bind * -::*", "bind=0.0.0.0"),
            ("port 1\nport 2", "port=2"),
            ("port 0\ntls-port 6390", "port=6390; tls-port=6390"),
            ("port 6379\ntls-port 0", "port=6379"),
            ("loglevel notice", "log-level=notice"),
            ("maxmemory 0", ""),
            ("maxmemory-clients 5%", "maxmemory-clients=5%"),
            ("save \"\"", "save="),
            ("save 60 10000\nsave 3600 1", "save=60 10000 3600 1"),
            ("save 3600 1 300 100", "save=3600 1 300 100"),
            ("save \"3600 1\"\nsave \"\"\nsave 60 5", "save=60 5"),
            ("http-port 0", "http-port=0"),
            ("user default on nopass ~* &* +@all", ""),
            (
                "requirepass foo\nuser default on sanitize-payload \
                 #2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae ~* &* +@all",
                "requirepass=foo",
            ),
        ] {
            assert_eq!(translated(text).unwrap().0, expected, "{text}");
        }
    }

    #[test]
    fn ignored_directives_are_listed_with_their_line() {
        let (_, ignored) = translated("bind 127.0.0.1 -::1\nhz 10\n\ndaemonize yes").unwrap();
        assert_eq!(
            ignored,
            "bind -::1: only the first address is used (line 1); hz (line 2); daemonize (line 4)"
        );
    }

    #[test]
    fn directives_that_affect_access_are_rejected_not_ignored() {
        for (text, expected) in [
            ("user default on >pw ~* +@all", "`aclfile`"),
            ("include other.conf", "copy the included settings"),
            ("port 0", "requires `tls-port`"),
            ("requirepas pw", "did you mean `requirepass`?"),
            ("rqeuirepass pw", "did you mean `requirepass`?"),
            ("requirepass a b", "takes one value, got 2"),
            ("save 300", "pairs of seconds"),
            ("port\u{a0}7000 1", "`port\\u{a0}7000` is not a valid"),
        ] {
            let error = translated(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
