//! The assignment of slots to leaders, as advertised to clients.

use trilith_cluster::ring::driver::View;
use trilith_cluster::ring::{Mode, NodeId};
use trilith_redis::slot::{RANGE_COUNT, SLOTS, range_of_slot};

use super::HostRewriter;
use crate::server::bus::has_specific_host;

/// Presents a `View` as a slot map in which every slot has a leader.
pub struct Topology<'a> {
    view: &'a View,
    own_address: &'a str,
    rewriter: &'a HostRewriter,
}

/// Consecutive slots with the same leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotRun {
    pub first: u16,
    /// The last slot, inclusive.
    pub last: u16,
    /// The leader of the slots.
    pub node: NodeId,
}

/// The host and port at which clients reach a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// The host, without brackets.
    pub host: &'a str,
    pub port: u16,
}

impl<'a> Endpoint<'a> {
    /// Parses `host:port` or `[host]:port`.
    fn new(address: &'a str) -> Self {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let unbracketed = host.strip_prefix('[').and_then(|ip| ip.strip_suffix(']'));
        Self {
            host: unbracketed.unwrap_or(host),
            port: port.parse().unwrap_or(0),
        }
    }
}

impl std::fmt::Display for Endpoint<'_> {
    /// Uses Redis's format: an IPv6 address has no brackets, and the port follows the last colon.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl<'a> Topology<'a> {
    /// Creates the topology for one client. `own_address` is used for this node, unless it has no host and the cluster map
    /// has one.
    pub fn new(view: &'a View, own_address: &'a str, rewriter: &'a HostRewriter) -> Self {
        Self {
            view,
            own_address,
            rewriter,
        }
    }

    pub fn me(&self) -> NodeId {
        self.view.me
    }

    /// Returns the cluster's mode, or the default if the node has no cluster map.
    pub fn mode(&self) -> Mode {
        let map = self.view.map.as_ref();
        map.map(|map| map.mode).unwrap_or_default()
    }

    /// Returns the version of the cluster map, or 0 if the node has none.
    pub fn version(&self) -> u64 {
        self.view.map.as_ref().map_or(0, |map| map.version)
    }

    /// Returns the node to which clients should send commands for `slot`. It always has a usable address: the fallback is
    /// this node, which forwards the commands.
    pub fn leader(&self, slot: u16) -> NodeId {
        self.leader_of_range(range_of_slot(slot))
    }

    /// Like [`leader`](Self::leader), for all slots of a range.
    pub fn leader_of_range(&self, range: u16) -> NodeId {
        let view = self.view;
        let Some(map) = &view.map else {
            return view.me;
        };
        let is_addressable = |node: &&NodeId| {
            let member = map.members.get(node);
            member.is_some_and(|member| **node == view.me || has_specific_host(&member.address))
        };
        let route = view.routes.get(usize::from(range));
        if let Some(route) = route.filter(is_addressable) {
            return *route;
        }
        let mut holders = map.holders(range.into()).iter();
        let holder = holders.find(|node| is_addressable(node) && !view.unreachable.contains(node));
        holder.copied().unwrap_or(view.me)
    }

    /// Whether the advertised leader of `slot` is confirmed, rather than a fallback.
    pub fn has_leader(&self, slot: u16) -> bool {
        let known = self.view.has_leader.get(usize::from(range_of_slot(slot)));
        known.copied().unwrap_or(false)
    }

    /// Whether the cluster map places a replica of the slot's range on this node.
    pub fn has_local_replica(&self, slot: u16) -> bool {
        let range = range_of_slot(slot).into();
        let map = self.view.map.as_ref();
        map.is_none_or(|map| map.holders(range).contains(&self.view.me))
    }

    /// Returns all slots in order, merging adjacent slots with the same leader.
    pub fn runs(&self) -> Vec<SlotRun> {
        let slots_per_range = SLOTS / RANGE_COUNT;
        let mut runs: Vec<SlotRun> = Vec::new();
        for range in 0..RANGE_COUNT {
            let (node, first) = (self.leader_of_range(range), range * slots_per_range);
            let last = first + (slots_per_range - 1);
            match runs.last_mut() {
                Some(run) if run.node == node => run.last = last,
                _ => runs.push(SlotRun { first, last, node }),
            }
        }
        runs
    }

    /// Returns this node and all members with a known address, sorted by ID.
    pub fn nodes(&self) -> Vec<NodeId> {
        let members = self.view.map.iter().flat_map(|map| &map.members);
        let members = members.filter(|(_, member)| has_specific_host(&member.address));
        let mut nodes: Vec<NodeId> = members.map(|(node, _)| *node).collect();
        if let Err(at) = nodes.binary_search(&self.view.me) {
            nodes.insert(at, self.view.me);
        }
        nodes
    }

    /// Returns a node's endpoint for this client. A node that is not in the cluster map can only be this one.
    pub fn endpoint(&self, node: NodeId) -> Endpoint<'a> {
        let address = self.address(node);
        let endpoint = Endpoint::new(address);
        let host = self.rewriter.host(address).unwrap_or(endpoint.host);
        Endpoint { host, ..endpoint }
    }

    fn address(&self, node: NodeId) -> &'a str {
        // After a restart at a new address, the cluster map has the old one until a majority has accepted the change.
        if node == self.view.me && has_specific_host(self.own_address) {
            return self.own_address;
        }
        let map = self.view.map.as_ref();
        let member = map.and_then(|map| map.members.get(&node));
        let address = member.map(|member| member.address.as_str());
        // Until another node has reported this node's host, the cluster map may have the port from before the last restart.
        let is_usable = |address: &&str| node != self.view.me || has_specific_host(address);
        address.filter(is_usable).unwrap_or(self.own_address)
    }

    /// Returns a node's address for the tools, which is not rewritten unless it lacks a host.
    pub fn address_for_tools(&self, node: NodeId) -> String {
        let address = self.address(node);
        if has_specific_host(address) {
            return address.to_owned();
        }
        let Endpoint { host, port } = self.endpoint(node);
        match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        }
    }

    /// Whether no message has been received from `node` recently.
    pub fn is_unreachable(&self, node: NodeId) -> bool {
        self.view.unreachable.contains(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_split_at_its_last_colon() {
        for (address, host, port, displayed) in [
            ("a.b:7000", "a.b", 7000, "a.b:7000"),
            ("[::1]:7000", "::1", 7000, "::1:7000"),
            ("nowhere", "nowhere", 0, "nowhere:0"),
        ] {
            let endpoint = Endpoint::new(address);
            assert_eq!(endpoint, Endpoint { host, port });
            assert_eq!(endpoint.to_string(), displayed);
        }
    }
}
