//! The notation in which random commands are described.
//!
//! | notation | gives |
//! |---|---|
//! | `(a\|b c)` | one of the alternatives |
//! | `[a\|b c]` | the same, or nothing |
//! | `<a b>` | one to four repetitions |
//! | `$name` | what the rule of that name gives |
//! | `@name` | the same, but equal wherever it stands in this template |
//! | `#1..20` | an integer, both ends included |
//! | `#serial`, `#recent` | a number that grows with each template, and one a little below it |
//! | `#long` | one of a few long words |
//! | `#payload` | what either server has answered to an earlier DUMP |
//! | `a~b` | both in one word |
//! | `""` | the empty word |
//! | `;` | the end of a command |
//!
//! A backslash takes the meaning from the next character, and backticks from all between them.

const SPECIAL: &str = " \n()[]<>|~;";

/// A parsed template, or a part of one.
pub enum Template {
    Word(Vec<u8>),
    Sequence(Vec<Template>),
    Choice(Vec<Template>),
    Repeated(Box<Template>),
    Joined(Box<[Template; 2]>),
    Rule(&'static str),
    Bound(&'static str),
    Integer(i64, i64),
    Builtin(&'static str),
    End,
}

impl Template {
    pub fn parse(mut text: &'static str) -> Self {
        choice(&mut text, None)
    }
}

fn take(text: &mut &'static str) -> Option<char> {
    let first = text.chars().next()?;
    *text = &text[first.len_utf8()..];
    Some(first)
}

/// Parses alternatives up to their closing bracket.
fn choice(text: &mut &'static str, closing: Option<char>) -> Template {
    let (mut alternatives, mut sequence) = (Vec::new(), Vec::new());
    loop {
        *text = text.trim_ascii_start();
        if !text.is_empty() && !text.starts_with(['|', ')', ']', '>']) {
            sequence.push(part(text));
            continue;
        }
        alternatives.push(Template::Sequence(std::mem::take(&mut sequence)));
        let mark = take(text);
        if mark != Some('|') {
            assert_eq!(mark, closing, "before {text:?}");
            return Template::Choice(alternatives);
        }
    }
}

fn part(text: &mut &'static str) -> Template {
    let start = *text;
    let first = match take(text) {
        Some('(') => choice(text, Some(')')),
        Some('[') => Template::Choice(vec![
            choice(text, Some(']')),
            Template::Sequence(Vec::new()),
        ]),
        Some('<') => Template::Repeated(choice(text, Some('>')).into()),
        Some(';') => Template::End,
        Some('`') => {
            let word;
            (word, *text) = text.split_once('`').unwrap();
            Template::Word(word.into())
        }
        _ => {
            *text = start;
            while text.starts_with(|next| !SPECIAL.contains(next)) {
                if take(text) == Some('\\') {
                    take(text);
                }
            }
            word(&start[..start.len() - text.len()])
        }
    };
    let Some(rest) = text.trim_ascii_start().strip_prefix('~') else {
        return first;
    };
    *text = rest;
    Template::Joined([first, part(text)].into())
}

fn word(text: &'static str) -> Template {
    match text
        .split_at_checked(1)
        .filter(|(_, name)| !name.is_empty())
    {
        Some(("$", name)) => Template::Rule(name),
        Some(("@", name)) => Template::Bound(name),
        Some(("#", name)) => match name.split_once("..") {
            Some((min, max)) => Template::Integer(min.parse().unwrap(), max.parse().unwrap()),
            None => Template::Builtin(name),
        },
        _ => Template::Word(text.replace(['\\', '"'], "").into_bytes()),
    }
}
