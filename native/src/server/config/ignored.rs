//! Flags and environment variables for [Redis settings that have no effect](IGNORED). `--help` lists only their names.

use std::sync::LazyLock;

use clap::builder::{EnumValueParser, TypedValueParser, ValueParser};
use clap::{Arg, ArgMatches, Args, Command, Error, FromArgMatches};
use trilith_frontend::live_settings::{IGNORED, IgnoredSetting};

use super::archive::YesNo;

/// The environment variable name and default value of each setting. Static because clap borrows them for `'static`.
static ENV_AND_DEFAULT: LazyLock<Vec<[String; 2]>> = LazyLock::new(|| {
    let env_and_default = |setting: &IgnoredSetting| {
        let name = setting.name.to_ascii_uppercase().replace('-', "_");
        [format!("TRILITH_{name}"), setting.format(setting.default)]
    };
    IGNORED.iter().map(env_and_default).collect()
});

/// The values of the ignored settings, in the order of [`IGNORED`].
#[derive(Clone, Debug)]
pub struct IgnoredSettings(pub(in crate::server) Vec<i64>);

fn parser(setting: IgnoredSetting) -> ValueParser {
    match setting.is_bool() {
        true => {
            (EnumValueParser::<YesNo>::new().map(|switch| i64::from(switch == YesNo::Yes))).into()
        }
        false => ValueParser::new(move |text: &str| setting.parse(text)),
    }
}

impl Args for IgnoredSettings {
    fn augment_args(command: Command) -> Command {
        let arg = |(setting, [variable, default]): (&IgnoredSetting, &'static [String; 2])| {
            Arg::new(setting.name)
                .long(setting.name)
                .env(variable.as_str())
                .value_name("VALUE")
                .default_value(default.as_str())
                .value_parser(parser(*setting))
                .allow_negative_numbers(true)
                .help("Accepted for compatibility with Redis, without effect")
                .hide(true)
        };
        command.args(IGNORED.iter().zip(&*ENV_AND_DEFAULT).map(arg))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for IgnoredSettings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let value =
            |setting: &IgnoredSetting| *matches.get_one(setting.name).unwrap_or(&setting.default);
        Ok(Self(IGNORED.iter().map(value).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
