//! The network between machines: a link may delay, lose, duplicate, reorder or hold back packets, or be cut. The
//! network decides when a packet arrives and never reads its contents.

use trilith_cluster::ring::mux::Packet;
use trilith_store::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkFault {
    /// The loss rate, in thousandths.
    Loss(u64),
    /// The longest extra delay in microseconds.
    Delay(u64),
    /// The duplication rate, in thousandths.
    Duplicate(u64),
    /// Packets may arrive out of order.
    Reorder,
    /// Packets are held until the fault ends.
    Clog,
    /// Every packet is lost.
    Cut,
}

/// A fault in effect. `from` and `to` are bit masks of machine indexes.
struct Rule {
    id: u64,
    fault: LinkFault,
    from: u64,
    to: u64,
}

impl Rule {
    fn covers(&self, from: usize, to: usize) -> bool {
        (self.from >> from) & (self.to >> to) & 1 == 1
    }
}

/// A packet with its destination machine and arrival time.
pub(super) struct Arrival {
    pub(super) at_us: u64,
    pub(super) to: usize,
    pub(super) packet: Packet,
}

pub(super) struct Network {
    random: Random,
    rules: Vec<Rule>,
    last_id: u64,
    /// The latest arrival time on each link. It keeps packets in order.
    last_at_us: Vec<u64>,
    /// Held packets: the id of the fault that holds them, sender, receiver and packet.
    held: Vec<(u64, usize, usize, Packet)>,
}

pub(super) const ALL_MACHINES: u64 = u64::MAX;
/// Limited by the width of a bit mask.
const MAX_MACHINES: usize = u64::BITS as usize;
/// Packet latency without faults is the minimum plus a random part of the jitter.
const MIN_LATENCY_US: u64 = 300;
const JITTER_US: u64 = 1_200;

impl Network {
    pub(super) fn new(random: Random) -> Self {
        Self {
            random,
            rules: Vec::new(),
            last_id: 0,
            last_at_us: vec![0; MAX_MACHINES * MAX_MACHINES],
            held: Vec::new(),
        }
    }

    /// Starts a fault on the links from one set of machines to another. Returns its id.
    pub(super) fn begin(&mut self, fault: LinkFault, from: u64, to: u64) -> u64 {
        self.last_id += 1;
        self.add_rule(fault, from, to)
    }

    /// Like [`begin`](Self::begin), but the fault applies in both directions.
    pub(super) fn begin_between(&mut self, fault: LinkFault, a: u64, b: u64) -> u64 {
        self.begin(fault, a, b);
        self.add_rule(fault, b, a)
    }

    fn add_rule(&mut self, fault: LinkFault, from: u64, to: u64) -> u64 {
        let id = self.last_id;
        self.rules.push(Rule {
            id,
            fault,
            from,
            to,
        });
        id
    }

    /// Ends a fault and sends the packets that it held.
    pub(super) fn end(&mut self, id: u64, now_us: u64) -> Vec<Arrival> {
        self.rules.retain(|rule| rule.id != id);
        let released: Vec<_> = self.held.extract_if(.., |held| held.0 == id).collect();
        let mut arrivals = Vec::new();
        for (_, from, to, packet) in released {
            arrivals.extend(self.send(now_us, from, to, packet));
        }
        arrivals
    }

    /// Ends all faults and sends the packets that they held.
    pub(super) fn heal(&mut self, now_us: u64) -> Vec<Arrival> {
        let mut arrivals = Vec::new();
        while let Some(rule) = self.rules.first() {
            arrivals.extend(self.end(rule.id, now_us));
        }
        arrivals
    }

    /// Ends all faults and discards the packets that they held.
    pub(super) fn clear(&mut self) {
        self.rules.clear();
        self.held.clear();
    }

    /// Whether packets get through between two machines, in both directions.
    pub(super) fn is_reachable(&self, a: usize, b: usize) -> bool {
        !self.rules.iter().any(|rule| {
            matches!(rule.fault, LinkFault::Cut | LinkFault::Clog)
                && (rule.covers(a, b) || rule.covers(b, a))
        })
    }

    /// Sends a packet. It arrives once, twice or not at all.
    pub(super) fn send(
        &mut self,
        now_us: u64,
        from: usize,
        to: usize,
        packet: Packet,
    ) -> Vec<Arrival> {
        let (mut loss, mut delay_us, mut duplication, mut reorders) = (0, 0, 0, false);
        let mut clog = None;
        for rule in self.rules.iter().filter(|rule| rule.covers(from, to)) {
            match rule.fault {
                LinkFault::Loss(permille) => loss = loss.max(permille),
                LinkFault::Delay(us) => delay_us = delay_us.max(us),
                LinkFault::Duplicate(permille) => duplication = duplication.max(permille),
                LinkFault::Reorder => reorders = true,
                LinkFault::Clog => clog = Some(rule.id),
                LinkFault::Cut => return Vec::new(),
            }
        }
        if let Some(id) = clog {
            self.held.push((id, from, to, packet));
            return Vec::new();
        }
        let mut happens = |permille| permille > 0 && self.random.below(1000) < permille;
        if happens(loss) {
            return Vec::new();
        }
        let copies = 1 + usize::from(happens(duplication));
        let jitter_us = JITTER_US + delay_us + if reorders { 30_000 } else { 0 };
        let last_us = &mut self.last_at_us[from * MAX_MACHINES + to];
        let arrival = |packet| {
            let at_us = now_us + MIN_LATENCY_US + self.random.below(jitter_us);
            *last_us = at_us.max(*last_us);
            let at_us = if reorders { at_us } else { *last_us };
            Arrival { at_us, to, packet }
        };
        std::iter::repeat_n(packet, copies).map(arrival).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_cluster::ring::NodeId;

    fn packet() -> Packet {
        Packet {
            from: NodeId(1),
            to: NodeId(2),
            messages: Vec::new(),
            map_version: 0,
        }
    }

    fn arrival_times(network: &mut Network, times: u32) -> Vec<u64> {
        let arrivals = (0..times).flat_map(|_| network.send(0, 0, 1, packet()));
        arrivals.map(|arrival| arrival.at_us).collect()
    }

    #[test]
    fn a_link_without_faults_delivers_everything_in_order() {
        let arrivals = arrival_times(&mut Network::new(Random::new(1)), 50);
        assert_eq!(arrivals.len(), 50);
        assert!(arrivals.is_sorted());
    }

    #[test]
    fn a_cut_drops_packets_in_one_direction_only() {
        let mut network = Network::new(Random::new(1));
        network.begin(LinkFault::Cut, 1, 2);
        assert!(arrival_times(&mut network, 9).is_empty());
        assert_eq!(network.send(0, 1, 0, packet()).len(), 1);
    }

    #[test]
    fn a_two_way_fault_ends_in_both_directions() {
        let mut network = Network::new(Random::new(1));
        let fault = network.begin_between(LinkFault::Cut, 1, 2);
        let delivered = |network: &mut Network| {
            [(0, 1), (1, 0)].map(|(from, to)| network.send(0, from, to, packet()).len())
        };
        assert_eq!(delivered(&mut network), [0, 0]);
        network.end(fault, 0);
        assert_eq!(delivered(&mut network), [1, 1]);
    }

    #[test]
    fn a_clogged_link_delivers_when_the_fault_ends() {
        let mut network = Network::new(Random::new(1));
        let fault = network.begin(LinkFault::Clog, 1, 2);
        assert!(arrival_times(&mut network, 3).is_empty());
        let late = network.end(fault, 7_000);
        assert!(late.len() == 3 && late.iter().all(|arrival| arrival.at_us > 7_000));
    }

    #[test]
    fn packets_are_lost_duplicated_and_reordered() {
        let mut network = Network::new(Random::new(1));
        let fault = network.begin(LinkFault::Loss(500), 1, 2);
        let delivered = arrival_times(&mut network, 1000).len();
        assert!((400..600).contains(&delivered), "{delivered}");
        network.end(fault, 0);
        network.begin(LinkFault::Duplicate(500), 1, 2);
        network.begin(LinkFault::Reorder, 1, 2);
        let arrivals = arrival_times(&mut network, 1000);
        assert!(arrivals.len() > 1400 && !arrivals.is_sorted());
    }
}
