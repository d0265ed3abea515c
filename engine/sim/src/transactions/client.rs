//! The client's side of a connection: sends requests, and counts their outcomes. It never retries.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::request::{Method, Outcome, Request};
use super::session::Connection;
use crate::TestRuntime;
use crate::report::TransactionCounts;
use crate::scripts::Behaviour;
use trilith_store::Runtime;
use trilith_store::random::Random;

/// The longest pause between two round trips, in which other clients can write.
const MAX_PAUSE_US: u64 = 3_000;

/// The request counts and unexpected replies of all transaction clients.
#[derive(Default)]
pub(super) struct ClientStats {
    pub(super) counts: TransactionCounts,
    /// Requests that got an error reply.
    pub(super) failed: u64,
    /// Replies that are invalid for their requests.
    pub(super) violations: Vec<String>,
}

/// A transaction client. It runs in its node's process, so it is dropped when that process ends.
pub(super) struct Client {
    pub(super) connection: Connection,
    pub(super) process: TestRuntime,
    pub(super) random: Random,
    pub(super) stats: Arc<Mutex<ClientStats>>,
    pub(super) machine: u32,
    pub(super) sends_scripts: bool,
    /// Whether the keys read since WATCH are guaranteed to be unchanged when EXEC commits. Reads that may be stale give no
    /// such guarantee.
    pub(super) has_strong_reads: bool,
    pub(super) is_watching: bool,
}

impl Client {
    pub(super) fn now_us(&self) -> u64 {
        self.process.now().as_micros() as u64
    }

    /// Chooses how to send the next transaction.
    pub(super) fn random_method(&mut self) -> Method {
        let behaviour = match self.random.below(10) {
            0 | 1 => Behaviour::Slow,
            2 => Behaviour::Killed,
            _ => Behaviour::Quick,
        };
        match self.random.below(6) {
            0 if self.sends_scripts => Method::ScriptInMulti(behaviour),
            1 | 2 if self.sends_scripts && !self.is_watching => Method::Script(behaviour),
            _ => Method::Multi,
        }
    }

    /// Describes a request for counterexamples.
    pub(super) fn origin(&self, method: Method) -> String {
        let watch = if self.is_watching { " after WATCH" } else { "" };
        format!("{method}{watch} on machine {}", self.machine)
    }

    /// Watches keys. Returns whether that succeeded.
    pub(super) async fn watch(&mut self, keys: &[String]) -> bool {
        let request = Request::plain(format!("WATCH {}", keys.join(" ")));
        let outcome = self.send_one(request).await;
        self.is_watching = matches!(outcome, Outcome::Committed(_));
        self.is_watching
    }

    /// Waits for a moment, as between two round trips.
    pub(super) async fn pause(&mut self) {
        let pause = Duration::from_micros(1 + self.random.below(MAX_PAUSE_US));
        self.process.sleep(pause).await;
    }

    pub(super) async fn send_one(&mut self, request: Request) -> Outcome {
        let outcome = self.send(&[request]).await.pop();
        outcome.unwrap_or(Outcome::Unknown)
    }

    /// Sends requests as one pipeline.
    pub(super) async fn send(&mut self, requests: &[Request]) -> Vec<Outcome> {
        let (mut pipeline, mut last_indexes) = (Vec::new(), Vec::new());
        for request in requests {
            pipeline.extend(request.encode());
            last_indexes.push(pipeline.len() - 1);
        }
        // The requests remain counted as unknown if the process ends before it replies.
        self.stats.lock().counts.unknown += requests.len() as u64;
        let replies = self.connection.serve(pipeline).await;
        let mut tally = self.stats.lock();
        tally.counts.unknown -= requests.len() as u64;
        let mut outcomes = Vec::new();
        for (request, index) in requests.iter().zip(last_indexes) {
            let (reply, commands) = (&replies[index], &request.commands);
            let outcome = request.decode(reply).unwrap_or_else(|| {
                let origin = self.origin(request.method);
                let text = format!("unexpected reply to {commands:?} ({origin}): {reply:?}");
                tally.violations.push(text);
                Outcome::Unknown
            });
            tally.failed += u64::from(matches!(outcome, Outcome::Rejected(_) | Outcome::Unknown));
            self.count(request.method, &outcome, &mut tally.counts);
            outcomes.push(outcome);
        }
        outcomes
    }

    fn count(&self, method: Method, outcome: &Outcome, counts: &mut TransactionCounts) {
        let count = match (outcome, method) {
            (Outcome::Aborted, _) => &mut counts.aborted,
            (Outcome::Rejected(_), _) => &mut counts.rejected,
            (Outcome::Unknown, _) => &mut counts.unknown,
            (_, Method::Plain) => &mut counts.plain,
            _ if self.is_watching => &mut counts.watched,
            (_, Method::Multi) => &mut counts.multi,
            (_, Method::Script(_) | Method::ScriptInMulti(_)) => &mut counts.scripts,
        };
        *count += 1;
    }
}
