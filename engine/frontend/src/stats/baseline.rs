//! The values that INFO subtracts from its counters after CONFIG RESETSTAT.

use parking_lot::Mutex;
use trilith_store::sorted::SortedMap;

use super::InfoFields;

/// The values of the counters at the last reset, by their names in INFO.
#[derive(Debug, Default)]
pub struct Baseline(pub Mutex<SortedMap<&'static str, u64>>);

impl Baseline {
    /// Makes the counters among these fields relative to the last reset.
    pub fn subtract(&self, mut lines: InfoFields) -> InfoFields {
        let baseline = self.0.lock();
        for (name, text) in &mut lines {
            if let Some(&before) = baseline.get(name)
                && let Ok(now) = text.parse::<u64>()
            {
                *text = now.saturating_sub(before).to_string();
            }
        }
        lines
    }
}
