//! The setting `client-output-buffer-limit`. The hard limit of its class `pubsub` is the same value as
//! `pubsub-buffer-limit`, and is stored there.

use std::fmt;

use trilith_session::clients::OutputLimit;

use super::{LiveSettings, Setting};
use crate::units::parse_size;

/// The name of the setting.
pub const OUTPUT_LIMITS: &str = "client-output-buffer-limit";
/// The default of `client-output-buffer-limit`.
pub const DEFAULT_OUTPUT_LIMITS: &str = "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 0 0";
/// The default of `pubsub-buffer-limit`.
pub const DEFAULT_PUBSUB_LIMIT: &str = "32mb";

/// The limits of each class of clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimits {
    pub(crate) normal: OutputLimit,
    pub(crate) replica: OutputLimit,
    pub(crate) pubsub: OutputLimit,
}

impl OutputLimits {
    /// The limits that apply unless others are configured.
    pub fn defaults() -> Self {
        Self::default()
            .with(DEFAULT_OUTPUT_LIMITS)
            .unwrap_or_default()
    }

    /// Parses the setting. Classes that `text` omits keep their defaults.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        Self::defaults().with(text)
    }

    /// Replaces the limits of the classes that `text` names. The errors are Redis's.
    pub(super) fn with(mut self, text: &str) -> Result<Self, &'static str> {
        const INVALID: &str =
            "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        let tokens: Vec<_> = text.split_ascii_whitespace().collect();
        let (groups, []) = tokens.as_chunks() else {
            return Err("Wrong number of arguments in buffer limit configuration.");
        };
        for [class, hard, soft, seconds] in groups {
            let limit = match class.to_ascii_lowercase().as_str() {
                "normal" => &mut self.normal,
                "replica" | "slave" => &mut self.replica,
                "pubsub" => &mut self.pubsub,
                _ => return Err("Invalid client class specified in buffer limit configuration."),
            };
            *limit = OutputLimit {
                hard_bytes: parse_size(hard).map_err(|_| INVALID)?,
                soft_bytes: parse_size(soft).map_err(|_| INVALID)?,
                soft_s: seconds.parse().map_err(|_| INVALID)?,
            };
        }
        Ok(self)
    }

    /// The hard limit of `pubsub` as a value of `pubsub-buffer-limit`, where "unlimited" is `i64::MAX` instead of 0.
    pub fn pubsub_buffer_limit(self) -> i64 {
        match self.pubsub.hard_bytes {
            0 => i64::MAX,
            bytes => bytes.try_into().unwrap_or(i64::MAX),
        }
    }
}

impl fmt::Display for OutputLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [normal, replica, pubsub] = [self.normal, self.replica, self.pubsub]
            .map(|limit| format!("{} {} {}", limit.hard_bytes, limit.soft_bytes, limit.soft_s));
        write!(f, "normal {normal} slave {replica} pubsub {pubsub}")
    }
}

impl LiveSettings {
    /// The current limits.
    pub fn output_limits(&self) -> OutputLimits {
        let mut limits = *self.output_limits.lock();
        limits.pubsub.hard_bytes = match self.get(Setting::PubSubBufferLimit) {
            i64::MAX => 0,
            bytes => bytes.unsigned_abs().max(1),
        };
        limits
    }

    /// Replaces the limits of the classes that `text` names.
    pub(crate) fn set_output_limits(&self, text: &str) -> Result<(), &'static str> {
        // Concurrent changes of different classes must both take effect.
        let _guard = self.update_lock.lock();
        let limits = self.output_limits().with(text)?;
        *self.output_limits.lock() = limits;
        self.set(Setting::PubSubBufferLimit, limits.pubsub_buffer_limit());
        Ok(())
    }
}
