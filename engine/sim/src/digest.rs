//! A running hash of a run's events, for checking that the simulation is deterministic.

use trilith_cluster::ring::LogId;
use trilith_cluster::ring::entry::EntryExt as _;
use trilith_cluster::ring::message::{Body, Message};
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_redis::command::Reply;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of bytes that are buffered before they are hashed.
const BLOCK_BYTES: usize = 4096;

/// An incremental XXH3 hash of 64-bit words.
#[derive(Clone, Debug, Default)]
pub(super) struct Digest {
    state: u64,
    block: Vec<u8>,
}

impl Digest {
    pub(super) fn add(&mut self, word: u64) {
        self.block.extend_from_slice(&word.to_le_bytes());
        if self.block.len() >= BLOCK_BYTES {
            self.flush();
        }
    }

    pub(super) fn add_all<const N: usize>(&mut self, words: [u64; N]) {
        for word in words {
            self.add(word);
        }
    }

    fn flush(&mut self) {
        self.state = xxh3_64_with_seed(&self.block, self.state);
        self.block.clear();
    }

    /// Returns the hash of everything added so far, in hexadecimal.
    pub(super) fn to_hex(&self) -> String {
        format!("{:016x}", xxh3_64_with_seed(&self.block, self.state))
    }

    pub(super) fn add_packet(&mut self, now_us: u64, packet: &Packet) {
        let count = packet.messages.len() as u64;
        self.add_all([now_us, packet.from.0, packet.to.0, count]);
        for message in &packet.messages {
            match message {
                PeerMessage::Replica(message) => self.add_message(message),
                PeerMessage::Request(forwarded)
                | PeerMessage::RequestInTerm { forwarded, .. }
                | PeerMessage::RequestWithDeadline { forwarded, .. } => {
                    self.add_all([1, forwarded.request, u64::from(forwarded.range)])
                }
                PeerMessage::Response { request, .. } => self.add_all([2, *request]),
                PeerMessage::Map(_) | PeerMessage::MapGossip => self.add(3),
                // These are left out of the digest.
                PeerMessage::LedRanges(_)
                | PeerMessage::Health(_)
                | PeerMessage::ExtendDeadline { .. }
                | PeerMessage::ConfirmLeader { .. }
                | PeerMessage::LeaderConfirmed { .. }
                | PeerMessage::Quota(_)
                | PeerMessage::LargeTransfer(_)
                | PeerMessage::KeyLock { .. }
                | PeerMessage::Pages(_)
                | PeerMessage::StatusQuery(_)
                | PeerMessage::Status { .. }
                | PeerMessage::Watches { .. }
                | PeerMessage::HostRequest { .. }
                | PeerMessage::Waiters(_)
                | PeerMessage::ReadRequest(_)
                | PeerMessage::PagedReadRequest(_)
                | PeerMessage::ReadResponse { .. } => {}
                PeerMessage::Probe(range, member) => {
                    let LogId { term, index } = member.incarnation;
                    self.add_all([4, u64::from(*range), term, index])
                }
            }
        }
    }

    fn add_message(&mut self, message: &Message) {
        let name_len = message.body.name().len() as u64;
        self.add_all([u64::from(message.range), message.term, name_len]);
        match &message.body {
            Body::Append(append) => {
                let last = append.entries.last();
                let last = last.map_or(append.prev, |entry| entry.id());
                self.add_all([append.prev.index, last.index, last.term]);
                self.add_all([append.commit, append.round]);
            }
            Body::Report(report) => {
                let missing = report.mismatch.map_or(0, |missing| missing.match_hint + 1);
                self.add_all([report.stored, report.applied, report.round]);
                self.add_all([missing, report.wall_ms]);
            }
            Body::VoteResponse {
                request_term,
                granted,
                ..
            } => self.add_all([*request_term, u64::from(*granted)]),
            Body::SnapshotPart(part) => {
                self.add_all([part.head.at.index, part.number, part.bytes.len() as u64])
            }
            _ => {}
        }
    }
}

/// Hashes the RESP encoding of a reply.
pub(super) fn hash_reply(reply: &Reply) -> u64 {
    let mut bytes = Vec::new();
    reply.encode(&mut bytes);
    xxh3_64_with_seed(&bytes, 0)
}
