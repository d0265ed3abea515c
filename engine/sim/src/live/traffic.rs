//! Packets in flight, and the recent packets that can be inspected.

use std::collections::VecDeque;

use super::action::NodeNumber;
use super::events::{Kind, Row};
use super::packets::{HeartbeatFilter, MAX_MESSAGES, MessageSummary, PacketView, summary_of, view};
use super::ring::{Ring, ScheduledEvent};
use crate::network::Arrival;
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_store::sorted::SortedMap;

/// The number of packets kept for [`Ring::packet`].
const MAX_RECENT_PACKETS: usize = 2_000;

pub(super) struct InFlightPacket {
    pub(super) from: NodeNumber,
    pub(super) to: NodeNumber,
    pub(super) sent_us: u64,
    pub(super) arrival: Arrival,
    /// The packet's most important message, or `None` if it carries only heartbeats.
    pub(super) main_message: Option<MessageSummary>,
}

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) in_flight: SortedMap<u64, InFlightPacket>,
    last_id: u64,
    /// Messages are stored separately from the view, and formatted only on demand.
    recent: VecDeque<(PacketView, Vec<PeerMessage>)>,
    heartbeat_filter: HeartbeatFilter,
}

impl Ring {
    /// Returns the contents of a recent packet, unless it carried only heartbeats.
    pub fn packet(&self, id: u64) -> Option<PacketView> {
        let mut recent = self.traffic.recent.iter();
        let (packet, messages) = recent.rfind(|(packet, _)| packet.id == id)?;
        Some(PacketView {
            messages: messages.iter().map(view).collect(),
            ..*packet
        })
    }

    pub(super) fn send_packet(&mut self, index: usize, packet: Packet) {
        let (sent_us, cluster) = (self.cluster.now_us, &mut self.cluster);
        cluster.digest.add_packet(sent_us, &packet);
        let (from, to) = (cluster.machines[index].number, cluster.number_of(packet.to));
        let summaries = self.traffic.heartbeat_filter.summarize(index, &packet);
        self.traffic.last_id += 1;
        let id = self.traffic.last_id;
        if !summaries.is_empty() {
            self.keep_packet(id, from, to, &packet);
        }
        // The live simulation never duplicates packets, so there is at most one arrival.
        let (receiver, network) = (to.checked_sub(1), &mut self.cluster.network);
        let arrival =
            receiver.and_then(|to| network.send(sent_us, index, to as usize, packet).pop());
        let arrives_us = arrival.as_ref().map_or(0, |arrival| arrival.at_us);
        for summary in summaries.iter().take(MAX_MESSAGES) {
            self.trace(Kind::Sent, packet_row(from, to, id, summary, arrives_us));
        }
        // The most important message is the first that concerns a range, or else the first.
        let range_message = summaries.iter().find(|summary| summary.range.is_some());
        let main_message = range_message.or(summaries.first()).copied();
        if let Some(arrival) = arrival {
            let flight = InFlightPacket {
                from,
                to,
                sent_us,
                arrival,
                main_message,
            };
            self.traffic.in_flight.insert(id, flight);
            let event = ScheduledEvent::Arrival(id);
            self.cluster.schedule_at(arrives_us, event);
        } else if let Some(main_message) = &main_message {
            self.trace(Kind::Dropped, packet_row(from, to, id, main_message, 0));
        }
    }

    fn keep_packet(&mut self, id: u64, from: NodeNumber, to: NodeNumber, packet: &Packet) {
        let header = PacketView {
            id,
            from,
            to,
            sent_ms: self.cluster.now_us as f64 / 1e3,
            count: packet.messages.len(),
            messages: Vec::new(),
        };
        let messages = packet.messages.iter();
        let messages = messages.filter(|message| summary_of(message).kind > 0);
        let recent = &mut self.traffic.recent;
        if recent.len() >= MAX_RECENT_PACKETS {
            recent.pop_front();
        }
        recent.push_back((header, messages.take(MAX_MESSAGES).cloned().collect()));
    }

    pub(super) fn deliver_packet(&mut self, id: u64) {
        let Some(flight) = self.traffic.in_flight.remove(&id) else {
            return;
        };
        let machine = &mut self.cluster.machines[flight.arrival.to];
        let (kind, node, peer, time_us) = if machine.node.is_some() {
            machine.receive(vec![flight.arrival.packet]);
            (Kind::Delivered, flight.to, flight.from, flight.sent_us)
        } else {
            (Kind::Dropped, flight.from, flight.to, 0)
        };
        if let Some(main_message) = &flight.main_message {
            self.trace(kind, packet_row(node, peer, id, main_message, time_us));
        }
    }
}

fn packet_row(
    node: NodeNumber,
    peer: NodeNumber,
    id: u64,
    message: &MessageSummary,
    time_us: u64,
) -> Row {
    Row {
        node,
        peer,
        range: message.range,
        term: message.term,
        index: message.index,
        id,
        detail: message.kind as f64,
        detail2: time_us as f64 / 1e3,
    }
}
