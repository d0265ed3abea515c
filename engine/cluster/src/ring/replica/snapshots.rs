//! The leader's side of a snapshot, sent part by part to a follower whose next entries are no longer held (rule 8).

use bytes::Bytes;

use super::leadership::{Follower, Pace};
use super::{Replica, Role};
use crate::ring::effect::Effect;
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Chunk, SnapshotHead};
use crate::ring::trace::Event;

/// The most parts that are sent and not yet stored.
pub(super) const WINDOW: u64 = 8;

/// Heartbeats without progress after which the window is sent again, the first time and later. Sending it more often
/// does not help a follower that is slow to store it.
const REPEAT_AFTER: u32 = 5;
const REPEAT_EVERY: u32 = 20;

/// Heartbeats without progress after which the leader gives up. A follower that is back earlier continues.
pub(super) const TIMEOUT_HEARTBEATS: u32 = 600;

/// A snapshot that is being sent to a follower.
pub(super) struct Outgoing {
    pub id: u64,
    /// The follower needs the entries after this one.
    pub from: Index,
    head: Option<SnapshotHead>,
    /// The part that the follower wants.
    wanted: u64,
    /// The part to send next.
    next: u64,
    /// The last part that is known to exist.
    known: u64,
    is_reading: bool,
    /// Heartbeats since something moved.
    idle: u32,
    /// The last part with a large value, and the time by which it should have arrived.
    large_part: Option<(u64, u64)>,
}

impl Outgoing {
    /// Whether a large part may still be on its way. Sending it again would only delay it.
    fn blocks_link(&self, now_ms: u64) -> bool {
        self.large_part
            .is_some_and(|(number, until_ms)| self.wanted <= number && now_ms < until_ms)
    }

    /// Gives a large part time in proportion to its size. Repeats get none, so a dead follower is given up in time.
    fn allow_transfer(&mut self, number: u64, now_ms: u64, transfer_ms: u64) {
        if transfer_ms > 0 && self.idle < REPEAT_AFTER {
            let earlier = self.large_part.filter(|_| self.blocks_link(now_ms));
            let from_ms = earlier.map_or(now_ms, |(_, until_ms)| until_ms);
            self.large_part = Some((number, from_ms + transfer_ms));
        }
    }

    /// Whether a follower that has stored this much no longer needs it.
    pub(super) fn is_behind(&self, stored: Index) -> bool {
        self.head
            .as_ref()
            .is_some_and(|head| head.at.index <= stored)
    }
}

impl Replica {
    pub(super) fn begin_snapshot(&mut self, node: NodeId) {
        let id = self.random.next();
        let from = self.applied.index;
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        follower.inflight.clear();
        follower.pace = Pace::Snapshot(Box::new(Outgoing {
            id,
            from,
            head: None,
            wanted: 0,
            next: 0,
            known: 0,
            is_reading: false,
            idle: 0,
            large_part: None,
        }));
        self.out.push(Effect::SnapshotOpen { id });
    }

    pub(super) fn followed(&self) -> impl Iterator<Item = &Follower> {
        let leadership = match &self.role {
            Role::Leader(leadership) => Some(leadership),
            _ => None,
        };
        leadership
            .into_iter()
            .flat_map(|leadership| leadership.followers.values())
    }

    fn outgoing(&mut self, id: u64) -> Option<(Member, &mut Outgoing)> {
        let Role::Leader(leadership) = &mut self.role else {
            return None;
        };
        leadership
            .followers
            .values_mut()
            .find_map(|follower| match &mut follower.pace {
                Pace::Snapshot(outgoing) if outgoing.id == id => {
                    Some((follower.member, &mut **outgoing))
                }
                _ => None,
            })
    }

    pub(super) fn snapshot_opened(&mut self, id: u64, at: LogId, time_ms: u64) {
        let (configured_at, configuration) = self.log.configuration_at(at.index).clone();
        let Some((member, outgoing)) = self.outgoing(id) else {
            return self.out.push(Effect::SnapshotClose { id });
        };
        outgoing.from = at.index;
        outgoing.head = Some(SnapshotHead {
            id,
            at,
            time_ms,
            configuration,
            configured_at,
        });
        let to = member.node;
        self.read_part(id);
        self.trace(|| Event::SnapshotStarted { to, at });
    }

    /// Asks for the next part, if the window has room. Earlier versions drop parts that arrive early.
    fn read_part(&mut self, id: u64) {
        let window = if self.is_upgraded { WINDOW } else { 1 };
        let Some((_, outgoing)) = self.outgoing(id) else {
            return;
        };
        let number = outgoing.next;
        let is_due = number <= outgoing.known && number < outgoing.wanted + window;
        if is_due && !outgoing.is_reading && outgoing.head.is_some() {
            outgoing.is_reading = true;
            self.out.push(Effect::SnapshotRead { id, number });
        }
    }

    pub(super) fn snapshot_read(&mut self, id: u64, number: u64, bytes: Bytes, last: bool) {
        let (terms, now_ms) = (self.log.terms().to_vec(), self.now.monotonic_ms);
        let transfer_ms = self.options.transfer_ms(bytes.len() as u64);
        let Some((member, outgoing)) = self.outgoing(id) else {
            return;
        };
        outgoing.is_reading = false;
        outgoing.known = outgoing.known.max(number + u64::from(!last));
        if let Some(head) = outgoing.head.clone().filter(|_| number == outgoing.next) {
            outgoing.next += 1;
            outgoing.allow_transfer(number, now_ms, transfer_ms);
            let chunk = Chunk {
                head,
                number,
                last,
                bytes,
                terms,
            };
            self.send(member, Body::Chunk(Box::new(chunk)));
        }
        self.read_part(id);
    }

    pub(super) fn take_chunk_stored(&mut self, from: Member, id: u64, next: u64) {
        let now_ms = self.now.monotonic_ms;
        if let Some(follower) = self.follower_mut(from.node) {
            follower.heard_ms = Some(now_ms);
        }
        let Some((_, outgoing)) = self.outgoing(id).filter(|(member, _)| *member == from) else {
            return;
        };
        if next > outgoing.wanted && next <= outgoing.known {
            outgoing.next = outgoing.next.max(next);
        } else if next < outgoing.wanted && outgoing.idle > 1 {
            // The follower has lost parts. While others arrive, this would only be a late answer.
            outgoing.next = next;
        } else {
            return;
        }
        (outgoing.wanted, outgoing.idle) = (next, 0);
        self.read_part(id);
    }

    /// Sends parts again that may have been lost; gives up on followers that are gone.
    pub(super) fn drive_snapshots(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let mut repeat = Vec::new();
        for follower in leadership.followers.values_mut() {
            let Pace::Snapshot(outgoing) = &mut follower.pace else {
                continue;
            };
            if outgoing.is_reading
                || outgoing.head.is_none()
                || outgoing.blocks_link(self.now.monotonic_ms)
            {
                continue;
            }
            outgoing.idle += 1;
            if outgoing.idle >= TIMEOUT_HEARTBEATS {
                self.out.push(Effect::SnapshotClose { id: outgoing.id });
                // The next attempt waits until the follower answers a heartbeat.
                follower.pace = Pace::Probe { sent: true };
            } else if outgoing.idle == REPEAT_AFTER || outgoing.idle.is_multiple_of(REPEAT_EVERY) {
                outgoing.next = outgoing.wanted;
                repeat.push(outgoing.id);
            }
        }
        for id in repeat {
            self.read_part(id);
        }
    }
}
