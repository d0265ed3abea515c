//! The change feed for a source that rejects PSYNC: copies every key that SCAN lists or a keyspace event names.

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_cluster::restore::Libraries;
use trilith_redis::command::Reply;

use super::changes::in_database;
use super::copier::{Key, now_ms};
use super::receiver::Receiver;
use super::source::{self, bulk_strings};
use super::{ChangeFeed, Copier, FollowError, FollowResult, Source};
use crate::tools::client::connection::protocol_error;
use crate::tools::client::libraries;

const EVENT_CHANNEL_PREFIX: &str = "__keyevent@";
const LIMITATIONS_NOTICE: &str = "Copying with SCAN, DUMP and keyspace notifications. Every write copies the whole key. An \
    interruption requires a new full copy. So do FLUSHALL, FLUSHDB and SWAPDB, which are detected only if the source \
    counts them in INFO commandstats.";
const UNCHECKED_WARNING: &str = "Cannot read notify-keyspace-events on the source. Unless it includes E and A, new writes \
    will be MISSED.";

/// A change feed that is based on SCAN and keyspace notifications.
pub struct ScanFeed {
    receiver: Receiver,
    /// The channel on which barriers are published. They arrive in order with the keyspace events.
    channel: String,
    barriers_sent: u64,
    barriers_received: u64,
    /// The keys of streams. Consumer group activity produces no events, so streams are copied again at the end.
    streams: BTreeSet<Key>,
    /// The source's count of flushes and swaps before the copy began.
    flush_and_swap_count: u64,
}

impl ScanFeed {
    /// Subscribes, and makes a full copy.
    pub fn begin(copier: &mut Copier<'_>) -> FollowResult<Self> {
        check_notifications_enabled(copier)?;
        if !copier.run.args.skip_unsupported {
            // Check that the libraries are readable now, rather than fail during the takeover.
            source_libraries(copier)?;
        }
        copier.run.output.message("scanning", LIMITATIONS_NOTICE);
        let channel = format!("trilith-follow:{}:{}", std::process::id(), now_ms());
        let mut connection = source::connect(&copier.run.args.source)?;
        // Subscribe to the pattern last, because its events may arrive at once.
        for args in [
            ["SUBSCRIBE", &channel],
            ["PSUBSCRIBE", &format!("{EVENT_CHANNEL_PREFIX}*")],
        ] {
            let reply = connection.request(&args).map_err(FollowError::source_io)?;
            if let Reply::Error(error) = reply {
                return Err(FollowError::source_rejected(&error));
            }
        }
        let spool = copier.run.state_file.directory.spool("events")?;
        let mut this = Self {
            receiver: Receiver::start(connection, spool, None),
            channel,
            barriers_sent: 0,
            barriers_received: 0,
            streams: BTreeSet::new(),
            flush_and_swap_count: copier.source.flush_and_swap_count()?,
        };
        copier.reset_target()?;
        this.copy_all(copier)?;
        Ok(this)
    }

    fn copy_all(&mut self, copier: &mut Copier<'_>) -> FollowResult<()> {
        let mut databases = copier.source.databases()?;
        // Some servers count their keys only on request, so always scan database 0.
        databases.entry(0).or_default();
        let (mut keys, total_keys) = (0, databases.values().sum());
        for database in databases.into_keys() {
            copier.source.query_ok(&["SELECT", &database.to_string()])?;
            let mut cursor = Some(Bytes::from_static(b"0"));
            while let Some(from) = cursor {
                let (next, names) = scan(&mut copier.source, &from)?;
                keys += names.len() as u64;
                self.copy(in_database(database, names).collect(), copier)?;
                copier.run.output.copy_progress(keys, total_keys);
                cursor = Some(next).filter(|next| next != "0");
            }
        }
        Ok(())
    }

    fn copy(&mut self, keys: BTreeSet<Key>, copier: &mut Copier<'_>) -> FollowResult<()> {
        for copied in copier.copy(keys)? {
            match copied.is_stream {
                true => self.streams.insert(copied.key),
                false => self.streams.remove(&copied.key),
            };
        }
        Ok(())
    }
}

fn check_notifications_enabled(copier: &mut Copier<'_>) -> FollowResult<()> {
    match copier.source.setting("notify-keyspace-events")? {
        _ if copier.run.args.writers_stopped => {}
        Some(classes) if classes.contains('E') && classes.contains('A') => {}
        Some(classes) => {
            let remedy = format!(
                "set notify-keyspace-events to {classes}EA on the source, or stop all writers and use --take-over \
                 --writers-stopped"
            );
            return Err(FollowError::fatal(
                "the required keyspace notifications are not enabled on the source",
                remedy,
            ));
        }
        None => copier.run.output.message("unchecked", UNCHECKED_WARNING),
    }
    Ok(())
}

/// Returns the source's function libraries. The list is empty if the source rejects the request and skipping is allowed.
fn source_libraries(copier: &mut Copier<'_>) -> FollowResult<Libraries> {
    let listed = libraries::list(&mut copier.source.connection).map_err(FollowError::source_io)?;
    listed.or_else(|error| {
        let kind = format!("libraries of functions that cannot be listed ({error})");
        copier.skip_or_fail(kind, None)?;
        Ok(Libraries::default())
    })
}

/// Runs one SCAN call in the selected database. Returns the next cursor and the key names.
fn scan(source: &mut Source, cursor: &[u8]) -> FollowResult<(Bytes, Vec<Bytes>)> {
    if let Reply::Array(pair) = source.query_ok(&[&b"SCAN"[..], cursor, b"COUNT", b"1000"])?
        && let Ok([Reply::Bulk(next), Reply::Array(names)]) = <[Reply; 2]>::try_from(pair)
    {
        return Ok((next, bulk_strings(names)));
    }
    let error = protocol_error("unexpected reply to SCAN");
    Err(FollowError::source_io(error))
}

/// Parses the database number from the name of a keyspace event's channel.
fn database_of(channel: &[u8]) -> Option<u64> {
    let channel = std::str::from_utf8(channel).ok()?;
    let rest = channel.strip_prefix(EVENT_CHANNEL_PREFIX)?;
    rest.split_once("__:")?.0.parse().ok()
}

impl ChangeFeed for ScanFeed {
    fn barrier(&mut self, copier: &mut Copier<'_>) -> FollowResult<u64> {
        let source = &mut copier.source;
        source.query_ok(&["PUBLISH", &self.channel, "mark"])?;
        if source.flush_and_swap_count()? != self.flush_and_swap_count {
            let message = "the source ran FLUSHALL, FLUSHDB or SWAPDB, which requires a full copy";
            return Err(FollowError::Transient(message.into()));
        }
        self.barriers_sent += 1;
        Ok(self.barriers_sent)
    }

    fn advance(&mut self, copier: &mut Copier<'_>) -> FollowResult<u64> {
        let mut keys = BTreeSet::new();
        for (args, _) in self.receiver.messages()? {
            match &args[..] {
                // A DUMP of a missing key itself causes a `keymiss` event.
                [_, _, channel, _] if channel.ends_with(b":keymiss") => {}
                [_, _, channel, name] => keys.extend(database_of(channel).map(|database| Key {
                    database,
                    name: name.clone(),
                })),
                [_, channel, _] if *channel == self.channel => self.barriers_received += 1,
                _ => {}
            }
        }
        self.copy(keys, copier)?;
        self.receiver.check_alive()?;
        Ok(self.barriers_received)
    }

    fn finish(&mut self, copier: &mut Copier<'_>) -> FollowResult<()> {
        copier.copy(self.streams.clone())?;
        let libraries = source_libraries(copier)?;
        copier.load_libraries(&libraries)
    }
}
