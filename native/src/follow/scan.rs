//! The feed for a source that refuses PSYNC: every key that SCAN lists or a keyspace event names is copied.

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith::command::Reply;
use trilith::restore::Libraries;

use super::changes::in_database;
use super::copier::{Key, now_ms};
use super::receiver::Receiver;
use super::source::{self, words_of};
use super::{Copier, Feed, Outcome, Source, Trouble};
use crate::archive::connection::unexpected;
use crate::archive::libraries;

const EVENTS: &str = "__keyevent@";
const LIMITS: &str = "Copying with SCAN, DUMP and keyspace notifications. Every write copies the whole key. An \
    interruption requires a new full copy. So do FLUSHALL, FLUSHDB and SWAPDB, which are detected only if the source \
    counts them in INFO commandstats.";
const UNCHECKED: &str = "Cannot read notify-keyspace-events on the source. Unless it includes E and A, new writes \
    will be MISSED.";

/// See the module.
pub struct Events {
    receiver: Receiver,
    /// Marks are messages on this channel, which arrive in order with the events.
    channel: String,
    marks_sent: u64,
    marks_seen: u64,
    /// What consumer groups do has no events, so these are copied once more at the end.
    streams: BTreeSet<Key>,
    /// The source's count of flushes and swaps before the copy began.
    silent_changes: u64,
}

impl Events {
    /// Subscribes, and makes a full copy.
    pub fn begin(copier: &mut Copier<'_>) -> Outcome<Self> {
        check_events(copier)?;
        if !copier.run.args.skip_unsupported {
            // This fails now instead of during the takeover.
            source_libraries(copier)?;
        }
        copier.run.output.note("scanning", LIMITS);
        let channel = format!("trilith-follow:{}:{}", std::process::id(), now_ms());
        let mut connection = source::connect(&copier.run.args.source)?;
        // In this order, as events may come at once.
        for words in [
            ["SUBSCRIBE", &channel],
            ["PSUBSCRIBE", &format!("{EVENTS}*")],
        ] {
            if let Reply::Error(why) = connection.ask(&words).map_err(Trouble::of_source)? {
                return Err(Trouble::source_refuses(&why));
            }
        }
        let receiver = Receiver::start(
            connection,
            copier.run.folder.directory.spool("events")?,
            None,
        );
        let mut this = Self {
            receiver,
            channel,
            marks_sent: 0,
            marks_seen: 0,
            streams: BTreeSet::new(),
            silent_changes: copier.source.silent_changes()?,
        };
        copier.start_over()?;
        this.copy_all(copier)?;
        Ok(this)
    }

    fn copy_all(&mut self, copier: &mut Copier<'_>) -> Outcome<()> {
        let mut databases = copier.source.databases()?;
        // Some servers count their keys only when they are told to.
        databases.entry(0).or_default();
        let (mut keys, of_keys) = (0, databases.values().sum());
        for database in databases.into_keys() {
            copier.source.require(&["SELECT", &database.to_string()])?;
            let mut cursor = Some(Bytes::from_static(b"0"));
            while let Some(from) = cursor {
                let (next, names) = scan(&mut copier.source, &from)?;
                keys += names.len() as u64;
                self.copy(in_database(database, names).collect(), copier)?;
                copier.run.output.copying(keys, of_keys);
                cursor = Some(next).filter(|next| next != "0");
            }
        }
        Ok(())
    }

    fn copy(&mut self, keys: BTreeSet<Key>, copier: &mut Copier<'_>) -> Outcome<()> {
        for copied in copier.copy(keys)? {
            match copied.is_stream {
                true => self.streams.insert(copied.key),
                false => self.streams.remove(&copied.key),
            };
        }
        Ok(())
    }
}

fn check_events(copier: &mut Copier<'_>) -> Outcome<()> {
    match copier.source.setting("notify-keyspace-events")? {
        _ if copier.run.args.writers_stopped => {}
        Some(classes) if classes.contains('E') && classes.contains('A') => {}
        Some(classes) => {
            let remedy = format!(
                "set notify-keyspace-events to {classes}EA on the source, or stop all writers and use --take-over \
                 --writers-stopped"
            );
            return Err(Trouble::lasting(
                "the required keyspace notifications are not enabled on the source",
                remedy,
            ));
        }
        None => copier.run.output.note("unchecked", UNCHECKED),
    }
    Ok(())
}

/// The source's libraries of functions; none if it refuses to list them and they may be skipped.
fn source_libraries(copier: &mut Copier<'_>) -> Outcome<Libraries> {
    let listed = libraries::list(&mut copier.source.connection).map_err(Trouble::of_source)?;
    listed.or_else(|why| {
        copier.unsupported(
            format!("libraries of functions that cannot be listed ({why})"),
            None,
        )?;
        Ok(Libraries::default())
    })
}

/// The next cursor, and some names in the selected database.
fn scan(source: &mut Source, cursor: &[u8]) -> Outcome<(Bytes, Vec<Bytes>)> {
    if let Reply::Array(pair) = source.require(&[&b"SCAN"[..], cursor, b"COUNT", b"1000"])?
        && let Ok([Reply::Bulk(next), Reply::Array(names)]) = <[Reply; 2]>::try_from(pair)
    {
        return Ok((next, words_of(names)));
    }
    Err(Trouble::of_source(unexpected("unexpected reply to SCAN")))
}

/// The database in the name of an event's channel.
fn database_of(channel: &[u8]) -> Option<u64> {
    let rest = std::str::from_utf8(channel).ok()?.strip_prefix(EVENTS)?;
    rest.split_once("__:")?.0.parse().ok()
}

impl Feed for Events {
    fn mark(&mut self, copier: &mut Copier<'_>) -> Outcome<u64> {
        let source = &mut copier.source;
        source.require(&["PUBLISH", &self.channel, "mark"])?;
        if source.silent_changes()? != self.silent_changes {
            let what = "the source ran FLUSHALL, FLUSHDB or SWAPDB, which requires a full copy";
            return Err(Trouble::Passing(what.into()));
        }
        self.marks_sent += 1;
        Ok(self.marks_sent)
    }

    fn advance(&mut self, copier: &mut Copier<'_>) -> Outcome<u64> {
        let mut keys = BTreeSet::new();
        for (words, _) in self.receiver.messages()? {
            match &words[..] {
                // A DUMP of a key that is gone causes such an event itself.
                [_, _, channel, _] if channel.ends_with(b":keymiss") => {}
                [_, _, channel, name] => keys.extend(database_of(channel).map(|database| Key {
                    database,
                    name: name.clone(),
                })),
                [_, channel, _] if *channel == self.channel => self.marks_seen += 1,
                _ => {}
            }
        }
        self.copy(keys, copier)?;
        self.receiver.check_alive()?;
        Ok(self.marks_seen)
    }

    fn finish(&mut self, copier: &mut Copier<'_>) -> Outcome<()> {
        copier.copy(self.streams.clone())?;
        let all = source_libraries(copier)?;
        copier.load_libraries(&all)
    }
}
