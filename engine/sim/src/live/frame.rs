//! What one frame of a picture needs, as one array of numbers.
//!
//! | part | numbers of a row | |
//! |---|---|---|
//! | head, once | 16 | layout (1), now_ms, nodes, ranges, packets, requests, acknowledged, answered, refused, unknown, open, N, W, R, rows in the trace so far, ranges without a leader |
//! | nodes | 8 | number, state (0 dead, 1 running, 2 paused, 3 starting, 4 draining, 5 gone), ranges led, ranges held, skew_ms, memtable bytes, stored bytes, keys |
//! | ranges, and meta as the last | 4 | leader (0 for none), term, holders (a bit each, the first node has the lowest), preferred leader |
//! | packets under way | 8 | id, from, to, kind (a message kind), sent_ms, arrives_ms, range (-1 for none), index |
//! | requests without an answer | 4 | id, node, asked_ms, 1 for a write |

use super::events::range_number;
use super::ring::Ring;

/// The layout's version.
const LAYOUT: f64 = 1.0;

/// Packets and requests that are shown, at most, of each.
const MAX_SHOWN: usize = 2_000;

impl Ring {
    /// A picture of this moment. `with_heartbeats` also shows packets that carry nothing but heartbeats.
    pub fn frame(&self, with_heartbeats: bool) -> Vec<f64> {
        let counts = self.clients.counts;
        let shown = || {
            self.traffic
                .flights
                .iter()
                .filter(|(_, flight)| with_heartbeats || flight.news.is_some())
                .take(MAX_SHOWN)
        };
        let leaderships = self.leaderships.all();
        let requests = self.clients.requests.open.iter().take(MAX_SHOWN);
        let mut frame = vec![
            LAYOUT,
            self.cluster.now_us as f64 / 1e3,
            self.cluster.machines.len() as f64,
            leaderships.len() as f64,
            shown().count() as f64,
            requests.len() as f64,
            counts.acknowledged as f64,
            counts.answered as f64,
            counts.refused as f64,
            counts.unknown as f64,
            self.clients.requests.open.len() as f64,
            f64::from(self.quorum.replicas()),
            f64::from(self.quorum.acknowledge()),
            f64::from(self.quorum.read()),
            self.events.count as f64,
            self.leaderships.led_by(0) as f64,
        ];
        self.add_nodes(&mut frame);
        let preferred = self.preferred();
        for (index, leadership) in leaderships.iter().enumerate() {
            frame.extend([
                f64::from(leadership.leader),
                leadership.term as f64,
                leadership.holders as f64,
                preferred.get(index).copied().unwrap_or(0.0),
            ]);
        }
        for (id, flight) in shown() {
            let news = flight.news;
            frame.extend([
                *id as f64,
                f64::from(flight.from),
                f64::from(flight.to),
                news.map_or(0.0, |said| said.kind as f64),
                flight.sent_us as f64 / 1e3,
                flight.arrival.at_us as f64 / 1e3,
                news.and_then(|said| said.range).map_or(-1.0, range_number),
                news.map_or(0.0, |said| said.index as f64),
            ]);
        }
        for (id, request) in requests {
            frame.extend([
                *id as f64,
                f64::from(self.cluster.machines[request.machine].number),
                request.context.asked_us as f64 / 1e3,
                f64::from(u8::from(request.context.is_write)),
            ]);
        }
        frame
    }

    fn add_nodes(&self, frame: &mut Vec<f64>) {
        for machine in &self.cluster.machines {
            let store = machine.node.as_ref().map(|node| node.store());
            let stats = store.map(|store| store.db().stats());
            frame.extend([
                f64::from(machine.number),
                f64::from(machine.state() as u8),
                self.leaderships.led_by(machine.number) as f64,
                self.leaderships.held_by(machine.number) as f64,
                machine.skew_ms as f64,
                stats
                    .as_ref()
                    .map_or(0.0, |stats| stats.memtable_bytes as f64),
                stats
                    .as_ref()
                    .map_or(0.0, |stats| stats.stored_bytes() as f64),
                store.map_or(0.0, |store| store.dbsize() as f64),
            ]);
        }
    }

    /// The preferred leader of each range by the newest map.
    fn preferred(&self) -> Vec<f64> {
        let map = self.cluster.newest_map();
        let rows = map.iter().flat_map(|map| map.table.rows());
        rows.map(|row| {
            let first = row.first().map_or(0, |&node| self.cluster.number_of(node));
            f64::from(first)
        })
        .collect()
    }
}
