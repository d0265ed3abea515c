//! A minimal Rust tokenizer, for rules that a line-based search cannot check.
//!
//! Unlike a syntax tree, tokens include the arguments of macros, where many paths are written.

use trilith_tests::source::SourceFile;

use super::code::test_items;
use super::fake_file;

/// An identifier, a number, `::`, `->` or one punctuation character.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub text: &'a str,
    /// The line number, starting from 1.
    pub line: usize,
}

/// The tokens of a file, without comments, string and character literals, and test code.
pub(super) fn tokens(file: &SourceFile) -> Vec<Token<'_>> {
    let tests = test_items(&file.text);
    let mut found = Vec::new();
    let (mut rest, mut line) = (file.text.as_str(), 1);
    while !rest.is_empty() {
        let ignored = ignored_length(rest);
        let (text, after) = rest.split_at(ignored.unwrap_or_else(|| token_length(rest)));
        if ignored.is_some() {
            line += text.matches('\n').count();
        } else if !tests.iter().any(|lines| lines.contains(&(line - 1))) {
            found.push(Token { text, line });
        }
        rest = after;
    }
    found
}

/// The text of the token at `index`, which is empty outside the list.
pub(super) fn text_at<'a>(tokens: &[Token<'a>], index: usize) -> &'a str {
    tokens.get(index).map_or("", |token| token.text)
}

/// Whether `text` is an identifier or a keyword.
pub(super) fn is_identifier(text: &str) -> bool {
    text.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// The index after the token at `start` or, if that opens a bracket, after the closing one.
///
/// Only use this on `<` in a type, where it cannot be an operator.
pub(super) fn skip_group(tokens: &[Token<'_>], start: usize) -> usize {
    let open = text_at(tokens, start);
    let close = match open {
        "(" => ")",
        "[" => "]",
        "{" => "}",
        "<" => ">",
        _ => return start + 1,
    };
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate().skip(start) {
        depth += i32::from(token.text == open) - i32::from(token.text == close);
        if depth == 0 {
            return index + 1;
        }
    }
    tokens.len()
}

fn token_length(text: &str) -> usize {
    if text.starts_with("::") || text.starts_with("->") {
        return 2;
    }
    match text.find(|c: char| !c.is_alphanumeric() && c != '_') {
        Some(0) => text.chars().next().map_or(0, char::len_utf8),
        end => end.unwrap_or(text.len()),
    }
}

/// The length of the whitespace, comment or literal that `text` starts with.
fn ignored_length(text: &str) -> Option<usize> {
    let length_through = |from: usize, end: &str| {
        let found = text[from..].find(end);
        Some(found.map_or(text.len(), |at| from + at + end.len()))
    };
    let mut chars = text.char_indices();
    let mut next = || chars.next();
    match next()?.1 {
        c if c.is_whitespace() => Some(text.len() - text.trim_start().len()),
        '/' if text.starts_with("//") => length_through(2, "\n"),
        '/' if text.starts_with("/*") => length_through(2, "*/"),
        '"' => loop {
            match next()? {
                (_, '\\') => _ = next(),
                (at, '"') => return Some(at + 1),
                _ => {}
            }
        },
        // Without a closing quote, this is a lifetime.
        '\'' => match (next()?, next()?) {
            ((_, '\\'), _) => length_through(3, "'"),
            (_, (at, '\'')) => Some(at + 1),
            _ => None,
        },
        'b' | 'r' => {
            let raw = text.strip_prefix("br").or(text.strip_prefix('r'))?;
            let content = raw.trim_start_matches('#').strip_prefix('"')?;
            let hashes = &raw[..raw.len() - content.len() - 1];
            length_through(text.len() - content.len(), &format!("\"{hashes}"))
        }
        _ => None,
    }
}

#[test]
fn comments_literals_and_test_code_are_skipped() {
    for (text, expected) in [
        ("a::b(c) -> d // e\nf", "a :: b ( c ) -> d f"),
        ("a /* b\nc */ d", "a d"),
        (r#"a("b // \" c", d)"#, "a ( , d )"),
        (r##"a(r#"b " c"#, br"\", d)"##, "a ( , , d )"),
        (r#"a('"', '\'', '{', &'b c)"#, "a ( , , , & ' b c )"),
        ("#[cfg(test)]\nmod a {\n    b\n}\nc", "c"),
        ("a {\n    #[cfg(test)]\n    b: B,\n    c,\n}", "a { c , }"),
    ] {
        let file = fake_file("a.rs", text);
        let found: Vec<&str> = tokens(&file).iter().map(|token| token.text).collect();
        assert_eq!(found.join(" "), expected, "{text}");
    }
}
