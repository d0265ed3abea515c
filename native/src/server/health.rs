//! Reports host-level health (clock skew, free space, startup) to the driver, and logs the driver's diagnosis.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use trilith_cluster::ring::driver::{Diagnosis, HostHealth, View};
use trilith_cluster::ring::health::Condition;

use super::Member;
use super::member::clock_skew::SkewWarning;
use super::member::diagnosis::describe;
use super::shared::Shared;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Updates the host's health signals, and returns the driver's current diagnosis.
pub fn diagnose(member: &Member, shared: &Shared) -> Diagnosis {
    member.set_host_health(HostHealth {
        is_clock_skewed: shared.extension.is_clock_skewed.load(Relaxed),
        is_low_on_space: member.is_low_on_space(),
        is_starting: !shared.hub.access.is_loaded(),
    });
    member.check_health()
}

/// Checks the node's health periodically, and logs changes. Returns only if the other members expel the node.
///
/// The driver's own checks are not enough, because its thread may be the one that hangs in a write.
pub async fn monitor(member: Member, shared: Arc<Shared>) {
    let mut skew = SkewWarning::default();
    let mut log = ReadinessLog::default();
    let mut was_single_node = false;
    while member.expulsion_error().is_none() {
        if let Some(text) = skew.check(member.bus.clock_ahead_ms(), Instant::now()) {
            tracing::warn!("{text}");
        }
        (shared.extension.is_clock_skewed).store(skew.is_raised(), Relaxed);
        log.record(&diagnose(&member, &shared));
        let is_single_node = has_one_member(&member.view());
        if std::mem::replace(&mut was_single_node, is_single_node) && !is_single_node {
            super::member::mode::warn_on_join(member.mode());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn has_one_member(view: &View) -> bool {
    let map = view.map.as_ref();
    map.is_some_and(|map| map.members.keys().eq([&view.me]))
}

/// Logs readiness changes whose causes are not already logged at their source.
#[derive(Default)]
struct ReadinessLog {
    was_ready: bool,
    /// The last message logged since the node was last ready.
    last_message: Option<String>,
}

impl ReadinessLog {
    fn record(&mut self, diagnosis: &Diagnosis) {
        let should_log = match diagnosis.condition {
            Condition::Ready => {
                self.was_ready = true;
                if self.last_message.take().is_some() {
                    tracing::info!("node is ready");
                }
                return;
            }
            // Having no majority is normal while a cluster starts.
            Condition::NoMajority => self.was_ready,
            Condition::CutOff | Condition::Replacing | Condition::Drained | Condition::Removed => {
                true
            }
            _ => false,
        };
        let text = should_log.then(|| describe(diagnosis));
        if let Some(text) = text.filter(|text| self.last_message.as_ref() != Some(text)) {
            match diagnosis.condition {
                Condition::Removed => tracing::warn!(
                    "this node was removed from its cluster and no longer holds any replicas; to reuse it, restart it \
                     with an empty data directory"
                ),
                _ => tracing::warn!("node is not ready: {text}"),
            }
            self.last_message = Some(text);
        }
    }
}
