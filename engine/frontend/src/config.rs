//! The command CONFIG.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_lite::future::zip;
use trilith_redis::command::{Reply, pattern, subcommand};
use trilith_session::Precheck;
use trilith_session::access::{Identity, UserEdit};
use trilith_store::sorted::sort_cold;

use crate::Host;
use crate::archive::{self, Asked, SavePoints};
use crate::broadcast::Broadcast;
use crate::consistency::catch_up_briefly;
use crate::live::{
    ALIASES, IGNORED, IgnoredSetting, OUTPUT_LIMITS, OutputLimits, PASSWORD, PERCENTILES,
    Percentiles, SAVE, Setting, TABLE, canonical,
};
use crate::shared::Shared;
use crate::units::human;
use crate::{access, eviction, info};

/// What is shown of a password that is set.
const HIDDEN: &str = "(hidden)";

/// Answers CONFIG; `words` are all of it, and `identity` is of the connection that asks.
pub async fn answer<H: Host>(
    words: &[Bytes],
    identity: &mut Identity,
    shared: &Shared<H>,
    host: &H,
) -> Reply {
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    match row.name {
        "get" => get(&words[2..], shared, host),
        "set" => set(&words[2..], identity, shared, host)
            .await
            .unwrap_or_else(|refusal| refusal),
        "resetstat" => {
            info::reset(shared, host).await;
            Reply::OK
        }
        "rewrite" => host.rewrite_config(shared).unwrap_or(Reply::error(
            "ERR The server is running without a config file",
        )),
        _ => row.help(),
    }
}

fn get<H: Host>(patterns: &[Bytes], shared: &Shared<H>, host: &H) -> Reply {
    let password = if shared.hub.access.is_open() {
        ""
    } else {
        HIDDEN
    };
    let mut settings = host.fixed_settings(shared);
    for (name, value) in shared.live.shown() {
        let alias = ALIASES.iter().find(|(_, present)| *present == name);
        settings.extend(alias.map(|(alias, _)| (*alias, value.clone())));
        settings.push((name, value));
    }
    settings.push((PASSWORD, password.to_owned()));
    sort_cold(&mut settings, Ord::cmp);
    let patterns: Vec<_> = (patterns.iter())
        .map(|pattern| pattern.to_ascii_lowercase())
        .collect();
    settings.retain(|(name, _)| {
        let mut patterns = patterns.iter();
        patterns.any(|pattern| pattern::matches(pattern, name.as_bytes()))
    });
    let pairs = settings.into_iter();
    Reply::Map(
        pairs
            .map(|(name, value)| (Reply::fixed(name), Reply::text(value)))
            .collect(),
    )
}

fn failed(name: &str, what: &str) -> Reply {
    Reply::Error(
        format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {what}").into(),
    )
}

/// A setting that holds until the node ends may be set to what it is: programs set all that they have read before.
fn keep<H: Host>(name: &str, value: &Bytes, shared: &Shared<H>, host: &H) -> Result<(), Reply> {
    let value = String::from_utf8_lossy(value);
    let mut settings = host.fixed_settings(shared).into_iter();
    let Some((_, present)) = settings.find(|(known, _)| *known == name) else {
        return Err(Reply::Error(
            format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'").into(),
        ));
    };
    match value.eq_ignore_ascii_case(&present) {
        true => Ok(()),
        false => Err(failed(name, "can't set immutable config")),
    }
}

/// The checked arguments of CONFIG SET.
#[derive(Default)]
struct Changes<'a> {
    numbers: Vec<(Setting, i64)>,
    /// By their positions in [`IGNORED`].
    ignored: Vec<(usize, i64)>,
    percentiles: Option<Percentiles>,
    password: Option<&'a Bytes>,
    save: Option<SavePoints>,
    output_limits: Option<String>,
}

fn check<'a, H: Host>(
    words: &'a [Bytes],
    shared: &Shared<H>,
    host: &H,
) -> Result<Changes<'a>, Reply> {
    let (pairs, []) = words.as_chunks() else {
        return Err(Reply::SYNTAX);
    };
    let (mut changes, mut seen) = (Changes::default(), BTreeSet::new());
    for [name, _] in pairs {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        if !seen.insert(name.clone()) {
            return Err(failed(&name, "duplicate parameter"));
        }
    }
    for [name, value] in pairs {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        let text = String::from_utf8_lossy(value);
        let invalid = |what: String| failed(&name, &what);
        match canonical(&name) {
            PASSWORD if value != HIDDEN => changes.password = Some(value),
            PASSWORD if shared.hub.access.is_open() => {
                let what = "(hidden) is the placeholder shown by CONFIG GET, not a password";
                return Err(failed(&name, what));
            }
            // What CONFIG GET shows leaves the password as it is.
            PASSWORD => {}
            SAVE => changes.save = Some(SavePoints::parse(&text).map_err(invalid)?),
            OUTPUT_LIMITS => {
                OutputLimits::parse(&text).map_err(|what| failed(&name, what))?;
                changes.output_limits = Some(text.into_owned());
            }
            PERCENTILES => changes.percentiles = Some(Percentiles::parse(&text).map_err(invalid)?),
            other if let Some(position) = IgnoredSetting::position(other) => {
                let value = IGNORED[position].parse(&text).map_err(invalid)?;
                changes.ignored.push((position, value));
            }
            other => match TABLE.iter().find(|(_, known, _)| *known == other) {
                Some(&(setting, _, kind)) => {
                    let number = kind.read(&text).map_err(invalid)?;
                    if setting == Setting::MaxMemory && number.unsigned_abs() > H::MAX_MEMORY_BYTES
                    {
                        let limit = human(H::MAX_MEMORY_BYTES);
                        return Err(invalid(format!(
                            "this server's memory budget is at most {limit}; max-data limits the size of the data"
                        )));
                    }
                    changes.numbers.push((setting, number));
                }
                None => keep(&name, value, shared, host)?,
            },
        }
    }
    Ok(changes)
}

/// Changes all that is named, or nothing.
async fn set<H: Host>(
    words: &[Bytes],
    identity: &mut Identity,
    shared: &Shared<H>,
    host: &H,
) -> Result<Reply, Reply> {
    let changes = check(words, shared, host)?;
    // The only ones that can fail.
    if let Some(save) = changes.save {
        let reply = archive::answer(host, Asked::SaveAt(save.clone())).await;
        if reply.is_error() {
            return Err(reply);
        }
        *shared.live.save.lock() = save;
    }
    if let Some(password) = changes.password {
        let edit = UserEdit::DefaultPassword(password.clone());
        access::change(identity, shared, host, &edit).await?;
        H::record_password(shared, password);
    }
    if let Some(text) = changes.output_limits {
        shared
            .live
            .set_output_limits(&text)
            .map_err(|what| failed(OUTPUT_LIMITS, what))?;
    }
    if let Some(percentiles) = changes.percentiles {
        shared.live.set_percentiles(percentiles);
    }
    for (position, value) in changes.ignored {
        shared.live.set_ignored(position, value);
    }
    let limits_data = (changes.numbers.iter())
        .any(|(setting, _)| matches!(setting, Setting::MaxData | Setting::MaxMemoryPolicy));
    for (setting, mut value) in changes.numbers {
        if setting == Setting::MaxMemory {
            // To Redis 0 is as much as there is. Here it is what the node was started with.
            let bytes = match value.unsigned_abs() {
                0 => shared.live.initial_memory,
                bytes => bytes,
            };
            value = i64::try_from(bytes).unwrap_or(i64::MAX);
            set_memory(host, bytes);
        }
        if setting == Setting::NotifyKeyspaceEvents && host.is_standalone_cluster() {
            let broadcast = Broadcast::KeyspaceEvents(value);
            let here = set_keyspace_events(value, shared, host);
            zip(here, broadcast.send(host)).await;
            continue;
        }
        shared.live.set(setting, value);
    }
    if limits_data {
        let _copying = shared.live.copying.lock();
        host.set_data_limit(eviction::data_limit(
            shared.live.max_data(),
            shared.live.policy(),
            &host.store().ranges().context().options().archive,
        ));
    }
    apply_settings(shared);
    Ok(Reply::OK)
}

/// Changes `notify-keyspace-events` on a node of a standalone cluster. Earlier writes still get the old setting.
pub async fn set_keyspace_events<H: Host>(bits: i64, shared: &Shared<H>, host: &H) {
    catch_up_briefly(host).await;
    shared.live.set(Setting::NotifyKeyspaceEvents, bits);
    apply_settings(shared);
}

/// Applies settings that are not read where they matter.
pub fn apply_settings<H: Host>(shared: &Shared<H>) {
    let copying = shared.live.copying.lock();
    shared.hub.configure(shared.live.for_sessions());
    let limits = shared.live.output_limits();
    shared
        .hub
        .clients
        .set_output_limits(limits.normal, limits.pubsub);
    shared
        .hub
        .clients
        .set_memory_limit(shared.live.clients_memory());
    (shared.hub.tracked_keys).set_max_keys(shared.live.size(Setting::TrackingTableMaxKeys));
    shared.hub.evict_tracked_keys();
    (shared.calls).track_latency(shared.live.get(Setting::LatencyTracking) != 0);
    H::apply_settings(shared);
    drop(copying);
    let notes_all = shared.live.get(Setting::SlowLogLogSlowerThan) == 0;
    shared.hub.prechecks.set(Precheck::SlowLog, notes_all);
}

/// Changes the memory budget at run time. Resizing the hash table, or growing memtables beyond their startup size,
/// requires a restart.
fn set_memory<H: Host>(host: &H, bytes: u64) {
    let wanted = usize::try_from(bytes).unwrap_or(usize::MAX);
    let present = host.store().db().set_memory_bytes(wanted);
    let (wanted, present) = (human(bytes), human(present as u64));
    if wanted != present {
        tracing::warn!(
            "maxmemory {wanted} is below the minimum for the current hash table; the budget is {present} until \
                 the node restarts"
        );
    } else {
        tracing::info!(
            "maxmemory set to {wanted}; caches are resized now, but resizing the hash table or growing \
                 memtables beyond their startup size requires a restart"
        );
    }
}
