//! Trilith's own form of the file: TOML, and plain lists of names and values, which users take it for.

use std::ops::Range;

use toml::de::{DeTable, DeValue};
use trilith::sorted::sort_cold_by_key;

use super::text::line_of;
use super::{Entry, Wrong};

/// Quotes that word processors and chats make of plain ones.
const CURLY: [char; 8] = ['“', '”', '„', '‟', '‘', '’', '«', '»'];

/// The settings of a text, in its order.
pub fn read(text: &str) -> Result<Vec<Entry>, Wrong> {
    match DeTable::parse(text) {
        Ok(table) => entries(text, 0, table.get_ref()),
        // Such as a text without quotes, which is no TOML.
        Err(_) => read_lines(text),
    }
}

/// Reads each line by itself.
fn read_lines(text: &str) -> Result<Vec<Entry>, Wrong> {
    let mut found = Vec::new();
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        match DeTable::parse(line) {
            Ok(table) => found.extend(entries(text, at, table.get_ref())?),
            Err(error) => match bare(line) {
                Some((name, value)) => found.push(Entry {
                    name: super::plain_name(name),
                    value: line[value.clone()].trim_matches(CURLY).to_owned(),
                    line: line_of(text, at),
                    at: at + value.start..at + value.end,
                    earlier: Vec::new(),
                }),
                None => {
                    // The rest may be a password.
                    let name = line
                        .split(['=', ' ', '\t'])
                        .find(|word| !word.trim().is_empty());
                    let name = name.unwrap_or_default().trim();
                    let what = format!("`{name}`: {}", error.message());
                    return Err(Wrong::at(line_of(text, at), what));
                }
            },
        }
        at += line.len();
    }
    Ok(found)
}

/// The settings of a table that begins at `start` of the text.
fn entries(text: &str, start: usize, table: &DeTable<'_>) -> Result<Vec<Entry>, Wrong> {
    let mut found = Vec::new();
    for (name, value) in table {
        let span = value.span();
        let at = start + span.start..start + span.end;
        let line = line_of(text, start + name.span().start);
        let value = match value.get_ref() {
            DeValue::String(text) => text.to_string(),
            // As it was written: a setting says itself which numbers it takes.
            DeValue::Integer(_) | DeValue::Float(_) => text[at.clone()].replace('_', ""),
            DeValue::Boolean(true) => "yes".to_owned(),
            DeValue::Boolean(false) => "no".to_owned(),
            _ => {
                let what = format!("`{}` must be a string, number or boolean", name.get_ref());
                return Err(Wrong::at(line, what));
            }
        };
        found.push(Entry {
            name: super::plain_name(name.get_ref()),
            value,
            line,
            at,
            earlier: Vec::new(),
        });
    }
    sort_cold_by_key(&mut found, |entry| entry.at.start);
    Ok(found)
}

/// Name and place of the value in `name = value`, where the value is a text without quotes, or with curly ones.
fn bare(line: &str) -> Option<(&str, Range<usize>)> {
    let (name, rest) = line.split_once('=')?;
    let name = name.trim();
    let is_name = |push: char| push.is_ascii_alphanumeric() || "-_".contains(push);
    let value = rest
        .split_once(" #")
        .map_or(rest, |(value, _)| value)
        .trim();
    // These may be meant otherwise.
    let is_plain = !value.contains(['"', '\'', '\\'])
        && !value.starts_with(['[', '{', '#', '='])
        && !value.ends_with([';', ','])
        && !value.is_empty();
    if name.is_empty() || !name.chars().all(is_name) || !is_plain {
        return None;
    }
    let start = line.len() - rest.len() + rest.find(value)?;
    Some((name, start..start + value.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let entries = read(text).unwrap().into_iter();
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
        assert_eq!(
            pairs("appendonly = true\nhttp_port = 0\nsave = 5m"),
            [
                pair("appendonly", "yes"),
                pair("http-port", "0"),
                pair("save", "5m")
            ]
        );
    }

    #[test]
    fn a_value_is_where_its_entry_says() {
        let text = "a = 1\r\nb = word # why\r\n";
        let entries = read(text).unwrap();
        let found: Vec<_> = entries
            .iter()
            .map(|entry| (entry.line, &text[entry.at.clone()]))
            .collect();
        assert_eq!(found, [(1, "1"), (2, "word")]);
    }

    #[test]
    fn what_may_be_meant_otherwise_is_refused_with_its_line() {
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
            let wrong = read(&format!("\n{line}\n")).unwrap_err();
            assert_eq!(wrong.line, 2, "{line}");
        }
    }
}
