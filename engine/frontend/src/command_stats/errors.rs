//! Counts of error replies by error code: INFO errorstats.

use parking_lot::Mutex;
use trilith_store::sorted::SortedMap;

/// Counts error replies by their first word. The server chooses these codes, so there are few.
#[derive(Debug, Default)]
pub struct ErrorStats(Mutex<SortedMap<String, u64>>);

impl ErrorStats {
    /// Counts an error reply.
    pub fn record(&self, text: &str) {
        let kind = text.split(' ').next().unwrap_or_default();
        let mut counts = self.0.lock();
        match counts.get_mut(kind) {
            Some(count) => *count += 1,
            None => drop(counts.insert(kind.to_owned(), 1)),
        }
    }

    /// Resets all counts, for CONFIG RESETSTAT.
    pub fn reset(&self) {
        self.0.lock().clear();
    }

    /// Renders the `Errorstats` section of INFO.
    pub fn errorstats(&self) -> String {
        let counts = self.0.lock();
        let line = |(kind, count)| format!("errorstat_{kind}:count={count}\r\n");
        counts.iter().map(line).collect()
    }
}
