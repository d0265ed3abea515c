//! The data for one animation frame, as a flat array of numbers.
//!
//! | section | values per row | |
//! |---|---|---|
//! | header, once | 16 | layout (1), now_ms, nodes, ranges, packets, requests, acknowledged writes, completed reads, rejected, unknown, outstanding, N, W, R, trace rows so far, ranges without a leader |
//! | nodes | 8 | number, state (0 dead, 1 running, 2 paused, 3 starting, 4 draining, 5 removed), ranges led, replicas, skew_ms, memtable bytes, stored bytes, keys |
//! | ranges, then the meta range | 4 | leader (0 for none), term, replicas (a bit mask; the lowest bit is node 1), preferred leader |
//! | packets in flight | 8 | id, from, to, kind (a message kind), sent_ms, arrives_ms, range (-1 for none), index |
//! | outstanding requests | 4 | id, node, sent_ms, 1 for a write |

use super::events::range_number;
use super::ring::Ring;

const LAYOUT_VERSION: f64 = 1.0;

/// A frame has at most this many packets, and this many requests.
const MAX_SHOWN: usize = 2_000;

impl Ring {
    /// Returns a frame of the current state. `with_heartbeats` includes packets that carry only heartbeats.
    pub fn frame(&self, with_heartbeats: bool) -> Vec<f64> {
        let counts = self.clients.counts;
        let shown = || {
            self.traffic
                .in_flight
                .iter()
                .filter(|(_, flight)| with_heartbeats || flight.main_message.is_some())
                .take(MAX_SHOWN)
        };
        let leaderships = self.leaderships.all();
        let requests = self.clients.requests.in_flight.iter().take(MAX_SHOWN);
        let mut frame = vec![
            LAYOUT_VERSION,
            self.cluster.now_us as f64 / 1e3,
            self.cluster.machines.len() as f64,
            leaderships.len() as f64,
            shown().count() as f64,
            requests.len() as f64,
            counts.acknowledged_writes as f64,
            counts.completed_reads as f64,
            counts.rejected as f64,
            counts.unknown as f64,
            self.clients.requests.in_flight.len() as f64,
            f64::from(self.quorum.replica_count()),
            f64::from(self.quorum.write_quorum()),
            f64::from(self.quorum.read_quorum()),
            self.events.count as f64,
            self.leaderships.leader_count(0) as f64,
        ];
        self.add_nodes(&mut frame);
        let preferred = self.preferred_leaders();
        for (index, leadership) in leaderships.iter().enumerate() {
            frame.extend([
                f64::from(leadership.leader),
                leadership.term as f64,
                leadership.replica_mask as f64,
                preferred.get(index).copied().unwrap_or(0.0),
            ]);
        }
        for (id, flight) in shown() {
            let message = flight.main_message;
            let range = message.and_then(|message| message.range);
            frame.extend([
                *id as f64,
                f64::from(flight.from),
                f64::from(flight.to),
                message.map_or(0.0, |summary| summary.kind as f64),
                flight.sent_us as f64 / 1e3,
                flight.arrival.at_us as f64 / 1e3,
                range.map_or(-1.0, range_number),
                message.map_or(0.0, |summary| summary.index as f64),
            ]);
        }
        for (id, request) in requests {
            frame.extend([
                *id as f64,
                f64::from(self.cluster.machines[request.machine].number),
                request.context.sent_us as f64 / 1e3,
                f64::from(u8::from(request.context.is_write)),
            ]);
        }
        frame
    }

    fn add_nodes(&self, frame: &mut Vec<f64>) {
        for machine in &self.cluster.machines {
            let store = machine.node.as_ref().map(|node| node.store());
            let stats = store.map(|store| store.db().stats());
            let stats = stats.as_ref();
            frame.extend([
                f64::from(machine.number),
                f64::from(machine.state() as u8),
                self.leaderships.leader_count(machine.number) as f64,
                self.leaderships.replica_count(machine.number) as f64,
                machine.skew_ms as f64,
                stats.map_or(0.0, |stats| stats.memtable_bytes as f64),
                stats.map_or(0.0, |stats| stats.stored_bytes() as f64),
                store.map_or(0.0, |store| store.dbsize() as f64),
            ]);
        }
    }

    /// Returns the preferred leader of each range, according to the newest cluster map.
    fn preferred_leaders(&self) -> Vec<f64> {
        let map = self.cluster.newest_map();
        let rows = map.iter().flat_map(|map| map.table.rows());
        let number_of = |&node| self.cluster.number_of(node);
        let numbers = rows.map(|row| row.first().map_or(0, number_of));
        numbers.map(f64::from).collect()
    }
}
