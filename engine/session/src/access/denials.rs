//! What was refused: ACL LOG.

use std::collections::VecDeque;
use std::time::Duration;

use trilith_redis::command::Reply;

/// A refusal that repeats within this time is counted instead of being noted again.
const SAME_WITHIN: Duration = Duration::from_secs(60);

/// Refusals, the newest first.
#[derive(Debug, Default)]
pub struct Denials(VecDeque<Denial>);

/// A refusal, and how often it has been.
#[derive(Debug)]
pub struct Denial {
    /// `toplevel`, or `multi` for what was to be part of a transaction.
    pub context: &'static str,
    /// `auth`, `command`, `key` or `channel`.
    pub reason: &'static str,
    /// The command, the key or the channel.
    pub object: String,
    /// The user that was refused.
    pub user: String,
    /// What is known of the connection.
    pub client: String,
    /// How often it has occurred.
    pub count: i64,
    /// The last time, on the monotonic clock.
    pub at: Duration,
}

impl Denial {
    fn is_same_as(&self, other: &Self) -> bool {
        let of = |denial: &Self| {
            let what = (denial.context, denial.reason, denial.object.clone());
            (what, denial.user.clone())
        };
        of(self) == of(other) && other.at.saturating_sub(self.at) < SAME_WITHIN
    }

    fn reply(&self, now: Duration) -> Reply {
        let age = now.saturating_sub(self.at).as_secs_f64();
        let pairs = [
            ("count", Reply::Int(self.count)),
            ("reason", Reply::fixed(self.reason)),
            ("context", Reply::fixed(self.context)),
            ("object", Reply::text(self.object.as_str())),
            ("username", Reply::text(self.user.as_str())),
            ("age-seconds", Reply::text(format!("{age:.3}"))),
            ("client-info", Reply::text(self.client.trim_end())),
        ];
        Reply::Map(
            pairs
                .map(|(name, value)| (Reply::fixed(name), value))
                .into(),
        )
    }
}

impl Denials {
    /// Records a refusal; `max_len` are kept.
    pub fn note(&mut self, mut denial: Denial, max_len: usize) {
        let before = self.0.iter().position(|known| known.is_same_as(&denial));
        if let Some(known) = before.and_then(|at| self.0.remove(at)) {
            denial.count += known.count;
        }
        self.0.push_front(denial);
        self.0.truncate(max_len);
    }

    /// Forgets all.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// The newest.
    pub fn reply(&self, max_len: usize, now: Duration) -> Reply {
        Reply::Array(
            self.0
                .iter()
                .take(max_len)
                .map(|denial| denial.reply(now))
                .collect(),
        )
    }
}
