//! The leader's side of a snapshot transfer, in parts, to a follower whose next entries are no longer in the log (rule 8).

use bytes::Bytes;

use super::leadership::{FollowerProgress, ReplicationMode};
use super::{Replica, Role};
use crate::ring::HAS_PEERS;
use crate::ring::effect::Effect;
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, SnapshotHeader, SnapshotPart};
use crate::ring::trace::Event;

/// The maximum number of snapshot parts that have been sent but not yet stored.
pub(super) const MAX_INFLIGHT_PARTS: u64 = 8;

/// The numbers of heartbeats without progress before the window is first retransmitted, and between later retransmissions.
/// More frequent retransmissions would not help a follower with a slow disk.
const FIRST_RESEND_HEARTBEATS: u32 = 5;
const RESEND_INTERVAL_HEARTBEATS: u32 = 20;

/// The number of heartbeats without progress after which the transfer is abandoned. If the follower responds before then,
/// the transfer resumes.
pub(super) const SNAPSHOT_TIMEOUT_HEARTBEATS: u32 = 600;

/// A snapshot that is being sent to a follower.
pub(super) struct OutgoingSnapshot {
    pub id: u64,
    /// The snapshot's index. The follower needs the entries after it.
    pub from: Index,
    head: Option<SnapshotHeader>,
    /// The next snapshot part that the follower expects.
    next_expected_part: u64,
    /// The next snapshot part to send.
    next: u64,
    /// The highest part number that is known to exist.
    last_known_part: u64,
    is_reading: bool,
    /// The number of heartbeats since the last progress.
    idle_heartbeats: u32,
    /// The last snapshot part with a large value, and the time by which it should have arrived.
    large_part: Option<(u64, u64)>,
}

impl OutgoingSnapshot {
    /// Whether a large snapshot part may still be in transit. A retransmission would only add delay.
    fn has_large_part_in_transit(&self, now_ms: u64) -> bool {
        self.large_part.is_some_and(|(number, until_ms)| {
            self.next_expected_part <= number && now_ms < until_ms
        })
    }

    /// Extends the timeout of a large snapshot part in proportion to its size. Retransmissions get no extension, so that a
    /// dead follower still times out.
    fn extend_timeout(&mut self, number: u64, now_ms: u64, transfer_ms: u64) {
        if transfer_ms > 0 && self.idle_heartbeats < FIRST_RESEND_HEARTBEATS {
            let in_transit = self.has_large_part_in_transit(now_ms);
            let earlier = self.large_part.filter(|_| in_transit);
            let from_ms = earlier.map_or(now_ms, |(_, until_ms)| until_ms);
            self.large_part = Some((number, from_ms + transfer_ms));
        }
    }

    /// Whether a follower whose log is stored up to `stored` no longer needs the snapshot.
    pub(super) fn is_obsolete(&self, stored: Index) -> bool {
        matches!(&self.head, Some(head) if head.at.index <= stored)
    }
}

impl Replica {
    pub(super) fn begin_snapshot(&mut self, node: NodeId) {
        let id = self.rng.next();
        let from = self.applied.index;
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        follower.inflight.clear();
        follower.mode = ReplicationMode::Snapshot(Box::new(OutgoingSnapshot {
            id,
            from,
            head: None,
            next_expected_part: 0,
            next: 0,
            last_known_part: 0,
            is_reading: false,
            idle_heartbeats: 0,
            large_part: None,
        }));
        self.out.push(Effect::SnapshotOpen { id });
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = &FollowerProgress> {
        let leadership = self.leadership().into_iter();
        leadership.flat_map(|leadership| leadership.followers.values())
    }

    fn outgoing(&mut self, id: u64) -> Option<(Member, &mut OutgoingSnapshot)> {
        let mut followers = self.leadership_mut()?.followers.values_mut();
        followers.find_map(|follower| match &mut follower.mode {
            ReplicationMode::Snapshot(outgoing) if outgoing.id == id => {
                Some((follower.member, &mut **outgoing))
            }
            _ => None,
        })
    }

    pub(super) fn on_snapshot_opened(&mut self, id: u64, at: LogId, time_ms: u64) {
        let (config_index, configuration) = self.log.configuration_at(at.index).clone();
        let Some((member, outgoing)) = self.outgoing(id) else {
            return self.out.push(Effect::SnapshotClose { id });
        };
        outgoing.from = at.index;
        outgoing.head = Some(SnapshotHeader {
            id,
            at,
            time_ms,
            configuration,
            config_index,
        });
        let to = member.node;
        self.read_next_part(id);
        self.trace(|| Event::SnapshotStarted { to, at });
    }

    /// Requests a read of the next part, if the window is not full. Releases before 0.2.0 drop parts that arrive out of
    /// order, so their window is one part.
    fn read_next_part(&mut self, id: u64) {
        let window = match self.supports_semantics_v4 {
            true => MAX_INFLIGHT_PARTS,
            false => 1,
        };
        let Some((_, outgoing)) = self.outgoing(id) else {
            return;
        };
        let number = outgoing.next;
        let is_due =
            number <= outgoing.last_known_part && number < outgoing.next_expected_part + window;
        if is_due && !outgoing.is_reading && outgoing.head.is_some() {
            outgoing.is_reading = true;
            self.out.push(Effect::SnapshotRead { id, number });
        }
    }

    pub(super) fn on_part_read(&mut self, id: u64, number: u64, bytes: Bytes, last: bool) {
        let (terms, now_ms) = (self.log.terms().to_vec(), self.now.monotonic_ms);
        let transfer_ms = self.options.transfer_ms(bytes.len() as u64);
        let Some((member, outgoing)) = self.outgoing(id) else {
            return;
        };
        outgoing.is_reading = false;
        outgoing.last_known_part = outgoing.last_known_part.max(number + u64::from(!last));
        if let Some(head) = outgoing.head.clone().filter(|_| number == outgoing.next) {
            outgoing.next += 1;
            outgoing.extend_timeout(number, now_ms, transfer_ms);
            let part = SnapshotPart {
                head,
                number,
                last,
                bytes,
                terms,
            };
            self.send(member, Body::SnapshotPart(Box::new(part)));
        }
        self.read_next_part(id);
    }

    pub(super) fn handle_snapshot_part_ack(&mut self, from: Member, id: u64, next: u64) {
        let now_ms = self.now.monotonic_ms;
        if let Some(follower) = self.follower_mut(from.node) {
            follower.last_seen_ms = Some(now_ms);
        }
        let Some((_, outgoing)) = self.outgoing(id).filter(|(member, _)| *member == from) else {
            return;
        };
        if next > outgoing.next_expected_part && next <= outgoing.last_known_part {
            outgoing.next = outgoing.next.max(next);
        } else if next < outgoing.next_expected_part && outgoing.idle_heartbeats > 1 {
            // The follower has lost snapshot parts. While the transfer makes progress, a lower number is only a delayed
            // acknowledgement.
            outgoing.next = next;
        } else {
            return;
        }
        (outgoing.next_expected_part, outgoing.idle_heartbeats) = (next, 0);
        self.read_next_part(id);
    }

    /// Resends snapshot parts that may have been lost, and abandons transfers to unresponsive followers.
    pub(super) fn drive_snapshots(&mut self) {
        if !HAS_PEERS {
            return;
        }
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let mut resend = Vec::new();
        for follower in leadership.followers.values_mut() {
            let ReplicationMode::Snapshot(outgoing) = &mut follower.mode else {
                continue;
            };
            if outgoing.is_reading
                || outgoing.head.is_none()
                || outgoing.has_large_part_in_transit(self.now.monotonic_ms)
            {
                continue;
            }
            outgoing.idle_heartbeats += 1;
            let idle = outgoing.idle_heartbeats;
            if idle >= SNAPSHOT_TIMEOUT_HEARTBEATS {
                self.out.push(Effect::SnapshotClose { id: outgoing.id });
                // The next attempt waits until the follower responds to a heartbeat.
                follower.mode = ReplicationMode::Probe { sent: true };
            } else if idle == FIRST_RESEND_HEARTBEATS
                || idle.is_multiple_of(RESEND_INTERVAL_HEARTBEATS)
            {
                outgoing.next = outgoing.next_expected_part;
                resend.push(outgoing.id);
            }
        }
        for id in resend {
            self.read_next_part(id);
        }
    }
}
