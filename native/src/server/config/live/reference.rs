//! Generates docs/reference/settings.md from the options of `serve` and the table of CONFIG SET.

use std::fmt::Write;

use clap::{Arg, CommandFactory};
use trilith_frontend::live_settings::{ALIASES, IGNORED, PASSWORD};

use super::{defaults, option_of};
use crate::cli::Cli;
use crate::server::config::describe::{default_of, described_values, description, value_list};
use crate::server::tests::assert_generated_file;

const INTRODUCTION: &str = r#"# Settings

<!-- Generated from the options of `trilith serve`. To update: TRILITH_WRITE_DOCS=1 cargo test -p trilith-server --lib settings_reference_is_current -->

This page lists every setting of `trilith serve`. See [Configuration](../configuration.md) for configuration files,
`redis.conf` and `CONFIG REWRITE`.

A setting can be given in three ways. A flag overrides an environment variable, which overrides the configuration file.

| Source | Name | Example |
|---|---|---|
| Flag | As listed below | `--http-port 8080` |
| Environment variable | `TRILITH_` and the name in upper case, with `_` for `-` | `TRILITH_HTTP_PORT=8080` |
| Configuration file | The name without `--` (all settings except `config`) | `http-port = 8080` |

Settings marked "yes" under `CONFIG SET` can be changed at runtime. The change applies only to the node that receives
the command, except that `requirepass`, and in standalone mode `notify-keyspace-events`, apply to the whole cluster.

| Value | Format |
|---|---|
| `SIZE` | Bytes, or a number with a unit. `kb`, `mb`, `gb` and `tb` are powers of 1024; `k`, `m`, `g` and `t` are powers of 1000. |
| `SECONDS`, `MILLISECONDS`, `MICROSECONDS` | A number in that unit, or with one of `us`, `ms`, `s`, `m`, `h` and `d`. `CONFIG SET` takes plain numbers. |
| `YES\|NO` | `yes` or `no`. `true`, `on`, `1`, `false`, `off` and `0` also work, except in `CONFIG SET`. |
"#;

const IGNORED_SECTION: &str = "
## Redis compatibility (accepted, but without effect)

These settings tune mechanisms that Trilith lacks or keeps fixed. They can be given like the others, also with `CONFIG SET`, and
`CONFIG GET` shows them.

| Setting | Default |
|---|---|
";

fn markdown() -> String {
    let mut page = INTRODUCTION.to_owned();
    let command = Cli::command();
    let mut group = "";
    let args = command.find_subcommand("serve").unwrap().get_arguments();
    for arg in args.filter(|arg| !arg.is_hide_set()) {
        let heading = arg.get_help_heading().unwrap_or("General");
        if heading != group {
            group = heading;
            let title = format!("\n## {heading}\n\n");
            assert!(!page.contains(&title), "{heading} is not contiguous");
            page += &title;
            page += "| Flag | Default | `CONFIG SET` | Description |\n|---|---|---|---|\n";
        }
        let cells = row(arg).map(|cell| cell.replace('|', "\\|"));
        writeln!(page, "| {} |", cells.join(" | ")).unwrap();
    }
    page += IGNORED_SECTION;
    for setting in IGNORED {
        let default = setting.format(setting.default);
        writeln!(page, "| `{}` | `{default}` |", setting.name).unwrap();
    }
    page +=
        "\n## Aliases\n\n`CONFIG GET` and `CONFIG SET` also accept these older Redis names.\n\n";
    page += "| Alias | Setting |\n|---|---|\n";
    for (alias, name) in ALIASES {
        writeln!(page, "| `{alias}` | `{name}` |").unwrap();
    }
    page
}

fn row(arg: &Arg) -> [String; 4] {
    let long = arg.get_long().unwrap();
    let value = arg.get_value_names().unwrap()[0].as_str();
    let flag = match arg.is_require_equals_set() {
        true => format!("`--{long}[={value}]`"),
        false => format!("`--{long} {value}`"),
    };
    let default = default_of(arg).map_or_else(|| "none".to_owned(), |value| format!("`{value}`"));
    let mut names = defaults().into_keys().chain([PASSWORD]);
    let mutable = match names.find(|name| option_of(name) == long) {
        Some(name) if name == long => "yes".to_owned(),
        Some(name) => format!("yes, as `{name}`"),
        None => "no".to_owned(),
    };
    let mut text = with_flags_as_code(&description(arg));
    text.extend(value_list(arg).map(|values| format!(" One of: {values}.")));
    for (name, help) in described_values(arg) {
        write!(text, "<br>`{name}`: {help}").unwrap();
    }
    [flag, default, mutable, text]
}

fn with_flags_as_code(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        let (flag, rest) = word.split_at(word.trim_end_matches([',', '.', ';']).len());
        match flag.starts_with("--") {
            true => format!("`{flag}`{rest}"),
            false => word.to_owned(),
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn settings_reference_is_current() {
    assert_generated_file("docs/reference/settings.md", &markdown());
}
