//! `client-output-buffer-limit`: disconnects clients that do not read their output.

use super::{ClientEntry, Clients, MessageLoss};

/// The limits on the pending output of one class of clients. A size of 0 is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimit {
    /// The size that may never be exceeded.
    pub hard_bytes: u64,
    /// The size that may be exceeded for `soft_s` consecutive seconds.
    pub soft_bytes: u64,
    /// The time for which `soft_bytes` may be exceeded.
    pub soft_s: u64,
}

impl OutputLimit {
    /// Whether a client with `bytes` of pending output must be disconnected. `over_since_s` is per-client state: the time
    /// at which the output began to exceed the soft limit.
    pub fn is_exceeded(self, bytes: u64, now_s: u64, over_since_s: &mut Option<u64>) -> bool {
        let is_over = |limit| limit > 0 && bytes > limit;
        *over_since_s = is_over(self.soft_bytes).then(|| over_since_s.unwrap_or(now_s));
        is_over(self.hard_bytes)
            || over_since_s.is_some_and(|since_s| now_s.saturating_sub(since_s) > self.soft_s)
    }
}

impl Clients {
    /// Sets the limits for normal clients, and the soft limit for subscribers. The subscribers' hard limit is
    /// [`Settings::max_push_bytes`](crate::Settings::max_push_bytes), which is checked for each message.
    pub fn set_output_limits(&self, normal: OutputLimit, mut pubsub: OutputLimit) {
        pubsub.hard_bytes = 0;
        *self.output_limits.lock() = [normal, pubsub];
    }

    /// Disconnects a client that exceeds its limit. Called on each tick, and by the host when a socket is full.
    pub fn limit_output(&self, entry: &ClientEntry) {
        let [normal, pubsub] = *self.output_limits.lock();
        let class = entry.kind();
        let limit = match class {
            "normal" => normal,
            "pubsub" => pubsub,
            // A replica's backlog is kept by the host.
            _ => return,
        };
        let bytes = entry.pending_bytes() as u64;
        if limit.is_exceeded(bytes, self.now_s(), &mut entry.over_limit_s.lock())
            && !entry.outbox.is_closed()
        {
            tracing::warn!(
                id = entry.id,
                address = %entry.origin,
                class,
                bytes,
                "closing a slow client: pending output exceeds client-output-buffer-limit"
            );
            entry.outbox.close_for_loss(MessageLoss::Overflow);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_has_to_be_exceeded_without_interruption() {
        let limit = OutputLimit {
            hard_bytes: 100,
            soft_bytes: 10,
            soft_s: 5,
        };
        let mut since = None;
        for (bytes, now_s) in [(100, 0), (11, 5), (10, 6), (11, 7), (11, 12)] {
            assert!(!limit.is_exceeded(bytes, now_s, &mut since), "{now_s}");
        }
        assert!(limit.is_exceeded(11, 13, &mut since));
        assert!(limit.is_exceeded(101, 0, &mut None));
        assert!(!OutputLimit::default().is_exceeded(u64::MAX, 99, &mut Some(0)));
    }
}
