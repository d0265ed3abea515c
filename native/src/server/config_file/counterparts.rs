//! What the settings of a `redis.conf` are here, and which have no counterpart.

use trilith_frontend::archive::SavePoints;
use trilith_frontend::live_settings::{
    IGNORED, IgnoredSetting, OutputLimits, PERCENTILES, canonical,
};
use trilith_session::access::default_user_rules;

use super::redis_form::Directive;
use super::{Entry, Wrong, security};

/// What a text in Redis's form comes to.
#[derive(Debug, Default)]
pub struct Translated {
    pub entries: Vec<Entry>,
    /// What is not applied: the name, the line, and why if that is not plain.
    pub left_out: Vec<String>,
}

/// A store does not lie among the files of a Redis server, whose directory `dir` names.
const OWN_DIRECTORY: &str = "trilith-data";

/// Settings of Redis that have another name here, or are refused.
const OF_REDIS: [&str; 5] = ["user", "include", "maxmemory", "loglevel", "dir"];

/// Translates what Redis knows by another name, or means otherwise. `known` are the settings that there are here.
pub fn translate(directives: &[Directive], known: &[&str]) -> Result<Translated, Wrong> {
    let mut done = Translated::default();
    for directive in directives {
        let set = match directive.name.as_str() {
            "port" | "tls-port" => port(directive, directives, &mut done),
            "user" => user(directive, directives).map(|()| None),
            "save" => done
                .save(&directive.words)
                .map(|points| Some(("save", points))),
            "tls-cert-file" | "tls-key-file" | "tls-ca-cert-file" if is_tls_off(directives) => {
                done.leave_out(directive, "");
                Ok(None)
            }
            _ => match refusal(directive, directives, known) {
                Some(what) => Err(what),
                None => done.apply(directive, known),
            },
        };
        match set {
            Ok(Some((name, value))) => done.push(directive, name, value),
            Ok(None) => {}
            Err(what) => return Err(Wrong::at(directive.line, what)),
        }
    }
    Ok(done)
}

/// Why a setting may not be passed over, though a node has none of this name.
fn refusal(directive: &Directive, all: &[Directive], known: &[&str]) -> Option<String> {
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
        _ if known.contains(&name) || OF_REDIS.contains(&name) => None,
        _ => misspelt(name, known)
            .map(|meant| format!("unknown setting `{name}`; did you mean `{meant}`?"))
            .or_else(|| security::refusal(directive, all, known)),
    }
}

/// Whether the file turns TLS for clients off explicitly.
fn is_tls_off(all: &[Directive]) -> bool {
    let port = all.iter().rfind(|one| one.name == "tls-port");
    port.is_some_and(|port| port.words == ["0"])
}

/// Redis itself writes the user that `requirepass` stands for. Others have a file of their own.
fn user(directive: &Directive, all: &[Directive]) -> Result<(), String> {
    let password = all.iter().rfind(|one| one.name == "requirepass");
    let password = password.and_then(|password| password.words.first());
    let known = default_user_rules(password.map_or(b"", |password| password.as_bytes()));
    let rules = directive.words.iter().map(String::as_str);
    let rules: Vec<_> = rules
        .filter(|rule| !matches!(*rule, "sanitize-payload" | "alldbs"))
        .collect();
    if rules.join(" ") == format!("default {known}") {
        return Ok(());
    }
    Err("`user` is not supported here: move the users to an ACL file and set `aclfile`".to_owned())
}

/// The port for clients, which there always is: without one beside that for TLS, the two are the same.
fn port(
    directive: &Directive,
    all: &[Directive],
    done: &mut Translated,
) -> Result<Option<(&'static str, String)>, String> {
    let last = |name: &str| all.iter().rfind(|one| one.name == name);
    let is_off = |port: &Directive| port.words == ["0"];
    let [value] = &directive.words[..] else {
        let (name, words) = (&directive.name, directive.words.len());
        return Err(format!("`{name}` takes one value, got {words}"));
    };
    if directive.name == "tls-port" {
        if last("port").is_some_and(is_off) && !is_off(directive) {
            done.push(directive, "port", value.clone());
        }
        return Ok((!is_off(directive)).then(|| ("tls-port", value.clone())));
    }
    let tls_port = last("tls-port").filter(|port| !is_off(port));
    match (is_off(directive), tls_port) {
        (false, _) => Ok(Some(("port", value.clone()))),
        (true, Some(tls_port)) => Ok(Some(("port", tls_port.words.join(" ")))),
        (true, None) => {
            Err("`port 0` requires `tls-port`: a node must listen on a TCP port".to_owned())
        }
    }
}

impl Translated {
    /// What a directive sets here.
    fn apply<'a>(
        &mut self,
        directive: &'a Directive,
        known: &[&str],
    ) -> Result<Option<(&'a str, String)>, String> {
        let Directive { name, words, .. } = directive;
        Ok(Some(match (canonical(name), &words[..]) {
            ("bind", [first, rest @ ..]) => {
                if !rest.is_empty() {
                    let rest = rest.join(" ");
                    self.leave_out(
                        directive,
                        &format!("{rest}: only the first address is used"),
                    );
                }
                ("bind", address(first))
            }
            ("dir", [directory]) => {
                let directory = directory.trim_end_matches('/');
                ("data", format!("{directory}/{OWN_DIRECTORY}"))
            }
            ("databases", [count]) if count == "16" => return Ok(None),
            // Policies of Redis 8.6 and later, which must not keep a node from starting.
            ("maxmemory-policy", [policy]) if policy.ends_with("-lrm") => {
                self.leave_out(directive, "");
                return Ok(None);
            }
            ("loglevel", [level]) => ("log-level", level.clone()),
            (name @ ("tls-protocols" | PERCENTILES), [_, ..]) => (name, words.join(" ")),
            (name @ "client-output-buffer-limit", [_, ..]) => {
                // Each class usually has a line of its own.
                let words = words.join(" ");
                OutputLimits::parse(&words).map_err(|what| format!("`{name}`: {what}"))?;
                let before = self.entries.iter().find(|entry| entry.name == name);
                let before = before.map_or("", |entry| &entry.value);
                (name, format!("{before} {words}"))
            }
            ("maxmemory", [size]) if size != "0" => ("memory", size.clone()),
            ("maxmemory", [_]) => {
                self.leave_out(directive, "0: the memory budget cannot be unlimited");
                return Ok(None);
            }
            // Other versions of Redis accept other values, and the node does not need this one.
            (name, words) if is_invalid_and_ignored(name, words) => {
                self.leave_out(directive, "");
                return Ok(None);
            }
            (name, [value]) if known.contains(&name) => (name, value.clone()),
            (name, words) if known.contains(&name) => {
                return Err(format!("`{name}` takes one value, got {}", words.len()));
            }
            _ => {
                self.leave_out(directive, "");
                return Ok(None);
            }
        }))
    }

    /// The points of all lines so far, to which these words add pairs of seconds and changes, or which "" takes back.
    fn save(&self, words: &[String]) -> Result<String, String> {
        let is_given = !words.is_empty();
        let words = words.join(" ");
        // A single number is fine elsewhere, and in Redis a mistake.
        let is_even = words.split_ascii_whitespace().count().is_multiple_of(2);
        if !is_given || !is_even || SavePoints::parse(&words).is_err() {
            return Err(
                "`save` takes pairs of seconds and changes, such as 3600 1, or \"\"".to_owned(),
            );
        }
        let mut entries = self.entries.iter();
        let before = entries.find(|entry| entry.name == "save" && !words.is_empty());
        let before = before.map_or("", |entry| &entry.value);
        Ok(format!("{before} {words}").trim().to_owned())
    }

    /// Of a setting that is there twice, Redis takes the last.
    fn push(&mut self, from: &Directive, name: &str, value: String) {
        let same = self.entries.iter().position(|entry| entry.name == name);
        let before = same.map(|place| self.entries.remove(place));
        let earlier = before.map_or_else(Vec::new, |before| {
            let mut earlier = before.earlier;
            earlier.push(before.at);
            earlier
        });
        self.entries.push(Entry {
            earlier,
            name: name.to_owned(),
            value,
            line: from.line,
            at: from.at.clone(),
        });
    }

    fn leave_out(&mut self, from: &Directive, what: &str) {
        let blank = if what.is_empty() { "" } else { " " };
        let Directive { name, line, .. } = from;
        self.left_out
            .push(format!("{name}{blank}{what} (line {line})"));
    }
}

/// Whether a setting has no effect, and Redis 8.8 would reject its value.
fn is_invalid_and_ignored(name: &str, words: &[String]) -> bool {
    let is_valid =
        |position: usize| matches!(words, [value] if IGNORED[position].parse(value).is_ok());
    IgnoredSetting::position(name).is_some_and(|position| !is_valid(position))
}

/// An address as Redis writes it: `-` is for one that may be missing, `*` for all.
fn address(word: &str) -> String {
    match word.trim_start_matches('-') {
        "*" => "0.0.0.0".to_owned(),
        "::*" => "::".to_owned(),
        word => word.to_owned(),
    }
}

/// The setting that is meant by a name that differs from it by a slip of the keyboard.
fn misspelt<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let known = known.iter().chain(&OF_REDIS).copied();
    let mut long = known.filter(|known| known.len() >= 4);
    long.find(|known| is_slip(name.as_bytes(), known.as_bytes()))
}

/// Whether two words differ by one letter that is missing, wrong, too many, or has changed places with the next.
pub(super) fn is_slip(one: &[u8], other: &[u8]) -> bool {
    let same = one
        .iter()
        .zip(other)
        .take_while(|(one, other)| one == other)
        .count();
    let (one, other) = (&one[same..], &other[same..]);
    match (one, other) {
        ([a, b, one @ ..], [c, d, other @ ..]) if (a, b) == (d, c) && one == other => true,
        ([_, one @ ..], [_, other @ ..]) if one == other => true,
        ([_, rest @ ..], other) if rest == other => true,
        (one, [_, rest @ ..]) => one == rest,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::redis_form::read;
    use super::*;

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
        let done = translate(&read(text).unwrap(), &KNOWN).map_err(|wrong| wrong.what)?;
        let entries = done
            .entries
            .iter()
            .map(|entry| format!("{}={}", entry.name, entry.value));
        Ok((
            entries.collect::<Vec<_>>().join("; "),
            done.left_out.join("; "),
        ))
    }

    #[test]
    fn settings_are_applied_by_what_they_mean_in_redis() {
        for (text, wanted) in [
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
            assert_eq!(translated(text).unwrap().0, wanted, "{text}");
        }
    }

    #[test]
    fn what_has_no_counterpart_is_listed_with_its_line() {
        let (_, left_out) = translated("bind 127.0.0.1 -::1\nhz 10\n\ndaemonize yes").unwrap();
        assert_eq!(
            left_out,
            "bind -::1: only the first address is used (line 1); hz (line 2); daemonize (line 4)"
        );
    }

    #[test]
    fn what_would_change_access_is_refused_and_not_left_out() {
        for (text, what) in [
            ("user default on >pw ~* +@all", "`aclfile`"),
            ("include other.conf", "copy the included settings"),
            ("port 0", "requires `tls-port`"),
            ("requirepas pw", "did you mean `requirepass`?"),
            ("rqeuirepass pw", "did you mean `requirepass`?"),
            ("requirepass a b", "takes one value, got 2"),
            ("save 300", "pairs of seconds"),
            ("port\u{a0}7000 1", "`port\\u{a0}7000` is not a valid"),
        ] {
            let refusal = translated(text).unwrap_err();
            assert!(refusal.contains(what), "{text}: {refusal}");
        }
    }
}
