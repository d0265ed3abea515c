//! What was refused: ACL LOG.

use std::collections::VecDeque;
use std::time::Duration;

use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;

/// A refusal that repeats within this time is counted instead of being noted again.
const SAME_WITHIN: Duration = Duration::from_secs(60);

/// Refusals, the newest first.
#[derive(Debug, Default)]
pub struct Denials {
    entries: VecDeque<Logged>,
    next_id: i64,
    /// The number of denials for each reason, including those that have left the log.
    totals: SortedMap<&'static str, u64>,
}

/// An entry of the log: the last of several equal denials.
#[derive(Debug)]
struct Logged {
    id: i64,
    count: i64,
    /// The Unix time of the first one.
    created: Duration,
    last: Denial,
}

/// One denial.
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
    /// The Unix time.
    pub time: Duration,
    /// The time on the monotonic clock.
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
}

impl Logged {
    fn reply(&self, now: Duration) -> Reply {
        let last = &self.last;
        let age = now.saturating_sub(last.at).as_secs_f64();
        let ms = |time: Duration| Reply::Int(time.as_millis().try_into().unwrap_or(i64::MAX));
        let pairs = [
            ("count", Reply::Int(self.count)),
            ("reason", Reply::fixed(last.reason)),
            ("context", Reply::fixed(last.context)),
            ("object", Reply::text(last.object.as_str())),
            ("username", Reply::text(last.user.as_str())),
            ("age-seconds", Reply::text(format!("{age:.3}"))),
            ("client-info", Reply::text(last.client.trim_end())),
            ("entry-id", Reply::Int(self.id)),
            ("timestamp-created", ms(self.created)),
            ("timestamp-last-updated", ms(last.time)),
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
    pub fn note(&mut self, last: Denial, max_len: usize) {
        *self.totals.entry(last.reason).or_default() += 1;
        let before = self
            .entries
            .iter()
            .position(|known| known.last.is_same_as(&last));
        let (id, count, created) = match before.and_then(|at| self.entries.remove(at)) {
            Some(known) => (known.id, known.count + 1, known.created),
            None => {
                self.next_id += 1;
                (self.next_id - 1, 1, last.time)
            }
        };
        self.entries.push_front(Logged {
            id,
            count,
            created,
            last,
        });
        self.entries.truncate(max_len);
    }

    pub fn total(&self, reason: &str) -> u64 {
        self.totals.get(reason).copied().unwrap_or(0)
    }

    /// Forgets all.
    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// The newest.
    pub fn reply(&self, max_len: usize, now: Duration) -> Reply {
        Reply::Array(
            self.entries
                .iter()
                .take(max_len)
                .map(|denial| denial.reply(now))
                .collect(),
        )
    }
}
