//! Reports the node's health, which the driver decides: in words for `/readyz` and the status, in the log, and as metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use trilith::ring::driver::{Cause, Diagnosis, HostHealth, Majority, Predecessor, View};
use trilith::ring::health::Condition;
use trilith_frontend::stats::Trouble;

use super::Member;
use super::clocks::{APART_MS, SkewWarning};
use super::shared::Shared;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Assesses the node now.
pub fn diagnose(member: &Member, shared: &Shared) -> Diagnosis {
    member.set_host_health(HostHealth {
        is_clock_skewed: shared.extension.is_clock_skewed.load(Relaxed),
        is_low_on_space: member.warning().is_some(),
        is_starting: !shared.hub.access.are_known(),
    });
    member.check_health()
}

/// The body of `/readyz`: "ready", or why the node is not and what to do about it.
pub fn explain(diagnosis: &Diagnosis, member: &Member) -> String {
    match diagnosis.condition {
        Condition::LowOnSpace => member.warning().unwrap_or_else(|| describe(diagnosis)),
        _ => describe(diagnosis),
    }
}

fn describe(Diagnosis { condition, cause }: &Diagnosis) -> String {
    match (condition, cause) {
        (Condition::Stalled, Cause::Storage(error)) => format!(
            "disk stalled: {error}; check the disk; the node recovers automatically when it responds"
        ),
        (_, Cause::Storage(error)) => {
            format!("read-only: {}", Trouble::of(error, *condition == Condition::Failed))
        }
        (_, Cause::Predecessor(predecessor)) => describe_replacement(*predecessor),
        (_, Cause::Minority(Majority { reachable, total, are_voters })) => {
            let kind = if *are_voters { "voters" } else { "members" };
            format!("no majority: {reachable} of {total} {kind} are reachable")
        }
        (_, Cause::Unreachable(leader)) => format!(
            "cut off: other members reach the leader {leader:016x}, but this node does not; check the network between them"
        ),
        (_, Cause::Starting) => "starting: the ACL users are not loaded yet".to_owned(),
        (Condition::ClockSkewed, _) => format!(
            "clock skew: this node's clock is more than {APART_MS} ms from the other nodes; check that NTP is running"
        ),
        (Condition::Removed, _) => {
            "removed from its cluster: restart the node with an empty data directory".to_owned()
        }
        (Condition::Drained, _) => {
            "drained: stop this node once it holds no replicas, and remove it with `trilith cluster remove`".to_owned()
        }
        (Condition::LowOnSpace, _) => "disk full: free some space before writes are rejected".to_owned(),
        (Condition::CatchingUp, _) => {
            "catching up: waiting for the leaders to confirm that this node's replicas are up to date".to_owned()
        }
        (condition, Cause::None) => condition.name().to_owned(),
    }
}

fn describe_replacement(predecessor: Predecessor) -> String {
    match predecessor {
        Predecessor::NeedsRemoval(node) => format!(
            "replacing: member {node:016x} had this address and keeps its votes; if its data is lost, run `trilith \
             cluster remove {node:016x} --yes`; with --replace yes and --announce or --bind, a new node does that itself"
        ),
        Predecessor::Awaited(node) => format!(
            "replacing: member {node:016x} had this address; this node takes its place once a majority has not reached \
             it for 10 seconds and every range has a leader; if too many members are lost, run `trilith cluster recover`"
        ),
        Predecessor::Removed(node) => {
            format!(
                "replacing: the replicas and votes of the former member {node:016x} are being moved"
            )
        }
    }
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
