//! Function libraries. Their code is in the cluster map, so it is durable and the same on every node. A node loads changed
//! libraries when it next needs a function.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_cluster::ring::meta::{LibraryChange, Proposal};
use trilith_lua::{Function, Library};
use trilith_redis::command::Reply;
use trilith_store::fifo_lock::FifoLock;
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{ErrorKind, Runtime as _};

use crate::wait::{RetryWindow, sleep};
use crate::{Platform, error_reply};

/// Limits the total code of all libraries, because every change writes and sends the whole cluster map.
const MAX_CODE_BYTES: usize = 1 << 20;
/// The attempt limit for a change that conflicts with a concurrent one. The delay lets the other change reach this node.
const MAX_ATTEMPTS: usize = 20;
const CONFLICT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The delay before retrying a library that failed to load: on a busy machine it may have timed out.
const LOAD_RETRY_DELAY: Duration = Duration::from_secs(1);

type Sources = SortedMap<String, Bytes>;

/// This node's function libraries, reloaded lazily when the cluster map changes.
#[derive(Debug, Default)]
pub struct Libraries {
    loaded: RwLock<Arc<LoadedLibraries>>,
    /// Locked while one connection reloads the libraries; the others wait and share the result.
    load_lock: FifoLock,
}

/// The libraries of one version of the cluster map.
#[derive(Debug, Default)]
pub struct LoadedLibraries {
    pub(crate) version: u64,
    retry_at: Option<Duration>,
    pub(crate) sources: Sources,
    pub(crate) by_name: SortedMap<String, Arc<Library>>,
    /// The library and the index of each function, by its name in lower case.
    functions: SortedMap<Vec<u8>, (Arc<Library>, usize)>,
}

/// The existing libraries that a change removes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Removal<'a> {
    Nothing,
    /// The libraries that have the same name as an added one.
    Replaced,
    One(&'a str),
    All,
}

impl Libraries {
    /// Returns the libraries of this node's newest cluster map, loading them if necessary.
    pub async fn current<H: Platform>(&self, host: &H) -> Arc<LoadedLibraries> {
        let now = || host.store().db().runtime().monotonic();
        let last = || Arc::clone(&self.loaded.read());
        let view = host.view();
        let map = view.map.as_ref();
        let Some(map) = map.filter(|map| !last().is_current(map.version, now)) else {
            return last();
        };
        let _loading = self.load_lock.acquire().await;
        let (before, version) = (last(), map.version);
        if version >= before.version && !before.is_current(version, now) {
            let start = now();
            let sources = map.libraries.clone().into_iter().collect();
            let reload = move || Ok(before.reload(version, sources, start));
            if let Ok(loaded) = H::off_thread(reload).await {
                *self.loaded.write() = Arc::new(loaded);
            }
        }
        last()
    }

    /// Atomically removes and adds libraries, on all nodes.
    pub(crate) async fn change<H: Platform>(
        &self,
        removal: Removal<'_>,
        added: &[Library],
        host: &H,
    ) -> Result<(), Reply> {
        let window = RetryWindow::open(host);
        for attempt in 0..MAX_ATTEMPTS {
            let current = self.current(host).await;
            let changes = diff(&current.sources, &current.sources_after(removal, added)?);
            if changes.is_empty() {
                return Ok(());
            }
            // Always make the first attempt, even if loading the current libraries has outlasted the retry window.
            if attempt > 0 && window.is_expired(host) {
                break;
            }
            match host.propose(Proposal::Libraries(changes)).await {
                Err(error) if error.kind() == ErrorKind::Invalid => {
                    sleep(host, CONFLICT_RETRY_DELAY).await
                }
                result => return result.map_err(|error| Reply::from(&error)),
            }
        }
        Err(error_reply(
            "function libraries are being modified concurrently; try again",
        ))
    }
}

impl LoadedLibraries {
    /// The numbers of libraries and of functions.
    pub fn counts(&self) -> (usize, usize) {
        (self.by_name.len(), self.functions.len())
    }

    /// The size of the libraries' source code.
    pub fn code_bytes(&self) -> usize {
        self.sources.values().map(Bytes::len).sum()
    }

    pub(crate) fn function(&self, name: &[u8]) -> Option<(Arc<Library>, usize)> {
        self.functions.get(&name.to_ascii_lowercase()).cloned()
    }

    /// Returns the libraries as they would be after a change, without making it.
    pub(crate) async fn preview<H: Platform>(
        self: Arc<Self>,
        removal: Removal<'_>,
        added: &[Library],
    ) -> Result<Self, Reply> {
        let sources = self.sources_after(removal, added)?;
        H::off_thread(move || Ok(self.reload(self.version, sources, Duration::ZERO))).await
    }

    fn is_current(&self, version: u64, now: impl FnOnce() -> Duration) -> bool {
        self.version >= version && self.retry_at.is_none_or(|at| now() < at)
    }

    fn reload(&self, version: u64, sources: Sources, now: Duration) -> Self {
        let mut next = Self {
            version,
            sources,
            ..Self::default()
        };
        for (name, code) in &next.sources {
            let library = match self.by_name.get(name) {
                Some(library) if library.code() == code => Ok(Arc::clone(library)),
                _ => Library::load(code).map(Arc::new),
            };
            match library {
                Ok(library) => {
                    for (index, function) in library.functions().iter().enumerate() {
                        let name = function.name.as_bytes().to_ascii_lowercase();
                        next.functions.insert(name, (Arc::clone(&library), index));
                    }
                    next.by_name.insert(name.clone(), library);
                }
                Err(reply) => {
                    tracing::warn!(library = name, ?reply, "cannot load function library");
                    next.retry_at = Some(now + LOAD_RETRY_DELAY);
                }
            }
        }
        next
    }

    /// Returns the source of all libraries after a change, or the error that rejects it.
    fn sources_after(&self, removal: Removal<'_>, added: &[Library]) -> Result<Sources, Reply> {
        let mut sources = self.sources.clone();
        match removal {
            Removal::Nothing => {}
            Removal::Replaced => {
                sources.retain(|name, _| added.iter().all(|new| new.name() != name))
            }
            Removal::One(name) => {
                let removed = sources.remove(name);
                removed.ok_or_else(|| error_reply("Library not found"))?;
            }
            Removal::All => sources.clear(),
        }
        let kept = sources.keys().filter_map(|name| self.by_name.get(name));
        let functions = kept.flat_map(|library| library.functions());
        let mut function_names: SortedSet<_> = functions
            .map(|function| function.name.to_ascii_lowercase())
            .collect();
        for library in added {
            let (name, code) = (library.name(), library.code());
            if sources.insert(name.to_owned(), code.clone()).is_some() {
                return Err(error_reply(format!("Library '{name}' already exists")));
            }
            for Function { name, .. } in library.functions() {
                if !function_names.insert(name.to_ascii_lowercase()) {
                    return Err(error_reply(format!("Function {name} already exists")));
                }
            }
        }
        if !added.is_empty() {
            check_size(sources.values())?;
        }
        Ok(sources)
    }
}

/// Runs the code of new libraries, to determine their names and functions.
pub(crate) async fn load<H: Platform>(sources: Vec<Bytes>) -> Result<Vec<Library>, Reply> {
    check_size(sources.iter())?;
    H::off_thread(move || sources.iter().map(|code| Library::load(code)).collect()).await
}

fn check_size<'a>(sources: impl Iterator<Item = &'a Bytes>) -> Result<(), Reply> {
    if sources.map(Bytes::len).sum::<usize>() > MAX_CODE_BYTES {
        return Err(error_reply(format!(
            "total size of all function libraries exceeds the limit of {MAX_CODE_BYTES} bytes"
        )));
    }
    Ok(())
}

fn diff(before: &Sources, after: &Sources) -> Vec<LibraryChange> {
    let new = after.keys().filter(|name| !before.contains_key(*name));
    let changes = before.keys().chain(new).map(|name| LibraryChange {
        name: name.clone(),
        before: before.get(name).cloned(),
        after: after.get(name).cloned(),
    });
    changes
        .filter(|change| change.before != change.after)
        .collect()
}
