//! The CONFIG command.

use bytes::Bytes;
use futures_lite::future::zip;
use trilith_redis::command::{Reply, pattern, subcommand};
use trilith_session::Precheck;
use trilith_session::access::{Identity, UserEdit};
use trilith_store::sorted::SortedSet;
use trilith_store::sorted::sort_cold;

use crate::archive::{self, ArchiveCommand, SavePoints};
use crate::broadcast::Broadcast;
use crate::consistency::catch_up_briefly;
use crate::live_settings::{
    ALIASES, IGNORED, IgnoredSetting, OUTPUT_LIMITS, OutputLimits, PASSWORD, PERCENTILES,
    Percentiles, SAVE, Setting, TABLE, canonical_name,
};
use crate::units::format_size;
use crate::{Host, Shared, access, eviction, info};

/// The placeholder that CONFIG GET returns for a password.
const HIDDEN_PASSWORD: &str = "(hidden)";

/// Executes CONFIG. `args` includes the command name, and `identity` belongs to the requesting connection.
pub async fn execute<H: Host>(
    args: &[Bytes],
    identity: &mut Identity,
    shared: &Shared<H>,
    host: &H,
) -> Reply {
    let spec = match subcommand(args) {
        Ok(spec) => spec,
        Err(reply) => return reply,
    };
    match spec.name {
        "get" => get(&args[2..], shared, host),
        "set" => set(&args[2..], identity, shared, host)
            .await
            .unwrap_or_else(|error| error),
        "resetstat" => {
            info::reset(shared, host).await;
            Reply::OK
        }
        "rewrite" => host.rewrite_config(shared).unwrap_or(Reply::error(
            "ERR The server is running without a config file",
        )),
        _ => spec.help(),
    }
}

fn get<H: Host>(patterns: &[Bytes], shared: &Shared<H>, host: &H) -> Reply {
    let is_open = shared.hub.access.allows_anonymous();
    let password = if is_open { "" } else { HIDDEN_PASSWORD };
    let mut settings = host.fixed_settings(shared);
    for (name, value) in shared.settings.entries() {
        let alias = ALIASES.iter().find(|(_, canonical)| *canonical == name);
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
    let pair = |(name, value)| (Reply::fixed(name), Reply::text(value));
    Reply::Map(settings.into_iter().map(pair).collect())
}

fn set_error(name: &str, reason: &str) -> Reply {
    let text = format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}");
    Reply::Error(text.into())
}

/// Accepts an immutable setting only with its current value, because programs write back all settings that they have read.
fn check_immutable<H: Host>(
    name: &str,
    value: &Bytes,
    shared: &Shared<H>,
    host: &H,
) -> Result<(), Reply> {
    let value = String::from_utf8_lossy(value);
    let mut settings = host.fixed_settings(shared).into_iter();
    let Some((_, current)) = settings.find(|(known, _)| *known == name) else {
        let text = format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'");
        return Err(Reply::Error(text.into()));
    };
    match value.eq_ignore_ascii_case(&current) {
        true => Ok(()),
        false => Err(set_error(name, "can't set immutable config")),
    }
}

/// The validated arguments of CONFIG SET.
#[derive(Default)]
struct Changes<'a> {
    numbers: Vec<(Setting, i64)>,
    /// Values of ignored settings, by index in [`IGNORED`].
    ignored: Vec<(usize, i64)>,
    percentiles: Option<Percentiles>,
    password: Option<&'a Bytes>,
    save: Option<SavePoints>,
    output_limits: Option<String>,
}

fn parse_changes<'a, H: Host>(
    args: &'a [Bytes],
    shared: &Shared<H>,
    host: &H,
) -> Result<Changes<'a>, Reply> {
    let (pairs, []) = args.as_chunks() else {
        return Err(Reply::SYNTAX);
    };
    let (mut changes, mut seen) = (Changes::default(), SortedSet::new());
    for [name, _] in pairs {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        if !seen.insert(name.clone()) {
            return Err(set_error(&name, "duplicate parameter"));
        }
    }
    for [name, value] in pairs {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        let text = String::from_utf8_lossy(value);
        let invalid = |reason: String| set_error(&name, &reason);
        match canonical_name(&name) {
            PASSWORD if value != HIDDEN_PASSWORD => changes.password = Some(value),
            PASSWORD if shared.hub.access.allows_anonymous() => {
                let reason = "(hidden) is the placeholder shown by CONFIG GET, not a password";
                return Err(set_error(&name, reason));
            }
            // Setting the placeholder from CONFIG GET leaves the password unchanged.
            PASSWORD => {}
            SAVE => changes.save = Some(SavePoints::parse(&text).map_err(invalid)?),
            OUTPUT_LIMITS => {
                OutputLimits::parse(&text).map_err(|reason| set_error(&name, reason))?;
                changes.output_limits = Some(text.into_owned());
            }
            PERCENTILES => changes.percentiles = Some(Percentiles::parse(&text).map_err(invalid)?),
            other if let Some(position) = IgnoredSetting::position(other) => {
                let value = IGNORED[position].parse(&text).map_err(invalid)?;
                changes.ignored.push((position, value));
            }
            other => match TABLE.iter().find(|(_, known, _)| *known == other) {
                Some(&(setting, _, kind)) => {
                    let number = kind.parse(&text).map_err(invalid)?;
                    if setting == Setting::MaxMemory && number.unsigned_abs() > H::MAX_MEMORY_BYTES
                    {
                        let limit = format_size(H::MAX_MEMORY_BYTES);
                        return Err(invalid(format!(
                            "this server's memory budget is at most {limit}; max-data limits the size of the data"
                        )));
                    }
                    changes.numbers.push((setting, number));
                }
                None => check_immutable(&name, value, shared, host)?,
            },
        }
    }
    Ok(changes)
}

/// Executes CONFIG SET, which changes all named settings or none.
async fn set<H: Host>(
    args: &[Bytes],
    identity: &mut Identity,
    shared: &Shared<H>,
    host: &H,
) -> Result<Reply, Reply> {
    let changes = parse_changes(args, shared, host)?;
    // Only these settings can still fail, so they are applied first.
    if let Some(save) = changes.save {
        let reply = archive::execute(host, ArchiveCommand::SetSavePoints(save.clone())).await;
        if reply.is_error() {
            return Err(reply);
        }
        *shared.settings.save.lock() = save;
    }
    if let Some(password) = changes.password {
        let edit = UserEdit::DefaultPassword(password.clone());
        access::change(identity, shared, host, &edit).await?;
        H::record_password(shared, password);
    }
    if let Some(text) = changes.output_limits {
        let result = shared.settings.set_output_limits(&text);
        result.map_err(|reason| set_error(OUTPUT_LIMITS, reason))?;
    }
    if let Some(percentiles) = changes.percentiles {
        shared.settings.set_percentiles(percentiles);
    }
    for (position, value) in changes.ignored {
        shared.settings.set_ignored(position, value);
    }
    let changes_data_limit = (changes.numbers.iter())
        .any(|(setting, _)| matches!(setting, Setting::MaxData | Setting::MaxMemoryPolicy));
    for (setting, mut value) in changes.numbers {
        if setting == Setting::MaxMemory {
            // In Redis, 0 means unlimited. Here it restores the budget that the node started with.
            let bytes = match value.unsigned_abs() {
                0 => shared.settings.initial_memory,
                bytes => bytes,
            };
            value = i64::try_from(bytes).unwrap_or(i64::MAX);
            set_memory(host, bytes);
        }
        if setting == Setting::NotifyKeyspaceEvents && host.is_standalone_cluster() {
            let broadcast = Broadcast::KeyspaceEvents(value);
            let local = set_keyspace_events(value, shared, host);
            zip(local, broadcast.send(host)).await;
            continue;
        }
        shared.settings.set(setting, value);
    }
    if changes_data_limit {
        let _guard = shared.settings.update_lock.lock();
        host.set_data_limit(eviction::data_limit(
            shared.settings.max_data(),
            shared.settings.policy(),
            &host.store().ranges().context().options().archive,
        ));
    }
    apply_settings(shared);
    Ok(Reply::OK)
}

/// Changes `notify-keyspace-events` on a node of a standalone cluster. Earlier writes still get the old setting.
pub async fn set_keyspace_events<H: Host>(bits: i64, shared: &Shared<H>, host: &H) {
    catch_up_briefly(host).await;
    shared.settings.set(Setting::NotifyKeyspaceEvents, bits);
    apply_settings(shared);
}

/// Propagates the settings to the components that keep their own copies of them.
pub fn apply_settings<H: Host>(shared: &Shared<H>) {
    let Shared { settings, hub, .. } = shared;
    let guard = settings.update_lock.lock();
    hub.configure(settings.for_sessions());
    let limits = settings.output_limits();
    hub.clients.set_output_limits(limits.normal, limits.pubsub);
    hub.clients.set_memory_limit(settings.clients_memory());
    let max_keys = settings.get_usize(Setting::TrackingTableMaxKeys);
    hub.tracked_keys.set_max_keys(max_keys);
    hub.evict_tracked_keys();
    (shared.command_stats).track_latency(settings.get(Setting::LatencyTracking) != 0);
    H::apply_settings(shared);
    drop(guard);
    let logs_all = settings.get(Setting::SlowLogLogSlowerThan) == 0;
    hub.prechecks.set(Precheck::SlowLog, logs_all);
}

/// Changes the memory budget at run time. Resizing the hash table, or growing memtables beyond their startup size,
/// requires a restart.
fn set_memory<H: Host>(host: &H, bytes: u64) {
    let requested = usize::try_from(bytes).unwrap_or(usize::MAX);
    let actual = host.store().db().set_memory_bytes(requested);
    let (requested, actual) = (format_size(bytes), format_size(actual as u64));
    if requested != actual {
        tracing::warn!(
            "maxmemory {requested} is below the minimum for the current hash table; the budget is {actual} until \
                 the node restarts"
        );
    } else {
        tracing::info!(
            "maxmemory set to {requested}; caches are resized now, but resizing the hash table or growing \
                 memtables beyond their startup size requires a restart"
        );
    }
}
