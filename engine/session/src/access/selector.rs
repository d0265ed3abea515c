//! ACL selectors.

use trilith_redis::command::pattern;

use super::commands::CommandPermissions;

/// One of a user's permission sets: the allowed commands, keys and channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    pub commands: CommandPermissions,
    /// The allowed key patterns; `None` allows all keys.
    pub keys: Option<Vec<KeyPattern>>,
    /// The allowed channel patterns; `None` allows all channels.
    pub channels: Option<Vec<String>>,
}

/// A glob pattern for keys, and the access that it grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPattern {
    pub glob: String,
    pub allows: KeyAccess,
}

/// Read and write access to a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyAccess {
    /// The reply reveals something about the value.
    pub reads: bool,
    /// The value is modified or deleted.
    pub writes: bool,
}

impl KeyAccess {
    pub const READ_WRITE: Self = Self {
        reads: true,
        writes: true,
    };
}

impl Selector {
    pub fn none() -> Self {
        Self {
            commands: CommandPermissions::none(),
            keys: Some(Vec::new()),
            channels: Some(Vec::new()),
        }
    }

    pub fn allows_everything(&self) -> bool {
        self.keys.is_none() && self.channels.is_none() && self.commands.allows_all()
    }

    /// Whether the selector grants the `required` access to `key`.
    pub fn allows_key(&self, key: &[u8], required: KeyAccess) -> bool {
        let Some(patterns) = &self.keys else {
            return true;
        };
        patterns.iter().any(|KeyPattern { glob, allows }| {
            (allows.reads || !required.reads)
                && (allows.writes || !required.writes)
                && pattern::matches(glob.as_bytes(), key)
        })
    }

    /// Whether the selector grants read access to all keys.
    pub fn reads_all_keys(&self) -> bool {
        let reads_all = |pattern: &KeyPattern| pattern.allows.reads && pattern.glob == "*";
        let keys = self.keys.as_ref();
        keys.is_none_or(|patterns| patterns.iter().any(reads_all))
    }

    /// Whether a channel is allowed. A subscription pattern must equal an allowed pattern literally.
    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        let Some(patterns) = &self.channels else {
            return true;
        };
        let is_match = |glob: &[u8]| match is_pattern {
            true => glob == channel,
            false => pattern::matches(glob, channel),
        };
        patterns.iter().any(|glob| is_match(glob.as_bytes()))
    }

    /// Formats the key patterns as rules.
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

    /// Formats the channel patterns as rules.
    pub fn describe_channels(&self) -> String {
        let Some(patterns) = &self.channels else {
            return "&*".to_owned();
        };
        let rules = patterns.iter().map(|glob| format!("&{glob}"));
        rules.collect::<Vec<_>>().join(" ")
    }

    /// Formats the selector as in ACL LIST.
    pub fn describe(&self) -> String {
        let channels = self.describe_channels();
        let channels = match (&self.channels, channels.as_str()) {
            (None, _) => channels,
            (Some(_), "") => "resetchannels".to_owned(),
            (Some(_), _) => format!("resetchannels {channels}"),
        };
        let mut parts = vec![self.describe_keys(), channels, self.commands.describe()];
        parts.retain(|part| !part.is_empty());
        parts.join(" ")
    }
}
