//! Trilith's configuration format: TOML, and also the unquoted `name = value` lines that users mistake for TOML.

use std::ops::Range;

use toml::de::{DeTable, DeValue};
use trilith_store::sorted::sort_cold_by_key;

use super::text::line_of;
use super::{Entry, ParseError};

/// Typographic quotes, which word processors and chat programs substitute for straight ones.
const CURLY_QUOTES: [char; 8] = ['“', '”', '„', '‟', '‘', '’', '«', '»'];

/// Returns the settings in file order.
pub fn parse(text: &str) -> Result<Vec<Entry>, ParseError> {
    match DeTable::parse(text) {
        Ok(table) => table_entries(text, 0, table.get_ref()),
        // Not valid TOML, for example because of an unquoted string.
        Err(_) => parse_lines(text),
    }
}

/// Parses each line separately.
fn parse_lines(text: &str) -> Result<Vec<Entry>, ParseError> {
    let mut found = Vec::new();
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        match DeTable::parse(line) {
            Ok(table) => found.extend(table_entries(text, at, table.get_ref())?),
            Err(error) => match parse_unquoted(line) {
                Some((name, value)) => found.push(Entry {
                    name: super::normalise_name(name),
                    value: line[value.clone()].trim_matches(CURLY_QUOTES).to_owned(),
                    line: line_of(text, at),
                    span: at + value.start..at + value.end,
                    earlier_spans: Vec::new(),
                }),
                None => {
                    // Report only the name: the rest of the line may be a password.
                    let mut words = line.split(['=', ' ', '\t']);
                    let name = words.find(|word| !word.trim().is_empty());
                    let name = name.unwrap_or_default().trim();
                    let message = format!("`{name}`: {}", error.message());
                    return Err(ParseError::new(line_of(text, at), message));
                }
            },
        }
        at += line.len();
    }
    Ok(found)
}

/// Returns the settings of a TOML table that begins at offset `start` of `text`.
fn table_entries(text: &str, start: usize, table: &DeTable<'_>) -> Result<Vec<Entry>, ParseError> {
    let mut found = Vec::new();
    for (name, value) in table {
        let span = value.span();
        let value_span = start + span.start..start + span.end;
        let line = line_of(text, start + name.span().start);
        let value = match value.get_ref() {
            DeValue::String(text) => text.to_string(),
            // Keep the source text: each setting has its own parser for numbers.
            DeValue::Integer(_) | DeValue::Float(_) => text[value_span.clone()].replace('_', ""),
            DeValue::Boolean(true) => "yes".to_owned(),
            DeValue::Boolean(false) => "no".to_owned(),
            _ => {
                let message = format!("`{}` must be a string, number or boolean", name.get_ref());
                return Err(ParseError::new(line, message));
            }
        };
        found.push(Entry {
            name: super::normalise_name(name.get_ref()),
            value,
            line,
            span: value_span,
            earlier_spans: Vec::new(),
        });
    }
    sort_cold_by_key(&mut found, |entry| entry.span.start);
    Ok(found)
}

/// Parses `name = value` where the value has no quotes, or typographic ones. Returns the name and the value's span.
fn parse_unquoted(line: &str) -> Option<(&str, Range<usize>)> {
    let (name, rest) = line.split_once('=')?;
    let name = name.trim();
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let value = rest.split_once(" #").map_or(rest, |(value, _)| value);
    let value = value.trim();
    // Reject values that are ambiguous without quotes.
    let is_unambiguous = !value.contains(['"', '\'', '\\'])
        && !value.starts_with(['[', '{', '#', '='])
        && !value.ends_with([';', ','])
        && !value.is_empty();
    if name.is_empty() || !name.chars().all(is_name_char) || !is_unambiguous {
        return None;
    }
    let start = line.len() - rest.len() + rest.find(value)?;
    Some((name, start..start + value.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let entries = parse(text).unwrap().into_iter();
        entries.map(|entry| (entry.name, entry.value)).collect()
    }

    #[test]
    fn values_are_read_with_and_without_quotes() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        for (text, value) in [
            ("memory = \"512mb\"", "512mb"),
            ("memory = '512mb'\r\n", "512mb"),
            ("memory = 512mb # half of it", "512mb"),
            ("Memory=512mb", "512mb"),
            ("memory = “512mb”", "512mb"),
            ("memory\u{a0}=\u{a0}512mb", "512mb"),
            ("memory = 536_870_912", "536870912"),
            ("memory = \"\"\"\n512mb\"\"\"", "512mb"),
        ] {
            assert_eq!(pairs(text), [pair("memory", value)], "{text}");
        }
        let found = pairs("appendonly = true\nhttp_port = 0\nsave = 5m");
        let expected = [("appendonly", "yes"), ("http-port", "0"), ("save", "5m")];
        assert_eq!(found, expected.map(|(name, value)| pair(name, value)));
    }

    #[test]
    fn entry_has_the_line_and_span_of_its_value() {
        let text = "a = 1\r\nb = word # why\r\n";
        let position = |entry: Entry| (entry.line, &text[entry.span]);
        let found = Vec::from_iter(parse(text).unwrap().into_iter().map(position));
        assert_eq!(found, [(1, "1"), (2, "word")]);
    }

    #[test]
    fn ambiguous_lines_are_rejected_with_their_line_number() {
        for line in [
            "port",
            "port = ",
            "data = store;",
            "data = \"C:\\store\"",
            "data = [1]",
            "data = \"a",
            "```toml",
            "a b = c",
        ] {
            let error = parse(&format!("\n{line}\n")).unwrap_err();
            assert_eq!(error.line, 2, "{line}");
        }
    }
}
