//! Administration of a node: status, proposals, handover and recovery; and the packets that it receives.

use std::sync::Arc;

use parking_lot::Mutex;

use super::clients::PATIENCE_MS;
use super::inner::Inner;
use super::shard::Shard;
use super::view::RangeStatus;
use crate::ring::effect::{Input, Outcome, Refusal};
use crate::ring::ids::{META, NodeId, RangeId};
use crate::ring::membership::Member;
use crate::ring::message::Body;
use crate::ring::meta::{OLDEST_SEMANTICS, Proposal, encode_proposal};
use crate::ring::node::{NodeInput, Packet, Said};
use crate::ring::replica::Replica;
use trilith_redis::command::{Paging, Reply};
use trilith_store::sorted::sort_cold_by_key;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// How often to check whether a node has applied its own log.
const CATCH_UP_MS: u64 = 1;

fn failed(kind: ErrorKind, detail: impl Into<String>) -> Error {
    Error::new(kind, "updating the cluster map", detail)
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Processes packets, then carries out the effects of all of them.
    pub(super) async fn receive(self: &Arc<Self>, packets: Vec<Packet>) {
        for packet in packets {
            self.hear(packet);
        }
        self.carry_out_gathered().await;
    }

    /// Passes messages about a range to that range's shard, and those about the node to the first one.
    fn hear(self: &Arc<Self>, packet: Packet) {
        if packet.to != self.id || self.is_closed() {
            return;
        }
        let from = packet.from;
        let now_ms = self.now_ms();
        self.heard.lock().note(from, now_ms, packet.map_version);
        if self.failure().is_some() {
            // A node that has failed only needs to know where to redirect clients.
            for said in packet.said {
                if let Said::Led(led) = said {
                    self.heard.lock().note_led(from, led);
                }
            }
            return;
        }
        let mut shares: Vec<Vec<Said>> = self.shards.iter().map(|_| Vec::new()).collect();
        let mut reads = Vec::new();
        for said in packet.said {
            let shard = match &said {
                Said::Replica(message) => {
                    if let (0, Body::Append(append)) = (message.range, &message.body) {
                        self.store.note_commit(append.commit);
                    }
                    self.shard_of(message.range)
                }
                Said::Asked(asked) | Said::AskedInTerm { asked, .. } => self.shard_of(asked.range),
                Said::Inquiry(inquiry) => self.shard_of(inquiry.range),
                Said::Probe(range, _) => self.shard_of(*range),
                // The request's number identifies the shard that has sent it.
                Said::Answered { request, .. } | Said::Status { request, .. } => {
                    (*request % self.shards.len() as u64) as usize
                }
                _ => 0,
            };
            match said {
                Said::Led(led) => {
                    if self.heard.lock().note_led(from, led) {
                        self.look_soon();
                    }
                }
                Said::Quota(bytes) => self.note_quota(from, bytes),
                Said::LargeTransfer(bytes) => self.grant_slack(bytes),
                Said::Watches { ended, renewed } => self.take_watches(from, &ended, &renewed),
                Said::AskedHost { request, payload } => self.serve_host(from, request, payload),
                Said::Waiting(waiters) => self.note_waiters(from, waiters),
                Said::Hold { owner, keys } => self.take_hold(owner, keys),
                Said::Pages(asked) => self.serve_pages(from, asked),
                Said::AskedToRead(asked) => reads.push((asked, Paging::Never)),
                Said::AskedToPage(asked) => reads.push((asked, Paging::IfLarge)),
                Said::AnsweredRead { request, outcome } => {
                    self.take_answered_read(from, request, outcome);
                }
                Said::Map(map) if self.is_foreign(&map) || self.must_keep(&map) => {}
                said => shares[shard].push(said),
            }
        }
        if !reads.is_empty() {
            self.serve(from, reads);
        }
        let is_news = self.differs(packet.map_version);
        for (shard, said) in shares.into_iter().enumerate() {
            if said.is_empty() && !(shard == 0 && is_news) {
                continue;
            }
            let share = Packet {
                from,
                to: self.id,
                // Only the first shard compares map versions.
                map_version: if shard == 0 {
                    packet.map_version
                } else {
                    u64::MAX
                },
                said,
            };
            self.gather(shard, |shard, now| {
                for said in &share.said {
                    if let Some(asked) = said.forwarded()
                        && let Some(lane) = shard.lanes.get_mut(&asked.range)
                    {
                        lane.writes += said.forwarded_count();
                    }
                }
                shard.step(now, NodeInput::Packet(share));
            });
        }
    }

    pub(super) async fn catch_up(self: &Arc<Self>) {
        let is_behind = |range: &Replica| {
            let can_lead = range.votes_alone() && !range.state().void && !range.has_ended();
            can_lead && !range.may_read_alone() && !range.is_stranded()
        };
        let are_behind = |shard: &Mutex<Shard<S, R>>| shard.lock().node.ranges().any(is_behind);
        // Elections and the first map would otherwise wait for ticks, which is most of the time that a start takes.
        self.look_at_store();
        self.tick_ranges();
        self.poll_while(|| self.shards.iter().any(are_behind)).await;
        let founds = || self.leads(META) && self.map().is_none();
        if founds() {
            self.step(self.shard_of(META), |shard, now| {
                shard.node.propose_founding(now, &mut shard.effects);
            });
            self.poll_while(founds).await;
        }
        // A node that is the whole cluster serves every command from its first request on.
        if let Some(upgrade) = self.upgrade()
            && let Err(error) = self.propose(&upgrade).await
        {
            tracing::warn!(%error, "cannot finalize the cluster upgrade yet");
        }
        for place in 0..self.shards.len() {
            self.step(place, |shard, now| shard.grant(now, &self.local));
        }
        self.look();
    }

    async fn poll_while(&self, is_pending: impl Fn() -> bool) {
        while self.stop_reason().is_none() && is_pending() {
            self.sleep_ms(CATCH_UP_MS).await;
        }
    }

    pub(super) fn range_statuses(&self) -> Vec<RangeStatus> {
        let mut statuses = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            for range in shard.node.ranges() {
                let lane = shard.lanes.get(&range.id());
                let (writes, reads) = lane.map_or((0, 0), |lane| (lane.writes, lane.reads));
                let local = self.local.heat(range.id());
                let mut status = status(range, (writes + local.0, reads + local.1));
                if let Some(last) = self.local.last(range.id()) {
                    (status.last, status.commit, status.applied) =
                        (last.index, last.index, last.index);
                }
                statuses.push(status);
            }
        }
        sort_cold_by_key(&mut statuses, |status| status.range);
        statuses
    }

    pub(super) async fn propose(self: &Arc<Self>, proposal: &Proposal) -> Result<()> {
        self.propose_and_hear(proposal).await.map(drop)
    }

    /// Has the meta range's leader change the map. Returns whether this node has heard of the new map in time.
    pub(super) async fn propose_and_hear(self: &Arc<Self>, proposal: &Proposal) -> Result<bool> {
        if matches!(proposal, Proposal::Libraries(_)) && self.semantics() == OLDEST_SEMANTICS {
            return Err(failed(
                ErrorKind::Failed,
                "functions are unavailable until every member is upgraded",
            ));
        }
        self.check_space_for(proposal)?;
        let began_ms = self.now_ms();
        loop {
            if let Some(error) = self.stop_reason() {
                return Err(error);
            }
            let payloads = vec![encode_proposal(proposal)];
            let write = |request| NodeInput::Write {
                request,
                range: META,
                payloads,
                at_least: 0,
                has_riders: false,
            };
            match self.ask_one(META, Outcome::Unknown, write).await {
                Outcome::Done {
                    reply: Reply::Error(refused),
                    ..
                } => {
                    let refused = refused.strip_prefix("ERR ").unwrap_or(&refused);
                    return Err(failed(ErrorKind::Invalid, refused));
                }
                Outcome::Done { reply, .. } => {
                    return Ok(match reply {
                        Reply::Int(version) => {
                            self.await_news(proposal, version.unsigned_abs()).await
                        }
                        _ => self.map().is_some(),
                    });
                }
                Outcome::Unknown => {
                    let detail = "the change may or may not have been committed";
                    return Err(failed(ErrorKind::Unknown, detail));
                }
                _ if self.due_ms() >= began_ms + PATIENCE_MS / 2 => {
                    // `trilith cluster` of every version matches "the meta range had no master".
                    let detail = "the meta range had no master to accept the change";
                    return Err(failed(ErrorKind::Failed, detail));
                }
                _ => self.sleep_ms(50).await,
            }
        }
    }

    pub(super) fn hand_over(self: &Arc<Self>, range: RangeId, to: Option<NodeId>) {
        self.step(self.shard_of(range), |shard, now| {
            shard.step(now, NodeInput::Range(range, Input::Handover { to }));
        });
    }

    pub(super) async fn recover(self: &Arc<Self>, range: RangeId) -> Result<()> {
        let failed = |kind, detail| Err(Error::new(kind, "recovering a range", detail));
        let shard = self.shard_of(range);
        if self.shards[shard].lock().node.range(range).is_none() {
            return failed(ErrorKind::Invalid, "this node has no replica of the range");
        }
        let recover = |request| NodeInput::Range(range, Input::Recover { request });
        match self.ask_one(range, Outcome::Unknown, recover).await {
            Outcome::Changed(_) if range == META => {
                self.pass_over_versions().await;
                Ok(())
            }
            Outcome::Changed(_) => Ok(()),
            Outcome::Refused(Refusal::Led) => failed(
                ErrorKind::Invalid,
                "the range has a leader and needs no recovery",
            ),
            Outcome::Refused(_) | Outcome::NotLeader(_) => failed(
                ErrorKind::Invalid,
                "the replica on this node has no usable data",
            ),
            _ => failed(
                ErrorKind::Unknown,
                "recovery was not confirmed; check the range and try again",
            ),
        }
    }
}

fn status(range: &Replica, (writes, reads): (u64, u64)) -> RangeStatus {
    let configuration = range.configuration();
    let nodes = |members: &[Member]| members.iter().map(|member| member.node).collect();
    let quorum = configuration.voters.quorum;
    RangeStatus {
        range: range.id(),
        role: role(range).to_owned(),
        leader: range.leader(),
        term: range.term(),
        last: range.last().index,
        commit: range.commit(),
        applied: range.applied().index,
        voters: nodes(&configuration.voters.members),
        learners: nodes(&configuration.learners),
        n: quorum.replicas(),
        w: quorum.acknowledge(),
        r: quorum.read(),
        writes,
        reads,
    }
}

fn role(range: &Replica) -> &'static str {
    if range.is_leader() {
        "master"
    } else if range.state().void {
        "void"
    } else if range.is_candidate() {
        "candidate"
    } else if range.configuration().is_voter(range.me().node) {
        "voter"
    } else {
        "learner"
    }
}
