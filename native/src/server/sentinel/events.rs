//! Publishes changes of the leader and of the other Sentinels, in the formats of Redis Sentinel's events.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use trilith::ring::NodeId;
use trilith::ring::driver::View;
use trilith::sorted::SortedSet;
use trilith_frontend::leaderless::leader;

use crate::server::Member;
use crate::server::cluster::{Endpoint, Topology};
use crate::server::sentinel_state::Leadership;
use crate::server::shared::Shared;

/// As often as the driver can publish a new view.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// How long `+switch-master` is held back, so that requests that have waited for the election are answered first, at
/// every Sentinel. ioredis closes for good if it gets the event while it is asking for the leader.
const SWITCH_DELAY: Duration = Duration::from_millis(500);

/// A change of leader that is yet to be published.
#[derive(Clone, Copy)]
struct Switch {
    /// `None` if this node has known no leader since it started.
    from: Option<NodeId>,
    due: Instant,
}

/// Publishes the events of one view.
struct Events<'a> {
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
        let events = Events {
            member,
            shared,
            view,
        };
        events.of_leader(&mut switch);
        events.of_switch(&mut switch, is_last);
        events.of_sentinels(&mut down);
        // After the last events, this lets the connections send them before they are closed.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Events<'_> {
    fn of_leader(&self, switch: &mut Option<Switch>) {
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
        // First, because clients respond to an event by asking for the leader.
        leadership.send_replace(Leadership {
            last: leader.or(last),
            lost_at: leader.is_none().then(Instant::now),
        });
        let due = Instant::now() + SWITCH_DELAY;
        let Some(last) = last else {
            // Clients that subscribe from now on have never seen this Sentinel without a leader.
            if leader.is_some() && self.shared.hub.has_sentinel_subscribers() {
                *switch = Some(Switch { from: None, due });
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
                *switch = Some(Switch { from, due });
            }
        }
    }

    /// A stopping node cannot wait for the delay (`is_last`), but has lingered since the election.
    fn of_switch(&self, switch: &mut Option<Switch>, is_last: bool) {
        if let Some(leader) = leader(self.view)
            && let Some(Switch { from, .. }) =
                switch.take_if(|it| is_last || it.due <= Instant::now())
        {
            let name = &self.shared.extension.config.sentinel.sentinel_name;
            if from == Some(leader) {
                return self.publish("-sdown", |topology| {
                    format!("master {name} {}", address(topology, leader))
                });
            }
            // Until it knows a leader, SENTINEL MASTER names this node.
            let from = from.unwrap_or(self.view.me);
            self.publish("+switch-master", |topology| {
                let (old, new) = (address(topology, from), address(topology, leader));
                format!("{name} {old} {new}")
            });
        }
    }

    /// `down` are the Sentinels that subscribers believe to be down. node-redis looks for a new leader on these events,
    /// and not on `+switch-master`.
    fn of_sentinels(&self, down: &mut SortedSet<NodeId>) {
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
            let reached = self.shared.extension.reached(origin);
            text(&Topology::new(self.view, self.member.address(), &reached))
        });
    }
}

/// A node's host and client port, as two fields.
fn address(topology: &Topology<'_>, node: NodeId) -> String {
    let Endpoint { host, port } = topology.endpoint(node);
    format!("{host} {port}")
}
