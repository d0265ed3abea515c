//! Describes an option from its definition, for `--help`, the configuration template and the reference.

use clap::Arg;
use clap::builder::PossibleValue;

/// An option's help text, with the final full stop that clap removes.
pub fn description(arg: &Arg) -> String {
    let help = arg.get_help().map(ToString::to_string);
    format!("{}.", help.unwrap_or_default())
}

/// An option's default value, with `""` for an empty one.
pub fn default_of(arg: &Arg) -> Option<String> {
    let default = arg.get_default_values().first()?.to_string_lossy();
    Some(match default.is_empty() {
        true => "\"\"".to_owned(),
        false => default.into_owned(),
    })
}

/// An option's possible values, separated by commas, unless they have descriptions or are just yes and no.
pub fn value_list(arg: &Arg) -> Option<String> {
    let values = arg.get_possible_values();
    let names: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
    let is_trivial = matches!(names[..], [] | ["yes", "no"] | ["true", "false"]);
    (!is_trivial && described_values(arg).is_empty()).then(|| names.join(", "))
}

/// The possible values of an option that have a description, each with that description.
pub fn described_values(arg: &Arg) -> Vec<(String, String)> {
    let describe = |value: &PossibleValue| {
        let help = value.get_help()?;
        Some((value.get_name().to_owned(), format!("{help}.")))
    };
    let values = arg.get_possible_values();
    values.iter().filter_map(describe).collect()
}

/// Formats [`described_values`] as an indented table of at most `width` columns.
pub fn value_lines(arg: &Arg, width: usize) -> Vec<String> {
    let values = described_values(arg);
    let longest = values.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for (name, help) in &values {
        let wrapped = wrap(help, width.saturating_sub(longest + 4));
        for (index, line) in wrapped.iter().enumerate() {
            let name = if index == 0 { name.as_str() } else { "" };
            lines.push(format!("  {name:longest$}  {line}"));
        }
    }
    lines
}

/// Breaks ASCII text into lines of at most `width` columns.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}
