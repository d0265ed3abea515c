//! Which node leads which slots, as clients are told.

use trilith::ring::driver::View;
use trilith::ring::{Mode, NodeId};
use trilith::slot::{RANGE_COUNT, SLOTS, range_of_slot};

use super::Reached;
use crate::bus::names_host;

/// One view, read as a map of masters in which no slot is missing.
pub struct Topology<'a> {
    view: &'a View,
    own_address: &'a str,
    reached: &'a Reached,
}

/// Neighbouring slots of one leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The first slot.
    pub first: u16,
    /// The last slot.
    pub last: u16,
    /// Their leader.
    pub node: NodeId,
}

/// Where a node is reached by clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// The host, without brackets.
    pub host: &'a str,
    /// The port.
    pub port: u16,
}

impl<'a> Endpoint<'a> {
    /// Reads `host:port` or `[host]:port`.
    fn new(address: &'a str) -> Self {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let host = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        Self {
            host,
            port: port.parse().unwrap_or(0),
        }
    }
}

impl std::fmt::Display for Endpoint<'_> {
    /// As Redis writes it: an IPv6 address has no brackets, and the port is what follows the last colon.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl<'a> Topology<'a> {
    /// Reads `view` for a client that has `reached` this node; `own_address` counts for this node, and what the map
    /// has where that names no host.
    pub fn new(view: &'a View, own_address: &'a str, reached: &'a Reached) -> Self {
        Self {
            view,
            own_address,
            reached,
        }
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.view.me
    }

    /// The cluster's mode, as far as the map tells.
    pub fn mode(&self) -> Mode {
        self.view
            .map
            .as_ref()
            .map(|map| map.mode)
            .unwrap_or_default()
    }

    /// The version of the map; 0 for none.
    pub fn version(&self) -> u64 {
        self.view.map.as_ref().map_or(0, |map| map.version)
    }

    /// The node that clients should ask for a slot. Always one that can be reached by an address: where the map does
    /// not say, this node, which forwards.
    pub fn leader(&self, slot: u16) -> NodeId {
        self.leader_of_range(range_of_slot(slot))
    }

    /// Likewise for all slots of a range.
    pub fn leader_of_range(&self, range: u16) -> NodeId {
        let view = self.view;
        let Some(map) = &view.map else {
            return view.me;
        };
        let is_reached = |node: &&NodeId| {
            let member = map.members.get(node);
            member.is_some_and(|member| **node == view.me || names_host(&member.address))
        };
        let route = view.routes.get(usize::from(range));
        if let Some(route) = route.filter(is_reached) {
            return *route;
        }
        let mut holders = map.holders(range.into()).iter();
        holders
            .find(|node| is_reached(node) && !view.unreachable.contains(node))
            .copied()
            .unwrap_or(view.me)
    }

    /// Whether a slot is known to have the leader that clients are told of.
    pub fn has_leader(&self, slot: u16) -> bool {
        let known = self.view.has_leader.get(usize::from(range_of_slot(slot)));
        known.copied().unwrap_or(false)
    }

    /// Whether the map has a replica of a slot's range on this node.
    pub fn is_held_here(&self, slot: u16) -> bool {
        let map = self.view.map.as_ref();
        map.is_none_or(|map| {
            map.holders(range_of_slot(slot).into())
                .contains(&self.view.me)
        })
    }

    /// All slots in order, neighbours of one leader joined.
    pub fn runs(&self) -> Vec<Run> {
        let slots_per_range = SLOTS / RANGE_COUNT;
        let mut runs: Vec<Run> = Vec::new();
        for range in 0..RANGE_COUNT {
            let (node, first) = (self.leader_of_range(range), range * slots_per_range);
            let last = first + (slots_per_range - 1);
            match runs.last_mut() {
                Some(run) if run.node == node => run.last = last,
                _ => runs.push(Run { first, last, node }),
            }
        }
        runs
    }

    /// All nodes in order of their ids: the members whose address is known, and this node.
    pub fn nodes(&self) -> Vec<NodeId> {
        let members = self.view.map.iter().flat_map(|map| &map.members);
        let members = members.filter(|(_, member)| names_host(&member.address));
        let mut nodes: Vec<NodeId> = members.map(|(node, _)| *node).collect();
        if let Err(at) = nodes.binary_search(&self.view.me) {
            nodes.insert(at, self.view.me);
        }
        nodes
    }

    /// Where a node is reached; one that is not on the map can only be this one.
    pub fn endpoint(&self, node: NodeId) -> Endpoint<'a> {
        let address = self.address(node);
        let endpoint = Endpoint::new(address);
        let host = self.reached.host(address).unwrap_or(endpoint.host);
        Endpoint { host, ..endpoint }
    }

    fn address(&self, node: NodeId) -> &'a str {
        // After a start at another address the map has the old one, until a majority has agreed.
        if node == self.view.me && names_host(self.own_address) {
            return self.own_address;
        }
        let map = self.view.map.as_ref();
        let member = map.and_then(|map| map.members.get(&node));
        let address = member.map(|member| member.address.as_str());
        // The map has the port of an earlier start, as long as no other node has shown this one its host.
        let is_own = |address: &&str| node != self.view.me || names_host(address);
        address.filter(is_own).unwrap_or(self.own_address)
    }

    /// Where a node is reached by tools: as the map has it, if it names a host.
    pub fn known_address(&self, node: NodeId) -> String {
        let address = self.address(node);
        if names_host(address) {
            return address.to_owned();
        }
        let Endpoint { host, port } = self.endpoint(node);
        match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        }
    }

    /// Whether nothing has been heard of a node for a while.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.view.unreachable.contains(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_split_at_its_last_colon() {
        let of = |address| {
            let endpoint = Endpoint::new(address);
            (
                endpoint.host.to_owned(),
                endpoint.port,
                endpoint.to_string(),
            )
        };
        assert_eq!(of("a.b:7000"), ("a.b".into(), 7000, "a.b:7000".into()));
        assert_eq!(of("[::1]:7000"), ("::1".into(), 7000, "::1:7000".into()));
        assert_eq!(of("nowhere"), ("nowhere".into(), 0, "nowhere:0".into()));
    }
}
