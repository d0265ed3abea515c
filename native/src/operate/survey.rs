//! Asking one node, and all of them.

use std::{io, thread};

use serde::de::DeserializeOwned;
use trilith::command::Reply;
use trilith::sorted::SortedMap;

use super::args::At;
use super::client::{Client, Patience, advice, in_words};
use super::clocks;
use super::id::Id;
use super::problem::Problem;
use super::status::{CopyStatus, Member, Progress, Status};

/// A cluster, by one of its nodes.
pub struct Cluster {
    /// The node's address.
    pub at: String,
    patience: Patience,
}

impl Cluster {
    /// The cluster of the node that the command line names.
    pub fn at(at: &At) -> Self {
        Self {
            at: at.at.clone(),
            patience: Patience::default(),
        }
    }

    /// What the node that was named says.
    pub fn status(&self) -> Result<Status, Problem> {
        let answer = self.answer(&self.at, &["RING", "STATUS"]);
        let text = answer.map_err(|why| self.unanswered(&self.at, &why))?;
        let status = read_status(&text).map_err(|why| self.unreadable(&why))?;
        status.ok_or_else(|| {
            Problem::failed(
                format!("the node at {} has not joined a cluster yet", self.at),
                "retry in a moment; if it was started with --join, its log shows which nodes it is trying to \
                 reach",
            )
        })
    }

    /// What every node says, as far as they answer.
    pub fn survey(&self) -> Result<Survey, Problem> {
        let status = self.status()?;
        let mut heard = self.ask_members(&status, &["RING", "STATUS"], |member, text| {
            let status = read_status(text)?.ok_or("it has not joined a cluster yet")?;
            if status.me == member.id {
                return Ok(status);
            }
            Err(format!(
                "a different node ({}) is listening at this address",
                status.me
            ))
        });
        heard.insert(status.me, Ok(status.clone()));
        Ok(Survey::new(status, heard))
    }

    /// The replicas that every node has, as far as they answer.
    pub fn copies(&self, status: &Status) -> SortedMap<Id, Result<Vec<CopyStatus>, String>> {
        self.ask_members(status, &["RING", "RANGES"], |member, text| {
            match (member.id != status.me).then(|| self.id_at(&member.address)) {
                // A dead member's address may have gone to a node of another cluster.
                Some(Some(other)) if other != member.id => Err(format!(
                    "a different node ({other}) is listening at this address"
                )),
                _ => read(text),
            }
        })
    }

    /// The node that answers at an address, if it says so.
    fn id_at(&self, address: &str) -> Option<Id> {
        let text = self.answer(address, &["RING", "STATUS"]).ok()?;
        Some(read_status(&text).ok()??.me)
    }

    /// Has the node at `address` do something.
    pub fn order(&self, address: &str, words: &[&str], doing: &str) -> Result<(), Problem> {
        let mut client = Client::connect(address, self.patience)
            .map_err(|error| self.unanswered(address, &Why::Silent(error)))?;
        let unknown = |why: &str| {
            Problem::failed(
                format!("the outcome of {doing} on {address} is unknown: {why}"),
                format!(
                    "check whether it took effect, and retry if not: trilith cluster status --at {address}"
                ),
            )
        };
        match client.ask(words) {
            Ok(Reply::Error(text)) if text.starts_with("UNKNOWN") => Err(unknown(&text)),
            Ok(Reply::Error(text)) if is_no_cluster(&text) => {
                Err(self.unanswered(address, &Why::Refused(text.to_string())))
            }
            Ok(Reply::Error(text)) => Err(Problem::failed(
                format!("{doing} failed: {address} replied: {text}"),
                match text.contains(NO_META) {
                    true => format!(
                        "the meta range, which stores the cluster map, has no leader; restart the nodes that are \
                         down or, if they are permanently lost, run: trilith cluster recover all --at {address}"
                    ),
                    false => {
                        format!("check the cluster: trilith cluster status --at {address}")
                    }
                },
            )),
            Ok(_) => Ok(()),
            Err(error) => Err(unknown(&in_words(&error))),
        }
    }

    /// Asks all members at once: one that is dead costs its time only once.
    fn ask_members<T: Send>(
        &self,
        status: &Status,
        words: &[&str],
        read: impl Fn(&Member, &str) -> Result<T, String> + Copy + Send + Sync,
    ) -> SortedMap<Id, Result<T, String>> {
        thread::scope(|scope| {
            let ask = |member: &'_ Member| {
                let is_named = member.id == status.me;
                // It may be announced under a name that is not known here.
                let address = if is_named { &self.at } else { &member.address };
                let text = self.answer(address, words).map_err(Why::into_text)?;
                read(member, &text)
            };
            let asked: Vec<_> = status
                .members
                .iter()
                .map(|member| (member.id, scope.spawn(move || ask(member))))
                .collect();
            let answered = asked.into_iter().map(|(id, asked)| {
                let lost = || Err("internal error while querying the node".to_owned());
                (id, asked.join().unwrap_or_else(|_| lost()))
            });
            answered.collect()
        })
    }

    fn answer(&self, address: &str, words: &[&str]) -> Result<String, Why> {
        let mut client = Client::connect(address, self.patience).map_err(Why::Silent)?;
        match client.ask(words).map_err(Why::Silent)? {
            Reply::Bulk(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
            Reply::Simple(text) => Ok(text.to_string()),
            Reply::Error(text) => Err(Why::Refused(text.to_string())),
            _ => Err(Why::Refused("unexpected reply type".to_owned())),
        }
    }

    fn unanswered(&self, address: &str, why: &Why) -> Problem {
        match why {
            Why::Silent(error) => Problem::failed(
                format!("cannot query the node at {address}: {}", in_words(error)),
                advice(error).unwrap_or(
                    "check that the node is running, or choose another with --at HOST:PORT",
                ),
            ),
            Why::Refused(text) if text.starts_with("NO") => Problem::failed(
                format!("the node at {address} denied access: {text}"),
                "set TRILITH_PASSWORD and, for a user other than default, TRILITH_USER; the user must be allowed \
                 to run RING",
            ),
            Why::Refused(text) if is_no_cluster(text) => Problem::failed(
                format!("the server at {address} is not a Trilith cluster node: {text}"),
                "check the address, or choose another node with --at HOST:PORT",
            ),
            Why::Refused(text) => Problem::failed(
                format!("cannot get the cluster status from {address}: {text}"),
                "choose another node with --at HOST:PORT",
            ),
        }
    }

    fn unreadable(&self, why: &str) -> Problem {
        Problem::failed(
            format!(
                "cannot parse the status from the node at {}: {why}",
                self.at
            ),
            "use the same version of trilith as the node",
        )
    }
}

/// How a node refuses a change that no leader of meta can make.
const NO_META: &str = "the meta range had no master";

/// Why a node has not answered what was asked.
enum Why {
    Silent(io::Error),
    Refused(String),
}

impl Why {
    fn into_text(self) -> String {
        match self {
            Self::Silent(error) => in_words(&error),
            Self::Refused(text) => text,
        }
    }
}

fn is_no_cluster(text: &str) -> bool {
    [
        "unknown command",
        "cluster support disabled",
        "in no cluster",
    ]
    .iter()
    .any(|words| text.contains(words))
}

fn read<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}

/// `None` from a node that has not heard of its cluster: it has nothing to say yet.
fn read_status(text: &str) -> Result<Option<Status>, String> {
    let value: serde_json::Value = read(text)?;
    if value["members"].as_array().is_some_and(Vec::is_empty) {
        return Ok(None);
    }
    let status = serde_json::from_value(value);
    let mut status: Status = status.map_err(|error| error.to_string())?;
    status.ahead_ms = status.clock_ms.map(clocks::ahead_ms);
    Ok(Some(status))
}

/// What every node says.
pub struct Survey {
    /// What the node that was asked first says.
    pub status: Status,
    /// What each member says, or why it says nothing.
    pub heard: SortedMap<Id, Result<Status, String>>,
}

impl Survey {
    /// A node that is not a member hears from no member regularly, and lists none as silent. A member's list is used then.
    fn new(mut status: Status, heard: SortedMap<Id, Result<Status, String>>) -> Self {
        let is_member = status.members.iter().any(|member| member.id == status.me);
        let witness = heard.values().flatten().find(|it| it.me != status.me);
        if let Some(witness) = witness.filter(|_| !is_member) {
            for member in &mut status.members {
                member.silent = (witness.members.iter()).any(|it| it.id == member.id && it.silent);
            }
        }
        Self { status, heard }
    }

    /// How many ranges there are: every one of the ring has a node that is asked for it, and meta comes on top.
    pub fn ranges(&self) -> u64 {
        let of_keys: u64 = self
            .status
            .members
            .iter()
            .map(|member| member.leaders)
            .sum();
        of_keys + 1
    }

    /// All nodes' progress. A range that is just passing from one leader to another, and is told of by both, counts
    /// once.
    pub fn progress(&self) -> Progress {
        let mut total = Progress::default();
        for status in self.heard.values().flatten() {
            total += status.progress;
        }
        let twice = total.led.saturating_sub(self.ranges());
        Progress {
            led: total.led - twice,
            in_place: total.in_place.saturating_sub(twice),
            ..total
        }
    }

    /// Ranges whose leader is not among the nodes that answer.
    pub fn without_leader(&self) -> u64 {
        self.ranges().saturating_sub(self.progress().led)
    }

    /// The newest map that any node knows.
    pub fn version(&self) -> u64 {
        let versions = self.heard.values().flatten().map(|status| status.version);
        versions.max().unwrap_or(self.status.version)
    }

    /// Whether every range is where the newest map wants it. A node that is silent does not keep it from that.
    pub fn is_settled(&self) -> bool {
        let version = self.version();
        let agreed = self
            .heard
            .values()
            .flatten()
            .all(|status| status.version == version);
        let progress = self.progress();
        agreed
            && self.without_leader() == 0
            && progress.moving == 0
            && progress.in_place >= progress.led
    }

    /// How many members are [dead](Self::is_dead).
    pub fn dead(&self) -> usize {
        let members = self.status.members.iter();
        members.filter(|member| self.is_dead(member)).count()
    }

    /// Whether a member neither answers nor is heard of.
    pub fn is_dead(&self, member: &Member) -> bool {
        member.silent && self.heard.get(&member.id).is_none_or(Result::is_err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::{self, NODES};

    #[test]
    fn a_node_that_is_not_a_member_is_not_asked_who_is_silent() {
        for (is_member, dead) in [(true, 0), (false, 1)] {
            let mut survey = testing::survey();
            testing::told(&mut survey, 1).members[2].silent = true;
            survey.heard.insert(NODES[2], Err("timed out".into()));
            (survey.status.members).retain(|it| is_member || it.id != NODES[0]);
            assert_eq!(Survey::new(survey.status, survey.heard).dead(), dead);
        }
    }

    #[test]
    fn a_node_without_a_map_has_no_status() {
        let text = r#"{"me":"4f2a9c01d3e58b76","version":0,"quorum":null,"moving":null,"members":[],
            "progress":{"mastered":0,"in_place":0,"moving":0,"sent_bytes":0}}"#;
        assert_eq!(read_status(text), Ok(None));
        assert!(read_status("{}").is_err());
        assert!(read_status("PONG").is_err());
    }

    #[test]
    fn a_range_that_two_claim_to_lead_counts_once() {
        let status = |me: &str, led: u64| {
            let json = format!(
                r#"{{"me":"{me}","version":7,"quorum":{{"n":3,"w":2,"r":2}},
                "moving":{{"paused":false,"bytes_per_second":1,"at_once":4}},
                "members":[{{"id":"{me}","address":"127.0.0.1:7001","masters":256}}],
                "progress":{{"mastered":{led},"in_place":{led},"moving":0,"sent_bytes":9}}}}"#
            );
            serde_json::from_str::<Status>(&json).unwrap()
        };
        let (one, other) = (
            status("0000000000000001", 130),
            status("0000000000000002", 128),
        );
        let survey = Survey {
            heard: [(one.me, Ok(one.clone())), (other.me, Ok(other))].into(),
            status: one,
        };
        let progress = survey.progress();
        assert_eq!((progress.led, progress.in_place), (257, 257));
        assert_eq!(progress.sent_bytes, 18);
    }

    #[test]
    fn where_nobody_listens_is_said_with_what_to_do() {
        let at = At {
            at: "127.0.0.1:1".into(),
            json: false,
        };
        let problem = Cluster::at(&at).status().unwrap_err();
        assert_eq!(problem.exit_code(), 1);
        assert_eq!(
            problem.failure.what,
            "cannot query the node at 127.0.0.1:1: connection refused"
        );
        assert!(
            problem.failure.remedy.contains("--at HOST:PORT"),
            "{problem}"
        );
    }
}
