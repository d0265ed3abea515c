//! Tells the driver what only the host knows of the node's health, and logs the driver's decisions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use trilith::ring::driver::{Diagnosis, HostHealth, View};
use trilith::ring::health::Condition;

use super::Member;
use super::clocks::SkewWarning;
use super::diagnosis::describe;
use super::shared::Shared;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Assesses the node now.
pub fn diagnose(member: &Member, shared: &Shared) -> Diagnosis {
    member.set_host_health(HostHealth {
        is_clock_skewed: shared.extension.is_clock_skewed.load(Relaxed),
        is_low_on_space: member.is_low_on_space(),
        is_starting: !shared.hub.access.is_loaded(),
    });
    member.check_health()
}

/// Checks the node periodically, and logs changes. Returns only if the other members expel it.
///
/// The driver's own checks may be held up, because its thread can be the one that hangs in a write.
pub async fn watch(member: Member, shared: Arc<Shared>) {
    let (mut skew, mut log, mut was_alone) = (SkewWarning::default(), Log::default(), false);
    while member.expulsion().is_none() {
        if let Some(text) = skew.check(member.bus.clock_ahead_ms(), Instant::now()) {
            tracing::warn!("{text}");
        }
        (shared.extension.is_clock_skewed).store(skew.is_raised(), Relaxed);
        log.note(&diagnose(&member, &shared));
        let is_alone = is_alone(&member.view());
        if std::mem::replace(&mut was_alone, is_alone) && !is_alone {
            super::mode::explain_join(member.mode());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn is_alone(view: &View) -> bool {
    let map = view.map.as_ref();
    map.is_some_and(|map| map.members.keys().eq([&view.me]))
}

/// Logs the conditions whose causes are not logged where they arise.
#[derive(Default)]
struct Log {
    was_ready: bool,
    /// What was logged since the node was last ready.
    logged: Option<String>,
}

impl Log {
    fn note(&mut self, diagnosis: &Diagnosis) {
        let is_news = match diagnosis.condition {
            Condition::Ready => {
                self.was_ready = true;
                return self
                    .logged
                    .take()
                    .map_or((), |_| tracing::info!("node is ready"));
            }
            // The members of a cluster that starts wait for each other.
            Condition::NoMajority => self.was_ready,
            Condition::CutOff | Condition::Replacing | Condition::Drained | Condition::Removed => {
                true
            }
            _ => false,
        };
        let text = is_news.then(|| describe(diagnosis));
        if let Some(text) = text.filter(|text| self.logged.as_ref() != Some(text)) {
            match diagnosis.condition {
                Condition::Removed => tracing::warn!(
                    "this node was removed from its cluster and no longer holds any replicas; to reuse it, restart it \
                     with an empty data directory"
                ),
                _ => tracing::warn!("node is not ready: {text}"),
            }
            self.logged = Some(text);
        }
    }
}
