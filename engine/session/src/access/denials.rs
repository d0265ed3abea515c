//! The log of denied commands and failed authentications: ACL LOG.

use std::collections::VecDeque;
use std::time::Duration;

use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;

use crate::map_reply;

/// A denial that repeats within this interval increments the existing entry's count.
const GROUPING_WINDOW: Duration = Duration::from_secs(60);

/// The ACL log, newest entry first.
#[derive(Debug, Default)]
pub struct DenialLog {
    entries: VecDeque<DenialGroup>,
    next_id: i64,
    /// The number of denials for each reason, including those that have left the log.
    totals: SortedMap<&'static str, u64>,
}

/// A log entry, which groups identical denials.
#[derive(Debug)]
struct DenialGroup {
    id: i64,
    count: i64,
    /// The Unix time of the first denial.
    created: Duration,
    last: Denial,
}

/// A denied command or a failed authentication.
#[derive(Debug)]
pub struct Denial {
    /// `toplevel`, `multi` within a transaction, or `lua` within a script.
    pub context: &'static str,
    /// `auth`, `command`, `key` or `channel`.
    pub reason: &'static str,
    /// The denied command, key or channel.
    pub object: String,
    pub user: String,
    /// The client's CLIENT LIST line.
    pub client_info: String,
    pub unix_time: Duration,
    pub monotonic_time: Duration,
}

impl Denial {
    fn is_same_as(&self, other: &Self) -> bool {
        (self.context, self.reason) == (other.context, other.reason)
            && (&self.object, &self.user) == (&other.object, &other.user)
            && other.monotonic_time.saturating_sub(self.monotonic_time) < GROUPING_WINDOW
    }
}

impl DenialGroup {
    fn reply(&self, now: Duration) -> Reply {
        let last = &self.last;
        let age = now.saturating_sub(last.monotonic_time).as_secs_f64();
        let ms = |time: Duration| Reply::Int(time.as_millis().try_into().unwrap_or(i64::MAX));
        let pairs = [
            ("count", Reply::Int(self.count)),
            ("reason", Reply::fixed(last.reason)),
            ("context", Reply::fixed(last.context)),
            ("object", Reply::text(last.object.as_str())),
            ("username", Reply::text(last.user.as_str())),
            ("age-seconds", Reply::text(format!("{age:.3}"))),
            ("client-info", Reply::text(last.client_info.trim_end())),
            ("entry-id", Reply::Int(self.id)),
            ("timestamp-created", ms(self.created)),
            ("timestamp-last-updated", ms(last.unix_time)),
        ];
        map_reply(pairs)
    }
}

impl DenialLog {
    /// Records a denial, and trims the log to `max_len` entries.
    pub fn record(&mut self, last: Denial, max_len: usize) {
        *self.totals.entry(last.reason).or_default() += 1;
        let is_same = |group: &DenialGroup| group.last.is_same_as(&last);
        let position = self.entries.iter().position(is_same);
        let (id, count, created) = match position.and_then(|at| self.entries.remove(at)) {
            Some(group) => (group.id, group.count + 1, group.created),
            None => {
                self.next_id += 1;
                (self.next_id - 1, 1, last.unix_time)
            }
        };
        self.entries.push_front(DenialGroup {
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

    /// Removes all entries, but keeps the totals.
    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// The reply to ACL LOG: the newest `max_len` entries.
    pub fn reply(&self, max_len: usize, now: Duration) -> Reply {
        let newest = self.entries.iter().take(max_len);
        Reply::Array(newest.map(|group| group.reply(now)).collect())
    }
}
