//! Conditional writes in another server's AOF or replication stream.

use super::Command;
use super::parse::args::Args;
use super::strings::msetex::parse_msetex;

impl Command {
    /// Converts a conditional SET, an MSETEX or a DELEX into equivalent plain SETs or a DEL. Returns `None` for other
    /// commands.
    ///
    /// A server logs these only if their conditions were met. The plain writes do not depend on the old values, and each
    /// has one key, so a cluster accepts them for any slots.
    pub fn unconditional_writes(&self) -> Option<Vec<Self>> {
        match self {
            Self::SetIf(command) => {
                let set = command.set.clone();
                Some(vec![Self::set(set.key, set.value, set.expiry)])
            }
            Self::Call(call) if call.name() == "delex" => {
                Some(vec![Self::Del(self.keys().cloned().collect())])
            }
            Self::Call(call) if call.name() == "msetex" => {
                let set = parse_msetex(&mut Args::shared(call.name(), call.arguments())).ok()?;
                let pairs = set.pairs.as_chunks().0.iter().cloned();
                let sets = pairs.map(|[key, value]| Self::set(key, value, set.expiry));
                Some(sets.collect())
            }
            _ => None,
        }
    }
}
