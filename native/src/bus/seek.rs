//! Members that are not where they were: nodes whose addresses an operator has named are asked where they are now.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use trilith::ring::{Mode, NodeId};
use trilith::sorted::SortedMap;

use super::address::{bus_address, port_of};
use super::dial;
use super::frame::FrameReader;
use super::handshake::Wanted;
use super::peer::LinkState;
use super::refusal::{Broken, Refusal};
use super::shared::Shared;
use super::version::NEWS_SINCE;

/// How often is looked whether a member is missing.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The pause after the contacts have been asked, at first and after many times.
const ASK_LEAST: Duration = Duration::from_millis(250);
const ASK_MOST: Duration = Duration::from_secs(15);

/// A node that starts again has so long before it is mentioned.
const PATIENCE: Duration = Duration::from_secs(10);

/// From one mention of the same nodes to the next, at first and at most.
const MENTION_LEAST: Duration = Duration::from_secs(60);
const MENTION_MOST: Duration = Duration::from_secs(3600);

/// Which node is at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// This node itself.
    Itself,
    /// A node that belongs to no cluster yet.
    New(NodeId),
    /// A node of a cluster in this mode.
    Member(NodeId, Mode),
}

/// Learns which node is at an address, HOST:PORT, and where it knows members to be, and remembers all of it. A name may
/// stand for several nodes, this one among them: a member is looked for, and only if all answer there is none.
pub(super) async fn introduce(shared: &Shared, address: &str) -> Result<Found, Broken> {
    let (mut found, mut failure) = (Found::Itself, None);
    for address in resolve(shared, address).await? {
        match introduce_at(shared, &address).await {
            Ok(member @ Found::Member(..)) => return Ok(member),
            Ok(new) => found = new,
            Err(broken) if broken.is_itself() => {}
            Err(broken) => failure = Some(broken),
        }
    }
    failure.map_or(Ok(found), Err)
}

/// The addresses of a name that has several; any other is left as it is, to be looked up again each time.
async fn resolve(shared: &Shared, address: &str) -> Result<Vec<String>, Broken> {
    let bus = bus_address(address).map_err(std::io::Error::other)?;
    let looked_up = tokio::net::lookup_host(bus);
    let found = match tokio::time::timeout(shared.limits.handshake, looked_up).await {
        Ok(found) => found?,
        Err(_late) => return Err(Broken::Lost(std::io::ErrorKind::TimedOut.into())),
    };
    let port = port_of(address).unwrap_or_default();
    let found: Vec<String> = found
        .map(|found| SocketAddr::new(found.ip(), port).to_string())
        .collect();
    Ok(match found.len() {
        0 | 1 => vec![address.to_owned()],
        _ => found,
    })
}

async fn introduce_at(shared: &Shared, address: &str) -> Result<Found, Broken> {
    let wanted = Wanted {
        node: None,
        introduction: true,
    };
    let (stream, session) = dial::connect(shared, address, wanted).await?;
    let known = shared.acquaint(session.node, |peer| peer.set_met(address.to_owned()));
    if known.is_none() {
        return Err(Broken::refused(Refusal::Crowded));
    }
    let mut reader = FrameReader::new(stream, session.hears, shared.limits.handshake);
    let news = reader.next(|_bytes| ()).await.ok();
    let news = news.and_then(|frame| shared.hear_news(session.node, &frame.payload));
    Ok(match news.map(|news| news.member_of) {
        Some(Some(mode)) => Found::Member(session.node, mode),
        Some(None) => Found::New(session.node),
        // A node that has no news to tell is of a version that listens only once it is a member.
        None if session.protocol < NEWS_SINCE => Found::Member(session.node, Mode::Cluster),
        None => return Err(Broken::closed()),
    })
}

/// Asks `contacts` for as long as a member cannot be reached, and says so in the log.
pub(super) async fn keep(shared: Arc<Shared>, contacts: Vec<String>) {
    let mut missing: SortedMap<NodeId, Instant> = SortedMap::new();
    let mut mentioned = Mentioned::default();
    let mut pause = ASK_LEAST;
    let mut asked = Instant::now();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if shared.is_closed() {
            return;
        }
        let lost: Vec<NodeId> = shared
            .peers()
            .iter()
            .filter(|peer| peer.is_member() && peer.state() != LinkState::Connected)
            .map(|peer| peer.node)
            .collect();
        missing.retain(|node, _| lost.contains(node));
        let now = Instant::now();
        for node in lost {
            missing.entry(node).or_insert_with(|| {
                pause = ASK_LEAST;
                now
            });
        }
        if !missing.is_empty() && asked.elapsed() >= pause {
            for contact in &contacts {
                if let Err(broken) = introduce(&shared, contact).await {
                    shared.refusals.note(contact, &broken);
                    tracing::debug!(
                        contact,
                        "cannot get member addresses from --join node: {broken}"
                    );
                }
            }
            asked = Instant::now();
            pause = (pause * 2).min(ASK_MOST);
        }
        let late = missing
            .iter()
            .filter(|(_, since)| since.elapsed() > PATIENCE);
        let late: Vec<NodeId> = late.map(|(node, _)| *node).collect();
        if mentioned.is_due(&late, now) {
            mention(&shared, &late, &contacts);
        }
    }
}

/// What was said last, and when.
#[derive(Default)]
struct Mentioned {
    nodes: Vec<NodeId>,
    last: Option<Instant>,
    pause: Duration,
}

impl Mentioned {
    /// Whether these nodes are to be mentioned now.
    fn is_due(&mut self, nodes: &[NodeId], now: Instant) -> bool {
        let is_new = nodes.iter().any(|node| !self.nodes.contains(node));
        let is_old = self.last.is_none_or(|last| now - last >= self.pause);
        if nodes.is_empty() || !(is_new || is_old) {
            if nodes.is_empty() {
                *self = Self::default();
            }
            return false;
        }
        self.pause = match is_new {
            true => MENTION_LEAST,
            false => (self.pause * 2).min(MENTION_MOST),
        };
        self.nodes = nodes.to_vec();
        self.last = Some(now);
        true
    }
}

fn mention(shared: &Shared, late: &[NodeId], contacts: &[String]) {
    let peers = shared.peers();
    let members = peers.iter().filter(|peer| peer.is_member()).count() + 1;
    let late: Vec<String> = peers
        .iter()
        .filter(|peer| late.contains(&peer.node))
        .map(|peer| format!("{:016x} at {}", peer.node, peer.addresses().join(" or ")))
        .collect();
    let advice = match contacts {
        [] => "restart them or this node with --join HOST:PORT of a running member",
        _ => "add a member to --join that they can also reach",
    };
    tracing::warn!(
        nodes = late.join(", "),
        "{} of {members} members are unreachable at their last known addresses; they may be down or cut off; if they \
         are running at new addresses, {advice}",
        late.len(),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_are_missing_are_mentioned_ever_more_seldom_and_a_new_one_at_once() {
        let mut mentioned = Mentioned::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let [one, two] = [NodeId(1), NodeId(2)];
        assert!(!mentioned.is_due(&[], at(0)));
        assert!(mentioned.is_due(&[one], at(0)));
        assert!(!mentioned.is_due(&[one], at(59)));
        assert!(mentioned.is_due(&[one], at(60)));
        assert!(!mentioned.is_due(&[one], at(179)));
        assert!(mentioned.is_due(&[one, two], at(179)));
        let hours = (0..24 * 3600).filter(|second| mentioned.is_due(&[one], at(179 + second)));
        assert!((20..35).contains(&hours.count()));
    }
}
