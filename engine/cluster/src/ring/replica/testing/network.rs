//! The simulated network between replicas.

use std::collections::BTreeSet;

use crate::ring::ids::NodeId;
use crate::ring::message::Message;

/// The messages in flight, and the links that are cut.
#[derive(Clone, Debug, Default)]
pub(in crate::ring::replica) struct Network {
    in_flight: Vec<Message>,
    /// Links that drop every message, as (sender, receiver).
    cut_links: BTreeSet<(NodeId, NodeId)>,
}

impl Network {
    pub(super) fn send(&mut self, message: Message) {
        if self.is_link_up(&message) {
            self.in_flight.push(message);
        }
    }

    fn is_link_up(&self, message: &Message) -> bool {
        let link = (message.from.node, message.to.node);
        !self.cut_links.contains(&link)
    }

    /// The number of messages in flight.
    pub(super) fn len(&self) -> usize {
        self.in_flight.len()
    }

    /// Removes or copies the message at `position`. Returns `None` if its link is cut.
    pub(super) fn take(&mut self, position: usize, copy: bool) -> Option<Message> {
        let message = if copy {
            self.in_flight[position].clone()
        } else {
            self.in_flight.remove(position)
        };
        self.is_link_up(&message).then_some(message)
    }

    /// Removes all messages, and returns those whose link is not cut.
    pub(super) fn take_all(&mut self) -> Vec<Message> {
        let mut messages = std::mem::take(&mut self.in_flight);
        messages.retain(|message| self.is_link_up(message));
        messages
    }

    pub(super) fn take_matching(&mut self, filter: impl Fn(&Message) -> bool) -> Vec<Message> {
        let matching = self.in_flight.extract_if(.., |message| filter(message));
        matching.collect()
    }

    pub(super) fn copy_matching(&self, filter: impl Fn(&Message) -> bool) -> Vec<Message> {
        let matching = self.in_flight.iter().filter(|message| filter(message));
        matching.cloned().collect()
    }

    /// Cuts the link from one node to another.
    pub(super) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut_links.insert((from, to));
        self.in_flight
            .retain(|message| (message.from.node, message.to.node) != (from, to));
    }

    pub(super) fn heal(&mut self) {
        self.cut_links.clear();
    }
}
