//! What a node says of the cluster, as it comes in JSON.
//!
//! Fields that a node of another version leaves out are taken as empty, where nothing is decided by them.

use serde::{Deserialize, Serialize};
use trilith::ring::Mode;

use super::id::{Id, RangeName};

/// The answer to `RING STATUS`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The node that answers.
    pub me: Id,
    /// Of the map that it knows.
    pub version: u64,
    /// The mode of the cluster.
    #[serde(default)]
    pub mode: Mode,
    /// N, W and R.
    pub quorum: Triple,
    /// How replicas are moved.
    pub moving: Moving,
    /// The nodes of the map; empty as long as it knows none.
    pub members: Vec<Member>,
    /// How far the ranges are that it leads.
    pub progress: Progress,
    /// The delay after which a dead member is replaced; 0 if that is off. Older versions have no such setting.
    #[serde(default)]
    pub replace_after_s: Option<u64>,
    /// The name of its condition. Older versions report none, and later ones may have other names.
    #[serde(default)]
    pub condition: Option<String>,
    /// The body of its `/readyz`, if it is not ready.
    #[serde(default)]
    pub not_ready: Option<String>,
    /// What keeps it from taking writes.
    #[serde(default)]
    pub trouble: Option<Trouble>,
    /// What soon will, unless an operator acts.
    #[serde(default)]
    pub warning: Option<String>,
    /// The corruption that reads have found in its files.
    #[serde(default)]
    pub corruption: Option<String>,
    /// Its clock, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub clock_ms: Option<u64>,
    /// How far that was ahead of the clock here when the answer came.
    #[serde(skip)]
    pub ahead_ms: Option<i64>,
}

impl Status {
    /// Where clients reach the other nodes.
    pub fn others(&self) -> Vec<String> {
        let others = self.members.iter().filter(|member| member.id != self.me);
        others.map(|member| member.address.clone()).collect()
    }

    /// The same, but for those that nothing is heard of.
    pub fn heard(&self) -> Vec<String> {
        let others = self.members.iter();
        let heard = others.filter(|member| member.id != self.me && !member.silent);
        heard.map(|member| member.address.clone()).collect()
    }
}

/// What keeps a node from taking writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// It has to be started again; else it goes on by itself.
    pub stopped: bool,
    /// Its disk is full.
    pub full: bool,
    /// What has happened.
    pub what: String,
}

/// N, W and R.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Triple {
    /// Replicas of each range.
    pub n: u8,
    /// Replicas that store a write before it is acknowledged.
    pub w: u8,
    /// Replicas that a read hears.
    pub r: u8,
}

impl std::fmt::Display for Triple {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "N={}, W={}, R={}", self.n, self.w, self.r)
    }
}

/// How replicas are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    /// Nothing new is begun.
    pub paused: bool,
    /// What a node sends at most.
    pub bytes_per_second: u64,
    /// Ranges that a node moves at a time, at most.
    pub at_once: u16,
}

/// A node of the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub id: Id,
    /// Where clients reach it.
    pub address: String,
    /// What fails together with it.
    #[serde(default)]
    pub zone: String,
    /// Its share, relative to that of others.
    #[serde(default = "one")]
    pub weight: u32,
    /// `active` or `draining`.
    #[serde(default)]
    pub state: String,
    /// Whether the node that answers has heard nothing of it for longer than an election takes.
    #[serde(default)]
    pub silent: bool,
    /// The condition that it last reported to the node that answers.
    #[serde(default)]
    pub condition: Option<String>,
    /// Whether the node that answers has seen it fail repeatedly, and does not give it its ranges back yet.
    #[serde(default)]
    pub on_probation: bool,
    /// Ranges that it leads or should lead.
    #[serde(default)]
    #[serde(rename = "masters")]
    pub leaders: u64,
    /// Replicas that it should hold.
    #[serde(default)]
    pub copies: u64,
}

fn one() -> u32 {
    1
}

impl Member {
    /// Whether it is to give up all that it holds.
    pub fn is_draining(&self) -> bool {
        self.state == "draining"
    }

    /// Whether placement gives it replicas.
    pub fn takes_replicas(&self) -> bool {
        !self.is_draining() && self.weight > 0
    }
}

/// How far ranges are from where the map wants them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Ranges that have a leader, meta among them.
    #[serde(rename = "mastered")]
    pub led: u64,
    /// Those of them that are where the map wants them.
    pub in_place: u64,
    /// Those of them that have replicas which are catching up.
    pub moving: u64,
    /// Bytes that replicas elsewhere were made of.
    #[serde(default)]
    pub sent_bytes: u64,
}

impl std::ops::AddAssign for Progress {
    fn add_assign(&mut self, other: Self) {
        self.led += other.led;
        self.in_place += other.in_place;
        self.moving += other.moving;
        self.sent_bytes += other.sent_bytes;
    }
}

/// One of the answers to `RING RANGES`: a replica of a range, as the node that holds it sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyStatus {
    /// The range.
    pub range: RangeName,
    /// `master`, `voter`, `learner`, `candidate` or `void`.
    pub role: String,
    /// Its leader, as far as this replica knows.
    #[serde(rename = "master")]
    pub leader: Option<Id>,
    /// The term.
    pub term: u64,
    /// The index of the last entry.
    pub last: u64,
    /// What is known to be committed.
    pub commit: u64,
    /// What has been applied.
    pub applied: u64,
    /// The voters, the preferred leader first.
    pub voters: Vec<Id>,
    /// The learners.
    #[serde(default)]
    pub learners: Vec<Id>,
    /// N, W and R.
    #[serde(flatten)]
    pub quorum: Triple,
    /// Writes that came to this node for it.
    #[serde(default)]
    pub writes: u64,
    /// Reads likewise.
    #[serde(default)]
    pub reads: u64,
}

impl CopyStatus {
    /// Whether it answers for the range.
    pub fn is_leader(&self) -> bool {
        self.role == "master"
    }

    /// Whether nothing of the range has come to it yet: it does not even know which other nodes have a replica.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty() && self.learners.is_empty()
    }

    /// Whether it holds nothing that can be relied on.
    pub fn is_void(&self) -> bool {
        self.role == "void"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_read_as_nodes_write_it() {
        let json = r#"{"me":"4f2a9c01d3e58b76","version":7,"quorum":{"n":3,"w":2,"r":2},
            "moving":{"paused":false,"bytes_per_second":67108864,"at_once":4},
            "members":[{"id":"4f2a9c01d3e58b76","address":"127.0.0.1:7001","zone":"a","weight":1,
            "state":"draining","silent":false,"masters":86,"copies":256}],
            "progress":{"mastered":86,"in_place":85,"moving":1,"sent_bytes":1000}}"#;
        let status: Status = serde_json::from_str(json).unwrap();
        assert_eq!(status.me, status.members[0].id);
        assert!(status.members[0].is_draining());
        assert_eq!(status.progress.in_place, 85);
    }

    #[test]
    fn a_copy_is_read_with_ids_in_hex_and_in_decimal() {
        let copy = |id: &str| {
            let json = format!(
                r#"{{"range":17,"role":"master","master":{id},"term":3,"last":10,"commit":9,"applied":9,
                "voters":[{id}],"learners":[],"n":1,"w":1,"r":1,"writes":5,"reads":6}}"#
            );
            serde_json::from_str::<CopyStatus>(&json).unwrap()
        };
        assert_eq!(copy("255"), copy("\"00000000000000ff\""));
        assert_eq!(copy("255").quorum, Triple { n: 1, w: 1, r: 1 });
    }
}
