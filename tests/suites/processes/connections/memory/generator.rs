//! Generates memory-intensive requests from the syntax in the command table.

use trilith_redis::command::table::{Group, Spec};

/// The number of times that a repeatable argument is repeated.
const REPETITIONS: usize = 2_000;
const LARGE_ARG_BYTES: usize = 256 << 10;

/// Commands whose subcommands are skipped, because they reconfigure the server or close connections.
const ADMINISTRATIVE: [&str; 6] = ["acl", "client", "cluster", "config", "debug", "ring"];

pub type Request = Vec<String>;

enum Syntax {
    Word(String),
    /// Alternatives in `<>`, or in `[]` if they are optional. `...` makes them repeatable.
    Group {
        alternatives: Vec<Vec<Syntax>>,
        is_optional: bool,
        repeats: bool,
    },
}

/// Parses up to the closing bracket.
fn parse<'a>(tokens: &mut impl Iterator<Item = &'a str>, is_optional: bool) -> Syntax {
    let (mut alternatives, mut repeats) = (vec![Vec::new()], false);
    while let Some(token) = tokens.next() {
        let last = alternatives.last_mut().unwrap();
        match token {
            "[" | "<" => last.push(parse(tokens, token == "[")),
            "]" | ">" => break,
            "|" => alternatives.push(Vec::new()),
            "..." => repeats = true,
            word => last.push(Syntax::Word(word.to_owned())),
        }
    }
    Syntax::Group {
        alternatives,
        is_optional,
        repeats,
    }
}

/// Parses a command's argument syntax.
fn parse_syntax(text: &str) -> Vec<Syntax> {
    let mut spaced = text.to_owned();
    for bracket in ["[", "]", "<", ">"] {
        spaced = spaced.replace(bracket, &format!(" {bracket} "));
    }
    match parse(&mut spaced.split_whitespace(), false) {
        Syntax::Group {
            mut alternatives, ..
        } => alternatives.remove(0),
        Syntax::Word(_) => unreachable!(),
    }
}

/// The parameters for generating one request from a command's syntax.
#[derive(Clone, Copy)]
struct RequestShape<'a> {
    spec: &'a Spec,
    /// The value for counts, offsets and other numeric arguments.
    number: &'a str,
    is_large: bool,
    repetitions: usize,
    /// The index of the optional argument to include, and the index of its alternative.
    option: Option<(usize, usize)>,
}

/// The key that a command works on, which holds a large value of its type.
pub fn key_of(spec: &Spec) -> &'static str {
    match spec.group {
        Group::List => "{m}list",
        Group::Set => "{m}set",
        Group::Hash => "{m}hash",
        Group::SortedSet | Group::Geo | Group::Generic => "{m}zset",
        Group::Stream => "{m}stream",
        Group::HyperLogLog => "{m}sketch",
        _ => "{m}string",
    }
}

impl RequestShape<'_> {
    fn arg_for(&self, name: &str) -> String {
        let is_stream = self.spec.group == Group::Stream;
        let is_lexical = self.spec.name.contains("lex");
        let arg = match name {
            _ if !name.contains(char::is_lowercase) => name,
            "value" if self.spec.group == Group::Bitmap => "1",
            "value" | "element" | "member" | "field" | "message" | "consumer" if self.is_large => {
                return "x".repeat(LARGE_ARG_BYTES);
            }
            "key" | "key1" | "key2" | "source" => key_of(self.spec),
            // A key in another slot, so that the command's writes are buffered in an overlay.
            "destination" | "destkey" | "newkey" => "other",
            "numkeys" | "numfields" | "numids" => return (self.repetitions + 1).to_string(),
            "member" | "member1" | "member2" | "field" | "element" | "pivot" => "big",
            "start" | "min" if is_stream || is_lexical => "-",
            "end" | "max" if is_stream || is_lexical => "+",
            "start" | "end" if self.spec.name == "scanrange" => "",
            "min" => "-inf",
            "max" => "+inf",
            "start" | "cursor" | "min-idle-time" | "ttl" => "0",
            "stop" | "end" => "-1",
            "id" => "0-1",
            "last-id" => "99999-1",
            "encoding" => "u8",
            "pattern" => "*",
            "script" => "return 1",
            "command" => "DBSIZE",
            "radius" | "width" | "height" => "40000000",
            "count" | "offset" | "index" | "limit" | "len" | "rank" | "threshold" | "seconds"
            | "increment" | "copies" => self.number,
            _ => "1",
        };
        arg.to_owned()
    }

    fn expand(&self, syntax: &[Syntax], out: &mut Request) {
        for part in syntax {
            match part {
                Syntax::Word(name) => out.push(self.arg_for(name)),
                Syntax::Group { alternatives, .. } => self.expand(&alternatives[0], out),
            }
        }
    }

    fn request(&self, head: &[&str], syntax: &[Syntax]) -> Request {
        let mut out = head.iter().map(|&arg| arg.to_owned()).collect();
        for (index, part) in syntax.iter().enumerate() {
            match (part, self.option) {
                (Syntax::Group { alternatives, .. }, Some((option, choice))) if option == index => {
                    self.expand(&alternatives[choice], &mut out);
                }
                (
                    Syntax::Group {
                        alternatives,
                        is_optional: true,
                        repeats,
                    },
                    _,
                ) => {
                    let repetitions = if *repeats { self.repetitions } else { 0 };
                    (0..repetitions).for_each(|_| self.expand(&alternatives[0], &mut out));
                }
                _ => self.expand(std::slice::from_ref(part), &mut out),
            }
        }
        out
    }
}

/// Requests with large values, repeated arguments and huge numbers, and with each option.
fn requests_of(spec: &Spec, head: &[&str], text: &str) -> Vec<Request> {
    let syntax = parse_syntax(text);
    let plain = RequestShape {
        spec,
        number: "1",
        is_large: false,
        repetitions: 0,
        option: None,
    };
    let mut shapes = vec![
        RequestShape {
            is_large: true,
            ..plain
        },
        RequestShape {
            repetitions: REPETITIONS,
            ..plain
        },
    ];
    let options = syntax.iter().enumerate().flat_map(|(index, part)| {
        let len = match part {
            Syntax::Group { alternatives, .. } => alternatives.len(),
            Syntax::Word(_) => 0,
        };
        (0..len).map(move |alternative| Some((index, alternative)))
    });
    for option in options.chain([None]) {
        for number in ["536870000", "-1000000"] {
            shapes.push(RequestShape {
                number,
                option,
                ..plain
            });
        }
    }
    let mut requests = Vec::from_iter(shapes.iter().map(|shape| shape.request(head, &syntax)));
    requests.sort();
    requests.dedup();
    requests
}

/// The requests for a command and its subcommands.
pub fn requests(spec: &Spec) -> Vec<Request> {
    if spec.subcommands().next().is_none() || ADMINISTRATIVE.contains(&spec.name) {
        return requests_of(spec, &[spec.name], spec.arguments);
    }
    spec.subcommands()
        .flat_map(|row| requests_of(spec, &[spec.name, row.name], row.arguments))
        .collect()
}
