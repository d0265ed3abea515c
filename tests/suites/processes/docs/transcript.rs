//! Reads the terminal sessions in a Markdown page.
//!
//! In a block fenced as `console`, a line that starts with `$ ` is a command, and the lines below it are its output. A line
//! `...` matches any number of lines. Two attributes may follow the language:
//!
//! - `varying`: a word that contains a digit, such as a node id or a time, matches any word.
//! - `eventually`: the commands are repeated until they print the output.

/// A command and the output that the page shows for it.
#[derive(Debug)]
pub struct Example {
    pub line: usize,
    pub command: String,
    pub output: Vec<String>,
    pub is_varying: bool,
    pub is_retried: bool,
}

/// Returns the line number, the fence's info string and the text of each line in the code blocks of this language.
pub fn code_lines<'a>(page: &'a str, language: &str) -> Vec<(usize, &'a str, &'a str)> {
    let (mut lines, mut fence) = (Vec::new(), None);
    for (number, line) in (1..).zip(page.lines()) {
        match (line.strip_prefix("```"), fence) {
            (Some(info), None) => fence = Some(info),
            (Some(_), Some(_)) => fence = None,
            (None, Some(info)) if info.split(' ').next() == Some(language) => {
                lines.push((number, info, line));
            }
            (None, _) => {}
        }
    }
    lines
}

pub fn examples(page: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for (line, info, text) in code_lines(page, "console") {
        if let Some(command) = text.strip_prefix("$ ") {
            examples.push(Example {
                line,
                command: command.to_owned(),
                output: Vec::new(),
                is_varying: info.contains(" varying"),
                is_retried: info.contains(" eventually"),
            });
            continue;
        }
        let example = examples.last_mut().expect("output follows a command");
        if example.command.ends_with('\\') {
            example.command += &format!("\n{text}");
        } else if !text.trim().is_empty() {
            example.output.push(text.to_owned());
        }
    }
    examples
}

impl Example {
    pub fn is_background(&self) -> bool {
        self.command.ends_with(" &")
    }

    /// Whether `printed` is the output that the page shows. Empty lines and the width of spaces do not count.
    pub fn matches(&self, printed: &str) -> bool {
        let lines = printed.lines().filter(|line| !line.trim().is_empty());
        self.match_lines(&self.output, &lines.collect::<Vec<_>>())
    }

    fn match_lines(&self, expected: &[String], printed: &[&str]) -> bool {
        match (expected, printed) {
            ([any, rest @ ..], _) if any == "..." => {
                (0..=printed.len()).any(|skipped| self.match_lines(rest, &printed[skipped..]))
            }
            ([first, rest @ ..], [line, others @ ..]) => {
                self.match_line(first, line) && self.match_lines(rest, others)
            }
            _ => expected.is_empty() && printed.is_empty(),
        }
    }

    fn match_line(&self, expected: &str, printed: &str) -> bool {
        let (expected, printed) = (expected.split_whitespace(), printed.split_whitespace());
        let varies = |word: &str| self.is_varying && word.contains(|c: char| c.is_ascii_digit());
        expected.clone().count() == printed.clone().count()
            && expected.zip(printed).all(|(a, b)| a == b || varies(a))
    }
}

#[test]
fn output_is_compared_with_what_the_page_shows() {
    let page = "```console\n$ a \\\n b\npid 1\n...\nend\n```\n```sh\nx\n```\n```console varying\n$ c\npid 1\n```";
    let [exact, varying] = &examples(page)[..] else {
        panic!("expected two examples")
    };
    assert_eq!(exact.command, "a \\\n b");
    assert!(exact.matches("pid  1\n\nend\n") && exact.matches("pid 1\nx\ny\nend"));
    assert!(!exact.matches("pid 2\nend") && !exact.matches("pid 1\nend\nmore"));
    assert!(varying.matches("pid 22") && !varying.matches("id 1") && !varying.matches(""));
}
