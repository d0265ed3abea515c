//! SLOWLOG: the most recent commands that exceeded `slowlog-log-slower-than`.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Reply, parse_integer, subcommand};
use trilith_session::monitor::without_secrets;

const BAD_COUNT: Reply = Reply::error("ERR count should be greater than or equal to -1");

/// A bounded log of slow commands, with totals for INFO.
#[derive(Debug, Default)]
pub struct SlowLog(Mutex<Entries>);

/// The size limits of the slow log.
#[derive(Clone, Copy, Debug)]
pub struct SlowLogLimits {
    /// `slowlog-max-len`.
    pub entries: usize,
    /// `slowlog-entry-max-argc`.
    pub arguments: usize,
    /// `slowlog-entry-max-string-len`.
    pub argument_bytes: usize,
}

/// Totals of all slow commands since CONFIG RESETSTAT, including those that were dropped from the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct SlowTotals {
    pub count: u64,
    pub longest: Duration,
    pub sum: Duration,
}

#[derive(Debug, Default)]
struct Entries {
    next_id: i64,
    totals: SlowTotals,
    /// The newest first.
    log: VecDeque<SlowLogEntry>,
}

#[derive(Debug)]
struct SlowLogEntry {
    id: i64,
    at_s: i64,
    duration_us: i64,
    args: Vec<Bytes>,
    address: String,
    client_name: Bytes,
}

impl SlowLog {
    /// Records a command that ran in one batch with `others` commands of its pipeline. `client` is an address and a name.
    pub fn record(
        &self,
        args: &[Bytes],
        others: usize,
        elapsed: Duration,
        client: (String, Bytes),
        limits: SlowLogLimits,
        unix_time: Duration,
    ) {
        let mut logged: Vec<Bytes> = without_secrets(args)
            .iter()
            .map(|arg| truncate(arg, limits.argument_bytes))
            .collect();
        if logged.len() > limits.arguments {
            let omitted = logged.len() - limits.arguments + 1;
            logged.truncate(limits.arguments - 1);
            logged.push(format!("... ({omitted} more arguments)").into());
        }
        if others > 0 {
            logged.push(format!("... ({others} more commands of the same pipeline)").into());
        }
        let mut entries = self.0.lock();
        let entry = SlowLogEntry {
            id: entries.next_id,
            at_s: i64::try_from(unix_time.as_secs()).unwrap_or(i64::MAX),
            duration_us: i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX),
            args: logged,
            address: client.0,
            client_name: client.1,
        };
        entries.next_id += 1;
        entries.log.push_front(entry);
        entries.log.truncate(limits.entries);
        let totals = &mut entries.totals;
        totals.count += 1;
        totals.longest = totals.longest.max(elapsed);
        totals.sum += elapsed;
    }

    /// The statistics for INFO.
    pub fn totals(&self) -> SlowTotals {
        self.0.lock().totals
    }

    /// Resets the totals, for CONFIG RESETSTAT.
    pub fn reset_totals(&self) {
        self.0.lock().totals = SlowTotals::default();
    }

    /// Executes SLOWLOG. `args` includes the command name.
    pub fn execute(&self, args: &[Bytes]) -> Reply {
        let spec = match subcommand(args) {
            Ok(spec) => spec,
            Err(reply) => return reply,
        };
        let mut entries = self.0.lock();
        let len = entries.log.len();
        match (spec.name, &args[2..]) {
            ("get", []) => entries.newest(10),
            ("get", [count]) => match parse_integer(count) {
                Some(-1) => entries.newest(len),
                Some(count) => {
                    usize::try_from(count).map_or(BAD_COUNT, |count| entries.newest(count))
                }
                None => BAD_COUNT,
            },
            ("len", _) => Reply::Int(i64::try_from(len).unwrap_or(i64::MAX)),
            ("reset", _) => {
                entries.log.clear();
                Reply::OK
            }
            ("help", _) => spec.help(),
            _ => Reply::SYNTAX,
        }
    }
}

impl Entries {
    fn newest(&self, count: usize) -> Reply {
        let entry = |slow: &SlowLogEntry| {
            let args = slow.args.iter().cloned().map(Reply::Bulk);
            Reply::Array(vec![
                Reply::Int(slow.id),
                Reply::Int(slow.at_s),
                Reply::Int(slow.duration_us),
                Reply::Array(args.collect()),
                Reply::text(slow.address.as_str()),
                Reply::Bulk(slow.client_name.clone()),
            ])
        };
        Reply::Array(self.log.iter().take(count).map(entry).collect())
    }
}

/// Truncates an argument to `max_bytes`. Always copies, so that the log does not retain the client's input buffer.
fn truncate(arg: &[u8], max_bytes: usize) -> Bytes {
    if arg.len() <= max_bytes {
        return Bytes::copy_from_slice(arg);
    }
    let suffix = format!("... ({} more bytes)", arg.len() - max_bytes);
    [&arg[..max_bytes], suffix.as_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use trilith_redis::command::testing::split_args;

    use super::*;

    fn execute(log: &SlowLog, line: &str) -> Reply {
        log.execute(&split_args(line))
    }

    #[test]
    fn newest_entries_are_kept_and_long_arguments_truncated() {
        let log = SlowLog::default();
        let limits = SlowLogLimits {
            entries: 3,
            arguments: 32,
            argument_bytes: 128,
        };
        for number in 0..5 {
            let mut args = vec![Bytes::from("DEL"), Bytes::from(vec![b'k'; 200])];
            args.resize(40, Bytes::from(number.to_string()));
            let elapsed = Duration::from_millis(number);
            let client = (String::new(), Bytes::new());
            log.record(&args, 0, elapsed, client, limits, Duration::ZERO);
        }
        assert_eq!(execute(&log, "SLOWLOG LEN"), Reply::Int(3));
        let Reply::Array(entries) = execute(&log, "SLOWLOG GET 1") else {
            panic!("not a list");
        };
        let Reply::Array(entry) = &entries[0] else {
            panic!("not an entry");
        };
        assert_eq!((&entry[0], &entry[2]), (&Reply::Int(4), &Reply::Int(4000)));
        let Reply::Array(args) = &entry[3] else {
            panic!("no arguments");
        };
        assert_eq!(args.len(), 32);
        assert_eq!(args[31], Reply::fixed("... (9 more arguments)"));
        assert!(format!("{:?}", args[1]).contains("... (72 more bytes)"));
        assert_eq!(execute(&log, "SLOWLOG GET -2"), BAD_COUNT);
        assert_eq!(execute(&log, "SLOWLOG RESET"), Reply::OK);
        assert_eq!(execute(&log, "SLOWLOG GET -1"), Reply::Array(Vec::new()));
    }
}
