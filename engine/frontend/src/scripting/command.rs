//! The commands SCRIPT and FUNCTION.

use std::sync::Arc;

use bytes::Bytes;
use trilith_lua::{Function, Library};
use trilith_redis::archive::rdb::{DumpError, dump_libraries, read_libraries};
use trilith_redis::command::{Reply, Session, pattern, subcommand};
use trilith_session::Hub;

use crate::Host;
use crate::Shared;
use crate::broadcast::Broadcast;
use crate::script_state::cache::SentBy;
use crate::script_state::libraries::{self, Loaded, Removes};
use crate::script_state::running::{Kind, NOT_BUSY};
use crate::script_state::{Scripts, failed};

const ENGINE: &str = "LUA";

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn is_flush_mode(words: &[Bytes]) -> bool {
    words.len() <= 1 && words.iter().all(|how| is(how, "sync") || is(how, "async"))
}

fn fields(pairs: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    let pairs = pairs
        .into_iter()
        .map(|(name, value)| (Reply::fixed(name), value));
    Reply::Map(pairs.collect())
}

fn number(number: impl TryInto<i64>) -> Reply {
    Reply::Int(number.try_into().unwrap_or(i64::MAX))
}

/// Answers SCRIPT; `words` are all of it.
pub async fn answer_script<H: Host>(
    words: &[Bytes],
    scripts: &Scripts,
    host: &H,
) -> Result<Reply, Reply> {
    let row = subcommand(words)?;
    Ok(match (row.name, &words[2..]) {
        ("load", [body]) => {
            let program = scripts.cache.load::<H>(body, SentBy::Load).await?;
            let load = Broadcast::LoadScript(body.clone());
            load.send_if_standalone(host).await;
            Reply::text(program.sha())
        }
        ("exists", digests) => {
            let exists = |digest: &Bytes| Reply::Int(scripts.cache.get(digest).is_some().into());
            Reply::Array(digests.iter().map(exists).collect())
        }
        ("flush", how) if is_flush_mode(how) => {
            scripts.cache.flush();
            Broadcast::FlushScripts.send_if_standalone(host).await;
            Reply::OK
        }
        ("flush", _) => failed("SCRIPT FLUSH only support SYNC|ASYNC option"),
        ("kill", _) => kill(Kind::Script, scripts, host).await,
        ("debug", [mode]) if is(mode, "no") => Reply::OK,
        ("debug", [mode]) if is(mode, "yes") || is(mode, "sync") => {
            failed("script debugging is not supported")
        }
        ("debug", _) => failed("Use SCRIPT DEBUG YES/SYNC/NO"),
        _ => row.help(),
    })
}

/// Answers FUNCTION; `words` are all of it.
pub async fn answer_function<H: Host>(
    words: &[Bytes],
    shared: &Shared<H>,
    host: &H,
) -> Result<Reply, Reply> {
    let row = subcommand(words)?;
    let scripts = &shared.scripts;
    let libraries = &scripts.libraries;
    if let Some((removes, added)) = change_of::<H>(row.name, &words[2..]).await? {
        let changed = libraries.change(removes, &added, host).await;
        return match row.name {
            "load" => changed.map(|()| Reply::text(added[0].name())),
            "restore" => changed.map(|()| Reply::OK).map_err(unquoted),
            _ => changed.map(|()| Reply::OK),
        };
    }
    Ok(match (row.name, &words[2..]) {
        ("flush", [_]) => failed("FUNCTION FLUSH only supports SYNC|ASYNC option"),
        ("dump", _) => {
            Reply::Bulk(dump_libraries(libraries.current(host).await.codes.values()).into())
        }
        ("list", options) => list(options, &*libraries.current(host).await)?,
        ("stats", _) => stats(scripts, &shared.hub, &*libraries.current(host).await),
        ("kill", _) => kill(Kind::Function, scripts, host).await,
        ("help", _) => row.help(),
        (name, _) => failed(format!(
            "unknown subcommand or wrong number of arguments for '{name}'. Try FUNCTION HELP."
        )),
    })
}

/// Ends the slow scripts of one kind on all nodes. It succeeds if any node had one.
async fn kill<H: Host>(kind: Kind, scripts: &Scripts, host: &H) -> Reply {
    let here = scripts.running.kill(kind);
    let replies = Broadcast::Kill(kind).send(host).await;
    let others = replies.into_iter().filter(|reply| *reply != Reply::Null);
    let rank = |reply: &Reply| (reply.is_error(), *reply == NOT_BUSY);
    (others.chain([here]).min_by_key(rank)).unwrap_or(NOT_BUSY)
}

/// What a subcommand of FUNCTION removes and adds; `None` if it changes nothing.
async fn change_of<'a, H: Host>(
    name: &str,
    arguments: &'a [Bytes],
) -> Result<Option<(Removes<'a>, Vec<Library>)>, Reply> {
    Ok(Some(match (name, arguments) {
        ("load", [options @ .., code]) => {
            let removes = load_policy(options)?;
            (removes, libraries::load::<H>(vec![code.clone()]).await?)
        }
        ("restore", [payload, policy @ ..]) if policy.len() <= 1 => {
            let removes = restore_policy(policy.first())?;
            let codes = read_libraries(payload).map_err(|error| match error {
                DumpError::Corrupt => failed("DUMP payload version or checksum are wrong"),
                DumpError::ElementTooLarge => {
                    failed("the function libraries in the payload are too large")
                }
                _ => failed("given type is not a function"),
            })?;
            (removes, libraries::load::<H>(codes).await?)
        }
        // No library has an empty name.
        ("delete", [name]) => (
            Removes::One(str::from_utf8(name).unwrap_or_default()),
            Vec::new(),
        ),
        ("flush", how) if is_flush_mode(how) => (Removes::All, Vec::new()),
        _ => return Ok(None),
    }))
}

/// Lets the later scripts of a transaction use what a queued SCRIPT or FUNCTION command defines. The command itself runs
/// after the commit, and reports any error then.
pub async fn stage<H: Host>(
    session: Session,
    words: &[Bytes],
    staged: &mut Option<Arc<Loaded>>,
    scripts: &Scripts,
    host: &H,
) {
    let Ok(row) = subcommand(words) else {
        return;
    };
    if let (Session::Script, "load", [_, _, body]) = (session, row.name, words) {
        // This only fills the cache, as an EVAL in the transaction would.
        let _reported_later = scripts.cache.load::<H>(body, SentBy::Load).await;
    } else if session == Session::Function
        && let Ok(Some((removes, added))) = change_of::<H>(row.name, &words[2..]).await
    {
        let before = match staged {
            Some(staged) => Arc::clone(staged),
            None => scripts.libraries.current(host).await,
        };
        if let Ok(after) = before.preview::<H>(removes, &added).await {
            *staged = Some(Arc::new(after));
        }
    }
}

/// Redis quotes a library's name in the errors of LOAD, and not in those of RESTORE.
fn unquoted(refusal: Reply) -> Reply {
    match refusal {
        Reply::Error(text) if text.starts_with("ERR Library") => {
            Reply::Error(text.replace('\'', "").into())
        }
        other => other,
    }
}

fn load_policy(options: &[Bytes]) -> Result<Removes<'static>, Reply> {
    match options.iter().find(|option| !is(option, "replace")) {
        Some(unknown) => Err(failed(format!(
            "Unknown option given: {}",
            unknown.escape_ascii()
        ))),
        None if options.is_empty() => Ok(Removes::Nothing),
        None => Ok(Removes::Replaced),
    }
}

fn restore_policy(word: Option<&Bytes>) -> Result<Removes<'static>, Reply> {
    match word {
        None => Ok(Removes::Nothing),
        Some(word) if is(word, "append") => Ok(Removes::Nothing),
        Some(word) if is(word, "replace") => Ok(Removes::Replaced),
        Some(word) if is(word, "flush") => Ok(Removes::All),
        Some(_) => Err(failed(
            "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        )),
    }
}

fn list(options: &[Bytes], loaded: &Loaded) -> Result<Reply, Reply> {
    let (mut with_code, mut glob) = (false, None);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        if is(option, "withcode") && !with_code {
            with_code = true;
        } else if is(option, "libraryname") && glob.is_none() {
            let given = options
                .next()
                .ok_or_else(|| failed("library name argument was not given"))?;
            glob = Some(given.to_ascii_lowercase());
        } else {
            return Err(failed(format!(
                "Unknown argument {}",
                option.escape_ascii()
            )));
        }
    }
    let glob = glob.as_deref().unwrap_or(b"*");
    let wanted = loaded
        .by_name
        .iter()
        .filter(|(name, _)| pattern::matches(glob, name.to_ascii_lowercase().as_bytes()));
    Ok(Reply::Array(
        wanted
            .map(|(_, library)| describe(library, with_code))
            .collect(),
    ))
}

fn describe(library: &Library, with_code: bool) -> Reply {
    let function = |function: &Function| {
        let flags = function
            .flags
            .names()
            .map(|name| Reply::Simple(name.into()));
        fields([
            ("name", Reply::text(function.name.clone())),
            (
                "description",
                function
                    .description
                    .clone()
                    .map_or(Reply::Null, Reply::Bulk),
            ),
            ("flags", Reply::Set(flags.collect())),
        ])
    };
    let always = [
        ("library_name", Reply::text(library.name())),
        ("engine", Reply::fixed(ENGINE)),
        (
            "functions",
            Reply::Array(library.functions().iter().map(function).collect()),
        ),
    ];
    let code = with_code.then(|| ("library_code", Reply::Bulk(library.code().clone())));
    fields(always.into_iter().chain(code))
}

fn stats(scripts: &Scripts, hub: &Hub, loaded: &Loaded) -> Reply {
    let running = scripts
        .running
        .oldest(Kind::Function)
        .map_or(Reply::Null, |run| {
            fields([
                ("name", Reply::Bulk(run.words[1].clone())),
                (
                    "command",
                    Reply::Array(run.words.iter().cloned().map(Reply::Bulk).collect()),
                ),
                ("duration_ms", number(run.elapsed(hub).as_millis())),
            ])
        });
    let (libraries, functions) = loaded.counts();
    let counts = fields([
        ("libraries_count", number(libraries)),
        ("functions_count", number(functions)),
    ]);
    fields([
        ("running_script", running),
        ("engines", fields([(ENGINE, counts)])),
    ])
}
