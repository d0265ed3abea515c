//! Derives a command's arguments for COMMAND DOCS from its usage string. `[ ]` is optional, `< >` groups, `|` separates
//! alternatives, `...` repeats, and capitals are literal.

use crate::command::Reply;

/// One argument, or a group of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Argument {
    name: String,
    /// The argument's type, as named in Redis.
    kind: &'static str,
    /// The literal token that precedes the argument, or the token itself for a `pure-token`.
    token: Option<String>,
    is_optional: bool,
    is_multiple: bool,
    /// The arguments of a group.
    parts: Vec<Argument>,
}

/// Parses a usage string into the arguments of a COMMAND DOCS reply.
pub(super) fn arguments(usage: &str) -> Vec<Reply> {
    let spaced = usage
        .replace('[', " [ ")
        .replace(']', " ] ")
        .replace('<', " < ")
        .replace('>', " > ")
        .replace('|', " | ");
    let (arguments, _) = parse_sequence(&mut spaced.split_whitespace());
    arguments.iter().map(Argument::reply).collect()
}

/// Parses up to the end or a closing bracket. Also returns whether that part is repeated.
fn parse_sequence<'a>(words: &mut impl Iterator<Item = &'a str>) -> (Vec<Argument>, bool) {
    let (mut alternatives, mut sequence, mut repeats) = (Vec::new(), Vec::new(), false);
    loop {
        match words.next() {
            None | Some("]" | ">") => break,
            Some("|") => alternatives.push(Argument::group(std::mem::take(&mut sequence))),
            Some("...") => repeats = true,
            Some("<") => sequence.push(Argument::group(parse_sequence(words).0)),
            Some("[") => {
                let (inner, inner_repeats) = parse_sequence(words);
                push_bracketed(&mut sequence, inner, inner_repeats);
            }
            Some(word) => sequence.push(Argument::from_word(word)),
        }
    }
    if alternatives.is_empty() {
        return (sequence, repeats);
    }
    alternatives.push(Argument::group(sequence));
    (vec![Argument::compound("oneof", alternatives)], repeats)
}

/// `key [key ...]` is one argument that may be given several times.
fn push_bracketed(sequence: &mut Vec<Argument>, inner: Vec<Argument>, repeats: bool) {
    if repeats && sequence.ends_with(&inner) {
        sequence.truncate(sequence.len() - inner.len());
        let mut repeated = Argument::group(inner);
        repeated.is_multiple = true;
        sequence.push(repeated);
        return;
    }
    let mut optional = Argument::group(inner);
    optional.is_optional = true;
    optional.is_multiple = repeats;
    sequence.push(optional);
}

impl Argument {
    fn from_word(word: &str) -> Self {
        let is_token = !word.contains(|letter: char| letter.is_ascii_lowercase());
        let kind = match word {
            _ if is_token => "pure-token",
            "key" => "key",
            "pattern" => "pattern",
            "unix-seconds" | "unix-milliseconds" => "unix-time",
            "at-once" | "bytes-per-second" | "copies" | "count" | "cursor" | "decrement"
            | "increment" | "index" | "milliseconds" | "n" | "numkeys" | "offset" | "rank"
            | "r" | "seconds" | "slot" | "timeout" | "w" => "integer",
            _ => "string",
        };
        Self {
            name: word.to_ascii_lowercase(),
            kind,
            token: is_token.then(|| word.to_owned()),
            ..Self::default()
        }
    }

    fn compound(kind: &'static str, parts: Vec<Self>) -> Self {
        let name = parts.first().map(|part| part.name.clone());
        Self {
            name: name.unwrap_or_default(),
            kind,
            parts,
            ..Self::default()
        }
    }

    /// Combines adjacent arguments: a single one stays as it is, `EX seconds` becomes one with a token.
    fn group(mut parts: Vec<Self>) -> Self {
        match &mut parts[..] {
            [single] => return single.clone(),
            [token, value]
                if token.kind == "pure-token" && value.token.is_none() && !value.is_optional =>
            {
                value.token = token.token.take();
                return value.clone();
            }
            _ => {}
        }
        Self::compound("block", parts)
    }

    fn reply(&self) -> Reply {
        let mut pairs = vec![
            ("name", Reply::text(self.name.clone())),
            ("type", Reply::fixed(self.kind)),
        ];
        if self.kind == "key" {
            pairs.push(("key_spec_index", Reply::Int(0)));
        }
        if let Some(token) = &self.token {
            pairs.push(("token", Reply::text(token.clone())));
        }
        let optional = self.is_optional.then(|| Reply::Simple("optional".into()));
        let multiple = self.is_multiple.then(|| Reply::Simple("multiple".into()));
        let flags: Vec<_> = optional.into_iter().chain(multiple).collect();
        if !flags.is_empty() {
            pairs.push(("flags", Reply::Array(flags)));
        }
        if !self.parts.is_empty() {
            let parts = self.parts.iter().map(Self::reply);
            pairs.push(("arguments", Reply::Array(parts.collect())));
        }
        let entry = |(name, value)| (Reply::fixed(name), value);
        Reply::Map(pairs.into_iter().map(entry).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats the parsed arguments compactly: `name:kind=TOKEN?*(parts)`.
    fn summarise(usage: &str) -> String {
        fn format_argument(reply: &Reply) -> String {
            let Reply::Map(pairs) = reply else {
                panic!("not a map");
            };
            let field = |name: &'static str| {
                let mut found = pairs.iter().filter(|(key, _)| *key == Reply::fixed(name));
                found.next().map(|(_, value)| value.clone())
            };
            let text = |name| match field(name) {
                Some(Reply::Bulk(text)) => String::from_utf8_lossy(&text).into_owned(),
                _ => String::new(),
            };
            let mut summary = format!("{}:{}", text("name"), text("type"));
            if field("token").is_some() {
                summary += &format!("={}", text("token"));
            }
            if let Some(Reply::Array(flags)) = field("flags") {
                for (flag, mark) in [("optional", "?"), ("multiple", "*")] {
                    if flags.contains(&Reply::Simple(flag.into())) {
                        summary += mark;
                    }
                }
            }
            if let Some(Reply::Array(parts)) = field("arguments") {
                let parts: Vec<_> = parts.iter().map(format_argument).collect();
                summary += &format!("({})", parts.join(" "));
            }
            summary
        }
        let arguments: Vec<_> = arguments(usage).iter().map(format_argument).collect();
        arguments.join(" ")
    }

    #[test]
    fn parses_arguments_options_alternatives_and_repetitions() {
        for (usage, expected) in [
            ("", ""),
            ("key value", "key:key value:string"),
            ("key [key ...]", "key:key*"),
            (
                "key value [key value ...]",
                "key:block*(key:key value:string)",
            ),
            (
                "key <A | B> value",
                "key:key a:oneof(a:pure-token=A b:pure-token=B) value:string",
            ),
            ("[name ...]", "name:string?*"),
            ("[message]", "message:string?"),
            (
                "key [NX | XX] [GET] [EX seconds | KEEPTTL]",
                "key:key nx:oneof?(nx:pure-token=NX xx:pure-token=XX) get:pure-token=GET? \
                 seconds:oneof?(seconds:integer=EX keepttl:pure-token=KEEPTTL)",
            ),
            (
                "PAUSE | RATE bytes-per-second at-once",
                "pause:oneof(pause:pure-token=PAUSE \
                 rate:block(rate:pure-token=RATE bytes-per-second:integer at-once:integer))",
            ),
            (
                "[2 | 3 [SETNAME name]]",
                "2:oneof?(2:pure-token=2 3:block(3:pure-token=3 name:string=SETNAME?))",
            ),
        ] {
            assert_eq!(summarise(usage), expected, "{usage}");
        }
    }
}
