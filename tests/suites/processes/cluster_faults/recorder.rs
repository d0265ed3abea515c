//! Records the clients' requests and replies in order, and counts the acknowledged operations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use trilith_sim::checkers::{History, Op, OpId, Outcome, Reply as OpReply};
use trilith_tests::Reply;

use crate::cluster_faults::keys::{self, KEYS};

/// Error codes that guarantee that the operation had no effect, and never will.
const REJECTIONS: [&str; 5] = ["MOVED", "TRYAGAIN", "NOREPLICAS", "CLUSTERDOWN", "READONLY"];

/// Error codes after which the outcome is unknown.
const INDETERMINATE: [&str; 2] = ["UNKNOWN", "IOERR"];

/// The result of a request, as seen by its client.
#[derive(Debug)]
pub enum RequestResult {
    Replied(Reply),
    /// The connection failed or timed out after the request was sent.
    Lost,
    /// No node accepted the request.
    Unsent,
}

/// The history of a run, shared by all clients.
pub struct Recorder {
    start: Instant,
    history: Mutex<History>,
    reads: Vec<AtomicU64>,
    writes: Vec<AtomicU64>,
    next_unique: AtomicU64,
    errors: Mutex<BTreeMap<String, u64>>,
    unexpected_replies: Mutex<BTreeSet<String>>,
}

impl Recorder {
    pub fn new() -> Self {
        let zeros = || (0..KEYS).map(|_| AtomicU64::new(0)).collect();
        Self {
            start: Instant::now(),
            history: Mutex::new(History::new()),
            reads: zeros(),
            writes: zeros(),
            next_unique: AtomicU64::new(1),
            errors: Mutex::default(),
            unexpected_replies: Mutex::default(),
        }
    }

    /// Returns a number that has not been used before.
    pub fn next_unique(&self) -> u64 {
        self.next_unique.fetch_add(1, Relaxed)
    }

    /// Records the invocation of an operation. Call this before sending it.
    pub fn invoke(&self, client: u32, op: Op) -> OpId {
        // Keys are checked independently, so each can be treated as a separate slot.
        let slot = keys::key_of(&op) as u16;
        let mut history = self.history.lock().unwrap();
        history.invoke(client, slot, op, self.now_us())
    }

    pub fn finish(&self, id: OpId, op: &Op, result: &RequestResult) {
        let outcome = self.classify(op, result);
        if matches!(outcome, Outcome::Ok(_)) {
            let counts = match keys::is_write(op) {
                true => &self.writes,
                false => &self.reads,
            };
            counts[keys::key_of(op) as usize].fetch_add(1, Relaxed);
        }
        let mut history = self.history.lock().unwrap();
        history.finish(id, outcome, self.now_us());
    }

    fn classify(&self, op: &Op, result: &RequestResult) -> Outcome {
        let text = match result {
            RequestResult::Lost => "(no reply)",
            RequestResult::Unsent => "(no reachable node)",
            RequestResult::Replied(Reply::Error(text)) => text,
            RequestResult::Replied(reply) => {
                return match keys::parse_reply(op, reply) {
                    Some(parsed) => Outcome::Ok(parsed),
                    None => self.record_unexpected(format!("{op:?} got the reply {reply:?}")),
                };
            }
        };
        let code = text.split(' ').next().unwrap_or_default();
        let category = if text.starts_with('(') { text } else { code };
        let mut errors = self.errors.lock().unwrap();
        *errors.entry(category.to_owned()).or_default() += 1;
        match result {
            RequestResult::Unsent => Outcome::Failed,
            RequestResult::Lost => Outcome::Unknown,
            RequestResult::Replied(_) if REJECTIONS.contains(&code) => Outcome::Failed,
            RequestResult::Replied(_) if INDETERMINATE.contains(&code) => Outcome::Unknown,
            RequestResult::Replied(_) => {
                self.record_unexpected(format!("{op:?} was rejected with {text:?}"))
            }
        }
    }

    fn record_unexpected(&self, message: String) -> Outcome {
        self.unexpected_replies.lock().unwrap().insert(message);
        Outcome::Unknown
    }

    /// Returns the number of successful reads of each key.
    pub fn reads(&self) -> Vec<u64> {
        self.reads.iter().map(|count| count.load(Relaxed)).collect()
    }

    /// Returns the number of acknowledged writes of each key.
    pub fn writes(&self) -> Vec<u64> {
        let counts = self.writes.iter();
        counts.map(|count| count.load(Relaxed)).collect()
    }

    /// Returns the number of errors of each kind.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        self.errors.lock().unwrap().clone()
    }

    /// Returns the replies that a correct server would never send.
    pub fn unexpected_replies(&self) -> BTreeSet<String> {
        self.unexpected_replies.lock().unwrap().clone()
    }

    pub fn outcome(&self, id: OpId) -> Outcome {
        let history = self.history.lock().unwrap();
        history.operations()[id].outcome.clone()
    }

    pub fn history(&self) -> History {
        self.history.lock().unwrap().clone()
    }

    fn now_us(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }
}

#[test]
fn only_definite_rejections_are_classified_as_failed() {
    let recorder = Recorder::new();
    let classify = |result| recorder.classify(&Op::Incr(1), &result);
    let outcome = |text: &str| classify(RequestResult::Replied(Reply::Error(text.into())));
    let rejection = "TRYAGAIN nothing was written, try again";
    assert_eq!(outcome(rejection), Outcome::Failed);
    assert_eq!(outcome("UNKNOWN may or may not"), Outcome::Unknown);
    assert!(recorder.unexpected_replies().is_empty());
    assert_eq!(outcome("ERR what is this"), Outcome::Unknown);
    assert_eq!(recorder.unexpected_replies().len(), 1);
    assert_eq!(classify(RequestResult::Lost), Outcome::Unknown);
    assert_eq!(classify(RequestResult::Unsent), Outcome::Failed);
    let replied = RequestResult::Replied(Reply::Integer(3));
    assert_eq!(classify(replied), Outcome::Ok(OpReply::Count(3)));
}
