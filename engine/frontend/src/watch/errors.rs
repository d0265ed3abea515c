//! How many errors of each kind clients were answered: INFO errorstats.

use parking_lot::Mutex;
use trilith_store::sorted::SortedMap;

/// See the module. Kinds are the first words of replies, which are the server's own and so few.
#[derive(Debug, Default)]
pub struct Errors(Mutex<SortedMap<String, u64>>);

impl Errors {
    /// A client is answered this error.
    pub fn note(&self, text: &str) {
        let kind = text.split(' ').next().unwrap_or_default();
        let mut counts = self.0.lock();
        match counts.get_mut(kind) {
            Some(count) => *count += 1,
            None => drop(counts.insert(kind.to_owned(), 1)),
        }
    }

    /// CONFIG RESETSTAT.
    pub fn reset(&self) {
        self.0.lock().clear();
    }

    /// INFO's section `Errorstats`.
    pub fn errorstats(&self) -> String {
        let counts = self.0.lock();
        let lines = counts.iter();
        lines
            .map(|(kind, count)| format!("errorstat_{kind}:count={count}\r\n"))
            .collect()
    }
}
