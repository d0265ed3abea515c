//! Assertions for the command tests. A case is written as `command line => expected result`.

use super::{Store, format_reply};
use crate::collection::Limits;
use crate::command::Reply;

/// Limits under which no collection is packed.
pub(crate) const fn tiny_limits(chunk_bytes: usize) -> Limits {
    Limits {
        packed_bytes: 0,
        chunk_bytes,
    }
}

fn split_case(case: &str) -> (&str, &str) {
    let (line, expected) = case.split_once(" =>").unwrap();
    (line, expected.strip_prefix(' ').unwrap_or(expected))
}

impl Store {
    #[track_caller]
    pub(crate) fn assert_replies(&mut self, cases: &[&str]) {
        for (line, reply) in cases.iter().copied().map(split_case) {
            assert_eq!(self.run(line), reply, "{line}");
        }
    }

    #[track_caller]
    pub(crate) fn assert_events(&mut self, cases: &[&str]) {
        for (line, events) in cases.iter().copied().map(split_case) {
            self.run(line);
            assert_eq!(self.events(), events, "{line}");
        }
    }

    #[track_caller]
    pub(crate) fn assert_journals(&mut self, cases: &[&str]) {
        for (line, journal) in cases.iter().copied().map(split_case) {
            self.run(line);
            assert_eq!(self.journal(), journal, "{line}");
        }
    }

    #[track_caller]
    pub(crate) fn assert_reply_starts_with(&mut self, line: &str, prefix: &str) {
        let reply = self.run(line);
        assert!(reply.starts_with(prefix), "{line}: {reply}");
    }
}

/// Runs each case on packed and on large collections. Expects its reply, then ` | ` and its keyspace events, if any.
#[track_caller]
pub(crate) fn assert_replies_and_events(cases: &[&str]) {
    let wrong_type = format_reply(&Reply::WRONG_TYPE);
    for limits in [Limits::default(), tiny_limits(64)] {
        let mut store = Store::at(1_000_000).with_limits(limits);
        for (line, expected) in cases.iter().copied().map(split_case) {
            let reply = store.run(line).replace(&wrong_type, "-WRONGTYPE");
            let events = match reply.starts_with('-') {
                true => String::new(),
                false => store.events(),
            };
            let expected = expected.split_once(" | ").unwrap_or((expected, ""));
            assert_eq!((&*reply, &*events), expected, "{line}, {limits:?}");
        }
    }
}
