//! Which commands on which keys and channels: one of the sets of permissions that a user has.

use trilith_redis::command::pattern;

use super::commands::Commands;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// The commands.
    pub commands: Commands,
    /// The keys; `None` for all.
    pub keys: Option<Vec<KeyPattern>>,
    /// The channels, by patterns; `None` for all.
    pub channels: Option<Vec<String>>,
}

/// Keys by their names, and what may be done with them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPattern {
    /// The names.
    pub glob: String,
    /// What may be done.
    pub allows: Use,
}

/// What is done with a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Use {
    /// Something of it is told.
    pub reads: bool,
    /// It is changed or removed.
    pub writes: bool,
}

impl Use {
    /// Both.
    pub const ANY: Self = Self {
        reads: true,
        writes: true,
    };
}

impl Selector {
    /// Nothing at all.
    pub fn none() -> Self {
        Self {
            commands: Commands::none(),
            keys: Some(Vec::new()),
            channels: Some(Vec::new()),
        }
    }

    /// Whether there is nothing that it does not allow.
    pub fn allows_everything(&self) -> bool {
        self.keys.is_none() && self.channels.is_none() && self.commands.are_all()
    }

    /// Whether a key may be used so.
    pub fn allows_key(&self, key: &[u8], wanted: Use) -> bool {
        let Some(patterns) = &self.keys else {
            return true;
        };
        patterns.iter().any(|KeyPattern { glob, allows }| {
            (allows.reads || !wanted.reads)
                && (allows.writes || !wanted.writes)
                && pattern::matches(glob.as_bytes(), key)
        })
    }

    /// Whether every key may be read, whatever its name.
    pub fn reads_all_keys(&self) -> bool {
        let reads_all = |pattern: &KeyPattern| pattern.allows.reads && pattern.glob == "*";
        self.keys
            .as_ref()
            .is_none_or(|patterns| patterns.iter().any(reads_all))
    }

    /// Whether a channel may be used, or a pattern of channels: that has to be allowed as it is.
    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        let Some(patterns) = &self.channels else {
            return true;
        };
        let fits = |glob: &[u8]| match is_pattern {
            true => glob == channel,
            false => pattern::matches(glob, channel),
        };
        patterns.iter().any(|glob| fits(glob.as_bytes()))
    }

    /// The patterns of keys as rules.
    pub fn describe_keys(&self) -> String {
        let Some(patterns) = &self.keys else {
            return "~*".to_owned();
        };
        let rules = patterns.iter().map(|KeyPattern { glob, allows }| {
            let kind = match (allows.reads, allows.writes) {
                (true, false) => "%R",
                (false, true) => "%W",
                _ => "",
            };
            format!("{kind}~{glob}")
        });
        rules.collect::<Vec<_>>().join(" ")
    }

    /// The patterns of channels as rules.
    pub fn describe_channels(&self) -> String {
        let Some(patterns) = &self.channels else {
            return "&*".to_owned();
        };
        let rules = patterns.iter().map(|glob| format!("&{glob}"));
        rules.collect::<Vec<_>>().join(" ")
    }

    /// All of it, as ACL LIST shows it.
    pub fn describe(&self) -> String {
        let channels = self.describe_channels();
        let channels = match (&self.channels, channels.as_str()) {
            (None, _) => channels,
            (Some(_), "") => "resetchannels".to_owned(),
            (Some(_), _) => format!("resetchannels {channels}"),
        };
        let parts = [self.describe_keys(), channels, self.commands.describe()];
        parts
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }
}
