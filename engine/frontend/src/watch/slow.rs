//! SLOWLOG: the commands that took longest.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Reply, parse_integer, subcommand};
use trilith_session::monitor::without_secrets;

const BAD_COUNT: Reply = Reply::error("ERR count should be greater than or equal to -1");

/// See the module.
#[derive(Debug, Default)]
pub struct SlowLog(Mutex<Entries>);

/// What the log keeps.
#[derive(Clone, Copy, Debug)]
pub struct SlowLogLimits {
    /// `slowlog-max-len`.
    pub entries: usize,
    /// `slowlog-entry-max-argc`.
    pub arguments: usize,
    /// `slowlog-entry-max-string-len`.
    pub argument_bytes: usize,
}

/// All slow commands since CONFIG RESETSTAT, including those that have left the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct SlowTotals {
    pub count: u64,
    pub longest: Duration,
    pub sum: Duration,
}

#[derive(Debug, Default)]
struct Entries {
    next: i64,
    totals: SlowTotals,
    /// The newest first.
    all: VecDeque<Slow>,
}

#[derive(Debug)]
struct Slow {
    number: i64,
    at_s: i64,
    took_us: i64,
    words: Vec<Bytes>,
    address: String,
    name: Bytes,
}

impl SlowLog {
    /// Records a command, and that `more` others of the same pipeline ran with it.
    pub fn note(
        &self,
        words: &[Bytes],
        more: usize,
        took: Duration,
        who: (String, Bytes),
        limits: SlowLogLimits,
        unix_time: Duration,
    ) {
        let mut shown: Vec<Bytes> = without_secrets(words)
            .iter()
            .map(|word| cut(word, limits.argument_bytes))
            .collect();
        if shown.len() > limits.arguments {
            let left = shown.len() - limits.arguments + 1;
            shown.truncate(limits.arguments - 1);
            shown.push(format!("... ({left} more arguments)").into());
        }
        if more > 0 {
            shown.push(format!("... ({more} more commands of the same pipeline)").into());
        }
        let mut entries = self.0.lock();
        let slow = Slow {
            number: entries.next,
            at_s: i64::try_from(unix_time.as_secs()).unwrap_or(i64::MAX),
            took_us: i64::try_from(took.as_micros()).unwrap_or(i64::MAX),
            words: shown,
            address: who.0,
            name: who.1,
        };
        entries.next += 1;
        entries.all.push_front(slow);
        entries.all.truncate(limits.entries);
        let totals = &mut entries.totals;
        totals.count += 1;
        totals.longest = totals.longest.max(took);
        totals.sum += took;
    }

    /// The statistics for INFO.
    pub fn totals(&self) -> SlowTotals {
        self.0.lock().totals
    }

    /// CONFIG RESETSTAT.
    pub fn reset_totals(&self) {
        self.0.lock().totals = SlowTotals::default();
    }

    /// Answers SLOWLOG; `words` are all of it.
    pub fn answer(&self, words: &[Bytes]) -> Reply {
        let row = match subcommand(words) {
            Ok(row) => row,
            Err(reply) => return reply,
        };
        let mut entries = self.0.lock();
        let len = entries.all.len();
        match (row.name, &words[2..]) {
            ("get", []) => entries.newest(10),
            ("get", [count]) => match parse_integer(count) {
                Some(-1) => entries.newest(len),
                Some(count) => match usize::try_from(count) {
                    Ok(count) => entries.newest(count),
                    Err(_) => BAD_COUNT,
                },
                None => BAD_COUNT,
            },
            ("len", _) => Reply::Int(i64::try_from(len).unwrap_or(i64::MAX)),
            ("reset", _) => {
                entries.all.clear();
                Reply::OK
            }
            ("help", _) => row.help(),
            _ => Reply::SYNTAX,
        }
    }
}

impl Entries {
    fn newest(&self, most: usize) -> Reply {
        let entry = |slow: &Slow| {
            let words = slow.words.iter().cloned().map(Reply::Bulk);
            Reply::Array(vec![
                Reply::Int(slow.number),
                Reply::Int(slow.at_s),
                Reply::Int(slow.took_us),
                Reply::Array(words.collect()),
                Reply::text(slow.address.as_str()),
                Reply::Bulk(slow.name.clone()),
            ])
        };
        Reply::Array(self.all.iter().take(most).map(entry).collect())
    }
}

/// A copy, so that what the client has sent is not held.
fn cut(word: &[u8], max_bytes: usize) -> Bytes {
    if word.len() <= max_bytes {
        return Bytes::copy_from_slice(word);
    }
    let more = format!("... ({} more bytes)", word.len() - max_bytes);
    [&word[..max_bytes], more.as_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(log: &SlowLog, line: &str) -> Reply {
        let words: Vec<Bytes> = line
            .split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect();
        log.answer(&words)
    }

    #[test]
    fn the_newest_are_kept_and_long_ones_cut() {
        let log = SlowLog::default();
        for number in 0..5 {
            let mut words = vec![Bytes::from("DEL"), Bytes::from(vec![b'k'; 200])];
            words.resize(40, Bytes::from(number.to_string()));
            log.note(
                &words,
                0,
                Duration::from_millis(number),
                (String::new(), Bytes::new()),
                SlowLogLimits {
                    entries: 3,
                    arguments: 32,
                    argument_bytes: 128,
                },
                Duration::ZERO,
            );
        }
        assert_eq!(ask(&log, "SLOWLOG LEN"), Reply::Int(3));
        let Reply::Array(entries) = ask(&log, "SLOWLOG GET 1") else {
            panic!("not a list");
        };
        let Reply::Array(entry) = &entries[0] else {
            panic!("not an entry");
        };
        assert_eq!((&entry[0], &entry[2]), (&Reply::Int(4), &Reply::Int(4000)));
        let Reply::Array(words) = &entry[3] else {
            panic!("no words");
        };
        assert_eq!(words.len(), 32);
        assert_eq!(words[31], Reply::fixed("... (9 more arguments)"));
        assert!(format!("{:?}", words[1]).contains("... (72 more bytes)"));
        assert_eq!(ask(&log, "SLOWLOG GET -2"), BAD_COUNT);
        assert_eq!(ask(&log, "SLOWLOG RESET"), Reply::OK);
        assert_eq!(ask(&log, "SLOWLOG GET -1"), Reply::Array(Vec::new()));
    }
}
