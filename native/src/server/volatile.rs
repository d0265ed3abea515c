//! A store in a map, which forgets everything at the end: what the server is tested against.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use trilith::command::{self, Command, Databases, Encoder, Reply, ScanArgs, Type, pattern};
use trilith::ring::driver::Consistency;

use super::backend::{Backend, Stats};

/// A store in memory alone.
#[derive(Clone, Debug, Default)]
pub struct Volatile {
    keyspace: Arc<Mutex<command::Volatile>>,
}

impl Volatile {
    fn lock(&self) -> MutexGuard<'_, command::Volatile> {
        self.keyspace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The live keys of a database, in order.
    fn alive(&self, database: u8) -> impl Iterator<Item = (Bytes, Type)> {
        let (keys, now_ms) = (self.lock().keys().into_iter(), now_ms());
        keys.filter(move |((of, _), value)| {
            *of == database && !(1..=now_ms).contains(&value.deadline_ms)
        })
        .map(|((_, key), value)| (key, value.of))
    }

    fn run(&self, command: &Command) -> Reply {
        let (database, unwrapped) = command.unwrapped();
        let keys = || self.alive(database).map(|(key, _)| key);
        match unwrapped {
            Command::DbSize => Reply::Int(keys().count() as i64),
            Command::Keys(glob) => Reply::Array(
                keys()
                    .filter(|key| pattern::matches(glob, key))
                    .map(Reply::Bulk)
                    .collect(),
            ),
            Command::Scan(scan) => self.scan(scan, database),
            Command::RandomKey => keys().next().map_or(Reply::Null, Reply::Bulk),
            Command::Explain { .. } => Reply::error("ERR there is nothing to explain"),
            _ => self.lock().run(command, now_ms()),
        }
    }

    /// The cursor counts keys in order.
    fn scan(&self, scan: &ScanArgs, database: u8) -> Reply {
        let skip = usize::try_from(scan.cursor).unwrap_or(usize::MAX);
        let count = usize::try_from(scan.count).unwrap_or(usize::MAX);
        let mut seen: Vec<_> = self.alive(database).skip(skip).take(count).collect();
        let next = if seen.len() < count {
            0
        } else {
            scan.cursor.saturating_add(scan.count)
        };
        let (glob, of_type) = (scan.pattern.as_ref(), scan.of_type.as_ref());
        seen.retain(|(key, of)| {
            glob.is_none_or(|glob| pattern::matches(glob, key))
                && of_type.is_none_or(|name| name == of.name())
        });
        let keys = seen.into_iter().map(|(key, _)| Reply::Bulk(key));
        Reply::Array(vec![
            Reply::text(next.to_string()),
            Reply::Array(keys.collect()),
        ])
    }
}

fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis() as u64)
}

impl Backend for Volatile {
    type Cluster = Infallible;

    fn cluster(&self) -> Option<&Infallible> {
        None
    }

    async fn execute(&self, batch: Vec<Command>, _: Consistency) -> Vec<Reply> {
        batch.iter().map(|command| self.run(command)).collect()
    }

    fn execute_now(&self, command: &Command, _: Consistency, out: &mut Encoder<'_>) -> bool {
        let is_get = matches!(command, Command::Get(_));
        if is_get {
            out.reply(&self.run(command));
        }
        is_get
    }

    async fn stats(&self) -> Stats {
        let keys = self.lock().keys();
        Stats {
            keys: keys.len() as u64,
            keys_with_deadline: keys.values().filter(|value| value.deadline_ms != 0).count() as u64,
            ..Stats::default()
        }
    }

    async fn databases(&self) -> Option<Databases> {
        let mut databases = Databases::default();
        for ((database, _), value) in self.lock().keys() {
            let counts = &mut databases[usize::from(database)];
            counts.keys += 1;
            counts.with_deadline += i64::from(value.deadline_ms != 0);
        }
        Some(databases)
    }

    async fn close(&self) -> trilith::Result<()> {
        Ok(())
    }
}
