//! The template language for random commands.
//!
//! | Notation | Expands to |
//! |---|---|
//! | `(a\|b c)` | one of the alternatives |
//! | `[a\|b c]` | one of the alternatives, or nothing |
//! | `<a b>` | one to four repetitions |
//! | `$name` | an expansion of the named rule |
//! | `@name` | one expansion of the named rule, reused throughout the template |
//! | `#1..20` | an integer in the inclusive range |
//! | `#serial`, `#recent` | a counter that increases with each template; a number slightly below it |
//! | `#long` | one of a few long arguments |
//! | `#payload` | either server's reply to an earlier DUMP |
//! | `a~b` | the concatenation, as one argument |
//! | `""` | an empty argument |
//! | `;` | the end of a command |
//!
//! A backslash escapes the next character, and backticks quote the text between them.

const SPECIAL_CHARS: &str = " \n()[]<>|~;";

/// A parsed template, or a part of one.
pub enum Template {
    Literal(Vec<u8>),
    Sequence(Vec<Template>),
    Choice(Vec<Template>),
    Repeated(Box<Template>),
    Concat(Box<[Template; 2]>),
    Rule(&'static str),
    Variable(&'static str),
    Integer(i64, i64),
    Builtin(&'static str),
    End,
}

impl Template {
    pub fn parse(mut text: &'static str) -> Self {
        parse_choice(&mut text, None)
    }
}

fn next_char(text: &mut &'static str) -> Option<char> {
    let first = text.chars().next()?;
    *text = &text[first.len_utf8()..];
    Some(first)
}

/// Parses alternatives up to their closing bracket.
fn parse_choice(text: &mut &'static str, closing: Option<char>) -> Template {
    let (mut alternatives, mut sequence) = (Vec::new(), Vec::new());
    loop {
        *text = text.trim_ascii_start();
        if !text.is_empty() && !text.starts_with(['|', ')', ']', '>']) {
            sequence.push(parse_part(text));
            continue;
        }
        alternatives.push(Template::Sequence(std::mem::take(&mut sequence)));
        let delimiter = next_char(text);
        if delimiter != Some('|') {
            assert_eq!(delimiter, closing, "before {text:?}");
            return Template::Choice(alternatives);
        }
    }
}

fn parse_part(text: &mut &'static str) -> Template {
    let start = *text;
    let first = match next_char(text) {
        Some('(') => parse_choice(text, Some(')')),
        Some('[') => Template::Choice(vec![
            parse_choice(text, Some(']')),
            Template::Sequence(Vec::new()),
        ]),
        Some('<') => Template::Repeated(parse_choice(text, Some('>')).into()),
        Some(';') => Template::End,
        Some('`') => {
            let literal;
            (literal, *text) = text.split_once('`').unwrap();
            Template::Literal(literal.into())
        }
        _ => {
            *text = start;
            while text.starts_with(|next| !SPECIAL_CHARS.contains(next)) {
                if next_char(text) == Some('\\') {
                    next_char(text);
                }
            }
            parse_token(&start[..start.len() - text.len()])
        }
    };
    let Some(rest) = text.trim_ascii_start().strip_prefix('~') else {
        return first;
    };
    *text = rest;
    Template::Concat([first, parse_part(text)].into())
}

fn parse_token(text: &'static str) -> Template {
    let parts = text.split_at_checked(1);
    match parts.filter(|(_, name)| !name.is_empty()) {
        Some(("$", name)) => Template::Rule(name),
        Some(("@", name)) => Template::Variable(name),
        Some(("#", name)) => match name.split_once("..") {
            Some((min, max)) => Template::Integer(min.parse().unwrap(), max.parse().unwrap()),
            None => Template::Builtin(name),
        },
        _ => Template::Literal(text.replace(['\\', '"'], "").into_bytes()),
    }
}
