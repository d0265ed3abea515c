//! The SCRIPT and FUNCTION commands.

use std::sync::Arc;

use bytes::Bytes;
use trilith_lua::Library;
use trilith_redis::archive::rdb::{DumpError, dump_libraries, read_libraries};
use trilith_redis::command::{Reply, SessionCommand, pattern, subcommand};
use trilith_session::Hub;

use crate::broadcast::Broadcast;
use crate::script_state::libraries::{self, Removal};
use crate::script_state::running::NOT_BUSY;
use crate::script_state::{CacheOrigin, LoadedLibraries, ScriptKind, Scripts};
use crate::{Host, Shared, error_reply};

const ENGINE: &str = "LUA";

fn is_keyword(arg: &[u8], name: &str) -> bool {
    arg.eq_ignore_ascii_case(name.as_bytes())
}

fn is_flush_mode(args: &[Bytes]) -> bool {
    let is_mode = |mode: &Bytes| is_keyword(mode, "sync") || is_keyword(mode, "async");
    args.len() <= 1 && args.iter().all(is_mode)
}

fn map_reply(pairs: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    let pair = |(name, value)| (Reply::fixed(name), value);
    Reply::Map(pairs.into_iter().map(pair).collect())
}

fn int_reply(number: impl TryInto<i64>) -> Reply {
    Reply::Int(number.try_into().unwrap_or(i64::MAX))
}

/// Executes SCRIPT. `args` includes the command name.
pub async fn execute_script<H: Host>(
    args: &[Bytes],
    scripts: &Scripts,
    host: &H,
) -> Result<Reply, Reply> {
    let spec = subcommand(args)?;
    Ok(match (spec.name, &args[2..]) {
        ("load", [body]) => {
            let program = scripts.cache.load::<H>(body, CacheOrigin::Load).await?;
            let load = Broadcast::LoadScript(body.clone());
            load.send_if_standalone(host).await;
            Reply::text(program.sha())
        }
        ("exists", digests) => {
            let exists = |digest: &Bytes| Reply::Int(scripts.cache.get(digest).is_some().into());
            Reply::Array(digests.iter().map(exists).collect())
        }
        ("flush", mode) if is_flush_mode(mode) => {
            scripts.cache.flush();
            Broadcast::FlushScripts.send_if_standalone(host).await;
            Reply::OK
        }
        ("flush", _) => error_reply("SCRIPT FLUSH only support SYNC|ASYNC option"),
        ("kill", _) => kill(ScriptKind::Script, scripts, host).await,
        ("debug", [mode]) if is_keyword(mode, "no") => Reply::OK,
        ("debug", [mode]) if is_keyword(mode, "yes") || is_keyword(mode, "sync") => {
            error_reply("script debugging is not supported")
        }
        ("debug", _) => error_reply("Use SCRIPT DEBUG YES/SYNC/NO"),
        _ => spec.help(),
    })
}

/// Executes FUNCTION. `args` includes the command name.
pub async fn execute_function<H: Host>(
    args: &[Bytes],
    shared: &Shared<H>,
    host: &H,
) -> Result<Reply, Reply> {
    let spec = subcommand(args)?;
    let scripts = &shared.scripts;
    let libraries = &scripts.libraries;
    if let Some((removal, added)) = parse_change::<H>(spec.name, &args[2..]).await? {
        let changed = libraries.change(removal, &added, host).await;
        return match spec.name {
            "load" => changed.map(|()| Reply::text(added[0].name())),
            "restore" => changed.map(|()| Reply::OK).map_err(strip_quotes),
            _ => changed.map(|()| Reply::OK),
        };
    }
    Ok(match (spec.name, &args[2..]) {
        ("flush", [_]) => error_reply("FUNCTION FLUSH only supports SYNC|ASYNC option"),
        ("dump", _) => {
            Reply::Bulk(dump_libraries(libraries.current(host).await.sources.values()).into())
        }
        ("list", options) => list(options, &*libraries.current(host).await)?,
        ("stats", _) => stats(scripts, &shared.hub, &*libraries.current(host).await),
        ("kill", _) => kill(ScriptKind::Function, scripts, host).await,
        ("help", _) => spec.help(),
        (name, _) => error_reply(format!(
            "unknown subcommand or wrong number of arguments for '{name}'. Try FUNCTION HELP."
        )),
    })
}

/// Kills the slow scripts of one kind on all nodes. Succeeds if any node had one.
async fn kill<H: Host>(kind: ScriptKind, scripts: &Scripts, host: &H) -> Reply {
    let local = scripts.running.kill(kind);
    let replies = Broadcast::Kill(kind).send(host).await;
    let others = replies.into_iter().filter(|reply| *reply != Reply::Null);
    let rank = |reply: &Reply| (reply.is_error(), *reply == NOT_BUSY);
    (others.chain([local]).min_by_key(rank)).unwrap_or(NOT_BUSY)
}

/// Returns the libraries that a FUNCTION subcommand removes and adds; `None` if it changes nothing.
async fn parse_change<'a, H: Host>(
    name: &str,
    args: &'a [Bytes],
) -> Result<Option<(Removal<'a>, Vec<Library>)>, Reply> {
    Ok(Some(match (name, args) {
        ("load", [options @ .., code]) => {
            let removal = load_policy(options)?;
            (removal, libraries::load::<H>(vec![code.clone()]).await?)
        }
        ("restore", [payload, policy @ ..]) if policy.len() <= 1 => {
            let removal = restore_policy(policy.first())?;
            let sources = read_libraries(payload).map_err(|error| match error {
                DumpError::Corrupt => error_reply("DUMP payload version or checksum are wrong"),
                DumpError::ElementTooLarge => {
                    error_reply("the function libraries in the payload are too large")
                }
                _ => error_reply("given type is not a function"),
            })?;
            (removal, libraries::load::<H>(sources).await?)
        }
        // No library has an empty name.
        ("delete", [name]) => (
            Removal::One(str::from_utf8(name).unwrap_or_default()),
            Vec::new(),
        ),
        ("flush", mode) if is_flush_mode(mode) => (Removal::All, Vec::new()),
        _ => return Ok(None),
    }))
}

/// Lets the later scripts of a transaction use what a queued SCRIPT or FUNCTION command defines. The command itself runs
/// after the commit, and reports any error then.
pub async fn stage<H: Host>(
    session: SessionCommand,
    args: &[Bytes],
    staged: &mut Option<Arc<LoadedLibraries>>,
    scripts: &Scripts,
    host: &H,
) {
    let Ok(spec) = subcommand(args) else {
        return;
    };
    if let (SessionCommand::Script, "load", [_, _, body]) = (session, spec.name, args) {
        // This only fills the cache, as an EVAL in the transaction would.
        let _reported_later = scripts.cache.load::<H>(body, CacheOrigin::Load).await;
    } else if session == SessionCommand::Function
        && let Ok(Some((removal, added))) = parse_change::<H>(spec.name, &args[2..]).await
    {
        let before = match staged {
            Some(staged) => Arc::clone(staged),
            None => scripts.libraries.current(host).await,
        };
        if let Ok(after) = before.preview::<H>(removal, &added).await {
            *staged = Some(Arc::new(after));
        }
    }
}

/// Removes the quotes around a library's name in an error. Redis quotes it for FUNCTION LOAD, but not for RESTORE.
fn strip_quotes(error: Reply) -> Reply {
    match error {
        Reply::Error(text) if text.starts_with("ERR Library") => {
            Reply::Error(text.replace('\'', "").into())
        }
        other => other,
    }
}

fn load_policy(options: &[Bytes]) -> Result<Removal<'static>, Reply> {
    match options.iter().find(|option| !is_keyword(option, "replace")) {
        Some(unknown) => Err(error_reply(format!(
            "Unknown option given: {}",
            unknown.escape_ascii()
        ))),
        None if options.is_empty() => Ok(Removal::Nothing),
        None => Ok(Removal::Replaced),
    }
}

fn restore_policy(arg: Option<&Bytes>) -> Result<Removal<'static>, Reply> {
    match arg {
        None => Ok(Removal::Nothing),
        Some(arg) if is_keyword(arg, "append") => Ok(Removal::Nothing),
        Some(arg) if is_keyword(arg, "replace") => Ok(Removal::Replaced),
        Some(arg) if is_keyword(arg, "flush") => Ok(Removal::All),
        Some(_) => Err(error_reply(
            "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        )),
    }
}

fn list(options: &[Bytes], loaded: &LoadedLibraries) -> Result<Reply, Reply> {
    let (mut with_code, mut glob) = (false, None);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        if is_keyword(option, "withcode") && !with_code {
            with_code = true;
        } else if is_keyword(option, "libraryname") && glob.is_none() {
            let missing = || error_reply("library name argument was not given");
            glob = Some(options.next().ok_or_else(missing)?.to_ascii_lowercase());
        } else {
            let option = option.escape_ascii();
            return Err(error_reply(format!("Unknown argument {option}")));
        }
    }
    let glob = glob.as_deref().unwrap_or(b"*");
    let libraries = (loaded.by_name.iter())
        .filter(|(name, _)| pattern::matches(glob, name.to_ascii_lowercase().as_bytes()))
        .map(|(_, library)| describe(library, with_code));
    Ok(Reply::Array(libraries.collect()))
}

fn describe(library: &Library, with_code: bool) -> Reply {
    let functions = library.functions().iter().map(|function| {
        let description = function.description.clone();
        let flags = function
            .flags
            .names()
            .map(|name| Reply::Simple(name.into()));
        map_reply([
            ("name", Reply::text(function.name.clone())),
            ("description", description.map_or(Reply::Null, Reply::Bulk)),
            ("flags", Reply::Set(flags.collect())),
        ])
    });
    let common = [
        ("library_name", Reply::text(library.name())),
        ("engine", Reply::fixed(ENGINE)),
        ("functions", Reply::Array(functions.collect())),
    ];
    let code = with_code.then(|| ("library_code", Reply::Bulk(library.code().clone())));
    map_reply(common.into_iter().chain(code))
}

fn stats(scripts: &Scripts, hub: &Hub, loaded: &LoadedLibraries) -> Reply {
    let oldest = scripts.running.oldest(ScriptKind::Function);
    let running = oldest.map_or(Reply::Null, |run| {
        let command = run.args.iter().cloned().map(Reply::Bulk);
        map_reply([
            ("name", Reply::Bulk(run.args[1].clone())),
            ("command", Reply::Array(command.collect())),
            ("duration_ms", int_reply(run.elapsed(hub).as_millis())),
        ])
    });
    let (libraries, functions) = loaded.counts();
    let counts = map_reply([
        ("libraries_count", int_reply(libraries)),
        ("functions_count", int_reply(functions)),
    ]);
    map_reply([
        ("running_script", running),
        ("engines", map_reply([(ENGINE, counts)])),
    ])
}
