//! Publishes changes of the leader and of the other Sentinels, in the formats of Redis Sentinel's events.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::View;
use trilith_frontend::leaderless::leader;
use trilith_store::sorted::SortedSet;

use crate::server::Member;
use crate::server::cluster::{Endpoint, Topology};
use crate::server::sentinel_state::Leadership;
use crate::server::shared::Shared;

/// The shortest interval at which the driver publishes a new view.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The delay of `+switch-master`, so that every Sentinel first replies to the requests that waited for the election.
/// ioredis closes permanently if it receives the event while it queries the leader.
const SWITCH_DELAY: Duration = Duration::from_millis(500);

/// A change of leader that is yet to be published.
#[derive(Clone, Copy)]
struct PendingSwitch {
    /// The previous leader, or `None` if this node has seen no leader since startup.
    from: Option<NodeId>,
    due: Instant,
}

/// Publishes the events of one view.
struct EventPublisher<'a> {
    member: &'a Member,
    shared: &'a Shared,
    view: &'a View,
}

/// Publishes events until `stepped_down`, and then those that are still pending.
pub(super) async fn publish(
    member: &Member,
    shared: &Shared,
    mut stepped_down: oneshot::Receiver<()>,
) {
    let (mut switch, mut down) = (None, SortedSet::new());
    let mut is_last = false;
    while !is_last {
        is_last = stepped_down.try_recv() != Err(oneshot::error::TryRecvError::Empty);
        let view = &member.view();
        let publisher = EventPublisher {
            member,
            shared,
            view,
        };
        publisher.publish_leader_change(&mut switch);
        publisher.publish_due_switch(&mut switch, is_last);
        publisher.publish_sentinel_changes(&mut down);
        // After the last events, this lets the connections send them before they are closed.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl EventPublisher<'_> {
    fn publish_leader_change(&self, switch: &mut Option<PendingSwitch>) {
        let leadership = &self.shared.extension.sentinel.leadership;
        let Leadership { last, lost_at } = *leadership.borrow();
        let leader = leader(self.view);
        let is_unchanged = match lost_at {
            Some(_) => leader.is_none(),
            None => leader.is_some() && leader == last,
        };
        if is_unchanged {
            return;
        }
        // Update the state first, because clients query the leader as soon as they receive an event.
        leadership.send_replace(Leadership {
            last: leader.or(last),
            lost_at: leader.is_none().then(Instant::now),
        });
        let due = Instant::now() + SWITCH_DELAY;
        let Some(last) = last else {
            // This is the first leader since startup. Only current subscribers saw its absence, and need an event.
            if leader.is_some() && self.shared.hub.has_sentinel_subscribers() {
                *switch = Some(PendingSwitch { from: None, due });
            }
            return;
        };
        let name = &self.shared.extension.config.sentinel.sentinel_name;
        let master = |topology: &Topology<'_>| format!("master {name} {}", address(topology, last));
        match leader {
            None => self.publish("+sdown", master),
            Some(leader) if leader == last => self.publish("-sdown", master),
            Some(_) => {
                let from = switch.map_or(Some(last), |earlier| earlier.from);
                *switch = Some(PendingSwitch { from, due });
            }
        }
    }

    /// Publishes a pending switch once it is due. A stopping node (`is_last`) skips the delay, because it has already waited
    /// after the election while stepping down.
    fn publish_due_switch(&self, switch: &mut Option<PendingSwitch>, is_last: bool) {
        if let Some(leader) = leader(self.view)
            && let Some(PendingSwitch { from, .. }) =
                switch.take_if(|pending| is_last || pending.due <= Instant::now())
        {
            let name = &self.shared.extension.config.sentinel.sentinel_name;
            if from == Some(leader) {
                return self.publish("-sdown", |topology| {
                    format!("master {name} {}", address(topology, leader))
                });
            }
            // Until there is a leader, SENTINEL MASTER reports this node.
            let from = from.unwrap_or(self.view.me);
            self.publish("+switch-master", |topology| {
                let (old, new) = (address(topology, from), address(topology, leader));
                format!("{name} {old} {new}")
            });
        }
    }

    /// Publishes `+sdown` and `-sdown` for the other Sentinels. `down` holds those last published as down. node-redis looks
    /// up the leader on these events, and not on `+switch-master`.
    fn publish_sentinel_changes(&self, down: &mut SortedSet<NodeId>) {
        let sentinel = &self.shared.extension.sentinel;
        let Some(leader) = sentinel.leadership.borrow().last else {
            return;
        };
        let name = &self.shared.extension.config.sentinel.sentinel_name;
        let ports = sentinel.ports.borrow();
        down.retain(|node| ports.contains_key(node));
        for (&node, port) in ports.iter() {
            let channel = match self.view.unreachable.contains(&node) {
                true if down.insert(node) => "+sdown",
                false if down.remove(&node) => "-sdown",
                _ => continue,
            };
            self.publish(channel, |topology| {
                let (host, master) = (topology.endpoint(node).host, address(topology, leader));
                format!("sentinel {host}:{port} {host} {port} @ {name} {master}")
            });
        }
    }

    fn publish(&self, channel: &'static str, text: impl Fn(&Topology<'_>) -> String) {
        self.shared.hub.publish_sentinel_event(channel, |origin| {
            let rewriter = self.shared.extension.host_rewriter(origin);
            text(&Topology::new(self.view, self.member.address(), &rewriter))
        });
    }
}

/// A node's host and client port, as two fields.
fn address(topology: &Topology<'_>, node: NodeId) -> String {
    let Endpoint { host, port } = topology.endpoint(node);
    format!("{host} {port}")
}
