//! Scripts on their way to the leader of their keys' range, which runs them for the node of their client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_cluster::ring::driver::ImportResult;
use trilith_redis::command::Reply;

use super::code::{Code, FUNCTION_NOT_FOUND};
use super::invocation::{Context, HEAD_WORDS};
use super::{Caller, Invocation};
use crate::Host;
use crate::live::Setting;
use crate::script_state::cache::SentBy;
use crate::script_state::libraries;
use crate::shared::Shared;

/// A script up to this length is always sent with its text, which costs less than being asked for it.
const SHORT_SCRIPT_BYTES: usize = 256;

const MALFORMED: Reply = Reply::error(
    "ERR the leader cannot decode this script call, and nothing was written: check that all nodes run the same version",
);
const UNKNOWN_USER: Reply =
    Reply::error("NOPERM the leader does not know this user, and nothing was written");

#[derive(Serialize, Deserialize)]
pub(super) struct Exported {
    source: Source,
    /// The client's words, with a script's digest in place of its text.
    words: Vec<Bytes>,
    key_count: usize,
    database: u8,
    /// `None` where every client may do everything.
    user: Option<String>,
    time_limit: Duration,
    memory_bytes: usize,
    is_monitored: bool,
    is_full: bool,
}

/// Where the leader finds the code.
#[derive(Serialize, Deserialize)]
enum Source {
    /// In its script cache.
    Cache,
    Script(Bytes),
    /// In its cluster map, from this version on.
    Map(u64),
    Library(Bytes),
}

pub(super) fn export<H: Host>(invocation: &Invocation<H>, with_code: bool) -> Bytes {
    let mut words = invocation.words.clone();
    let source = match &invocation.code {
        Code::Script(program) => {
            words[1] = Bytes::copy_from_slice(program.sha().as_bytes());
            match with_code || program.body().len() <= SHORT_SCRIPT_BYTES {
                true => Source::Script(Bytes::copy_from_slice(program.body())),
                false => Source::Cache,
            }
        }
        Code::Function {
            library,
            map_version,
            ..
        } => match map_version {
            Some(version) if !with_code => Source::Map(*version),
            _ => Source::Library(library.code().clone()),
        },
    };
    let context = &invocation.context;
    let exported = Exported {
        source,
        words,
        key_count: invocation.key_count,
        database: context.database,
        user: (context.identity.as_ref()).map(|identity| identity.name().into()),
        time_limit: context.time_limit,
        memory_bytes: context.memory_bytes,
        is_monitored: context.is_monitored,
        is_full: context.is_full,
    };
    // The flag comes last, because nodes before 0.3.0 neither send nor expect it.
    let encoded = postcard::to_allocvec(&(exported, context.is_tracked));
    encoded.unwrap_or_default().into()
}

/// Rebuilds a script that another node has exported. Must run within tokio.
pub async fn import<H: Host>(exported: &[u8], shared: &Arc<Shared<H>>, host: &H) -> ImportResult {
    match try_import(exported, shared, host).await {
        Ok(Some(invocation)) => ImportResult::Script(Arc::new(invocation)),
        Ok(None) => ImportResult::NeedsCode,
        Err(reply) => ImportResult::Rejected(reply),
    }
}

async fn try_import<H: Host>(
    exported: &[u8],
    shared: &Arc<Shared<H>>,
    host: &H,
) -> Result<Option<Invocation<H>>, Reply> {
    let (exported, rest): (Exported, _) =
        postcard::take_from_bytes(exported).map_err(|_| MALFORMED)?;
    let arguments = exported.words.len().checked_sub(HEAD_WORDS);
    if arguments < Some(exported.key_count)
        || exported.database >= trilith_redis::command::DATABASES
    {
        return Err(MALFORMED);
    }
    let Some(code) = find(exported.source, &exported.words[1], shared, host).await? else {
        return Ok(None);
    };
    let identity = |name: String| shared.hub.access.delegated(&name).ok_or(UNKNOWN_USER);
    let context = Context {
        database: exported.database,
        identity: exported.user.map(identity).transpose()?,
        time_limit: exported.time_limit,
        // The memory is this node's.
        memory_bytes: (exported.memory_bytes).min(shared.live.size(Setting::ScriptMemoryLimit)),
        is_monitored: exported.is_monitored,
        is_full: exported.is_full,
        is_tracked: postcard::from_bytes(rest).unwrap_or(false),
    };
    let caller = Arc::new(Caller::new(shared, None, host.clone()));
    Invocation::of(code, exported.words, exported.key_count, context, caller).map(Some)
}

/// The code of a digest or function name; `None` if the other node has to send it.
async fn find<H: Host>(
    source: Source,
    name: &[u8],
    shared: &Shared<H>,
    host: &H,
) -> Result<Option<Code>, Reply> {
    let scripts = &shared.scripts;
    Ok(match (source, scripts.cache.get(name)) {
        (Source::Cache, cached) | (Source::Script(_), cached @ Some(_)) => cached.map(Code::Script),
        (Source::Script(body), None) => Some(Code::Script(
            scripts.cache.load::<H>(&body, SentBy::Eval).await?,
        )),
        (Source::Map(version), _) => {
            let loaded = scripts.libraries.current(host).await;
            match loaded.version >= version {
                true => Some(Code::function_in(&loaded, name, Some(loaded.version))?),
                false => None,
            }
        }
        (Source::Library(code), _) => {
            let library = libraries::load::<H>(vec![code])
                .await?
                .pop()
                .ok_or(MALFORMED)?;
            let mut functions = library.functions().iter();
            let index = functions.position(|it| it.name.as_bytes().eq_ignore_ascii_case(name));
            Some(Code::Function {
                index: index.ok_or(FUNCTION_NOT_FOUND)?,
                library: Arc::new(library),
                map_version: None,
            })
        }
    })
}
