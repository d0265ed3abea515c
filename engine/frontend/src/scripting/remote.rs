//! Encodes and decodes script calls that are forwarded from the client's node to the leader of their keys' range.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_cluster::ring::driver::ImportResult;
use trilith_redis::command::{DATABASES, Reply};

use super::code::{Code, FUNCTION_NOT_FOUND};
use super::invocation::{Context, LEADING_ARGS};
use super::{Caller, Invocation};
use crate::live_settings::Setting;
use crate::script_state::{CacheOrigin, libraries};
use crate::{Host, Shared};

/// A script up to this length is always sent with its source, which costs less than a round trip on a cache miss.
const SHORT_SCRIPT_BYTES: usize = 256;

const MALFORMED: Reply = Reply::error(
    "ERR the leader cannot decode this script call, and nothing was written: check that all nodes run the same version",
);
const UNKNOWN_USER: Reply =
    Reply::error("NOPERM the leader does not know this user, and nothing was written");

#[derive(Serialize, Deserialize)]
pub(super) struct ExportedCall {
    source: Source,
    /// The client's arguments, with a script's digest in place of its source.
    args: Vec<Bytes>,
    key_count: usize,
    database: u8,
    /// `None` if ACLs restrict no client.
    user: Option<String>,
    time_limit: Duration,
    memory_bytes: usize,
    is_monitored: bool,
    is_full: bool,
}

/// Where the leader finds the code.
#[derive(Serialize, Deserialize)]
enum Source {
    /// The leader's script cache.
    Cache,
    Script(Bytes),
    /// The leader's cluster map, at this version or later.
    Map(u64),
    Library(Bytes),
}

pub(super) fn export<H: Host>(invocation: &Invocation<H>, with_code: bool) -> Bytes {
    let mut args = invocation.args.clone();
    let source = match &invocation.code {
        Code::Script(program) => {
            args[1] = Bytes::copy_from_slice(program.sha().as_bytes());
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
    let exported = ExportedCall {
        source,
        args,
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

/// Rebuilds a script that another node has exported. In the native server, this must run within tokio.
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
    let (exported, rest): (ExportedCall, _) =
        postcard::take_from_bytes(exported).map_err(|_| MALFORMED)?;
    let arg_count = exported.args.len().checked_sub(LEADING_ARGS);
    if arg_count < Some(exported.key_count) || exported.database >= DATABASES {
        return Err(MALFORMED);
    }
    let Some(code) = find(exported.source, &exported.args[1], shared, host).await? else {
        return Ok(None);
    };
    let identity = |name: String| {
        shared
            .hub
            .access
            .delegated_identity(&name)
            .ok_or(UNKNOWN_USER)
    };
    let context = Context {
        database: exported.database,
        identity: exported.user.map(identity).transpose()?,
        time_limit: exported.time_limit,
        // The script uses this node's memory, so this node's limit applies too.
        memory_bytes: (exported.memory_bytes)
            .min(shared.settings.get_usize(Setting::ScriptMemoryLimit)),
        is_monitored: exported.is_monitored,
        is_full: exported.is_full,
        is_tracked: postcard::from_bytes(rest).unwrap_or(false),
    };
    let caller = Arc::new(Caller::new(shared, None, host.clone()));
    Invocation::from_parts(code, exported.args, exported.key_count, context, caller).map(Some)
}

/// Resolves a digest or function name to its code; `None` if the forwarding node must send the code.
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
            scripts.cache.load::<H>(&body, CacheOrigin::Eval).await?,
        )),
        (Source::Map(version), _) => {
            let loaded = scripts.libraries.current(host).await;
            match loaded.version >= version {
                true => Some(Code::function_in(&loaded, name, Some(loaded.version))?),
                false => None,
            }
        }
        (Source::Library(code), _) => {
            let mut loaded = libraries::load::<H>(vec![code]).await?;
            let library = loaded.pop().ok_or(MALFORMED)?;
            let mut functions = library.functions().iter();
            let index =
                functions.position(|function| function.name.as_bytes().eq_ignore_ascii_case(name));
            Some(Code::Function {
                index: index.ok_or(FUNCTION_NOT_FOUND)?,
                library: Arc::new(library),
                map_version: None,
            })
        }
    })
}
