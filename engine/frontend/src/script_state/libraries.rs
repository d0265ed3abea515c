//! Libraries of functions. Their code is in the cluster's map, so it is durable and the same on every node; a node loads
//! what has changed when it next needs a function.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_cluster::ring::meta::{LibraryChange, Proposal};
use trilith_lua::Library;
use trilith_redis::command::Reply;
use trilith_store::fifo_lock::FifoLock;
use trilith_store::{ErrorKind, Runtime as _};

use super::failed;
use crate::Platform;
use crate::wait::{RetryWindow, sleep};

/// The code of all libraries, at most: the map is written and sent whole with each change.
const CODE_BYTES_MAX: usize = 1 << 20;
/// How often a change is tried that another has come before, and the pause for news of that one.
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_millis(50);
/// When a library is tried again that could not be loaded: on a busy machine it may have run out of time.
const RETRY_AFTER: Duration = Duration::from_secs(1);

type Codes = BTreeMap<String, Bytes>;

/// See the module.
#[derive(Debug, Default)]
pub struct Libraries {
    loaded: RwLock<Arc<Loaded>>,
    /// One connection loads for all.
    loading: FifoLock,
}

/// The libraries of one version of the map.
#[derive(Debug, Default)]
pub struct Loaded {
    pub(crate) version: u64,
    retry_at: Option<Duration>,
    pub(crate) codes: Codes,
    pub(crate) by_name: BTreeMap<String, Arc<Library>>,
    /// The library and the index of each function, by its name in lower case.
    functions: BTreeMap<Vec<u8>, (Arc<Library>, usize)>,
}

/// Which of the present libraries a change removes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Removes<'a> {
    Nothing,
    /// Those with the names of new ones.
    Replaced,
    One(&'a str),
    All,
}

impl Libraries {
    /// Those of the newest map that is known here.
    pub async fn current<H: Platform>(&self, host: &H) -> Arc<Loaded> {
        let now = || host.store().db().runtime().monotonic();
        let last = || Arc::clone(&self.loaded.read());
        let view = host.view();
        let map = view.map.as_ref();
        let Some(map) = map.filter(|map| !last().is_current(map.version, now)) else {
            return last();
        };
        let _loading = self.loading.acquire().await;
        let (before, version) = (last(), map.version);
        if version >= before.version && !before.is_current(version, now) {
            let began = now();
            let codes = map.libraries.clone().into_iter().collect();
            if let Ok(loaded) =
                H::off_thread(move || Ok(before.reload(version, codes, began))).await
            {
                *self.loaded.write() = Arc::new(loaded);
            }
        }
        last()
    }

    /// Removes and adds libraries, on all nodes: all of that or nothing.
    pub(crate) async fn change<H: Platform>(
        &self,
        removes: Removes<'_>,
        added: &[Library],
        host: &H,
    ) -> Result<(), Reply> {
        let window = RetryWindow::open(host);
        for attempt in 0..ATTEMPTS {
            let present = self.current(host).await;
            let changes = differences(&present.codes, &present.edited(removes, added)?);
            if changes.is_empty() {
                return Ok(());
            }
            // The first attempt may have spent the time on loading the present libraries.
            if attempt > 0 && window.is_over(host) {
                break;
            }
            match host.propose(Proposal::Libraries(changes)).await {
                Err(error) if error.kind() == ErrorKind::Invalid => sleep(host, PAUSE).await,
                proposed => return proposed.map_err(|error| Reply::from(&error)),
            }
        }
        Err(failed(
            "function libraries are being modified concurrently; try again",
        ))
    }
}

impl Loaded {
    /// How many libraries there are, and how many functions.
    pub fn counts(&self) -> (usize, usize) {
        (self.by_name.len(), self.functions.len())
    }

    /// The size of the libraries' source code.
    pub fn code_bytes(&self) -> usize {
        self.codes.values().map(Bytes::len).sum()
    }

    pub(crate) fn function(&self, name: &[u8]) -> Option<(Arc<Library>, usize)> {
        self.functions.get(&name.to_ascii_lowercase()).cloned()
    }

    /// The libraries as they would be after a change, which is not made.
    pub(crate) async fn preview<H: Platform>(
        self: Arc<Self>,
        removes: Removes<'_>,
        added: &[Library],
    ) -> Result<Self, Reply> {
        let codes = self.edited(removes, added)?;
        H::off_thread(move || Ok(self.reload(self.version, codes, Duration::ZERO))).await
    }

    fn is_current(&self, version: u64, now: impl FnOnce() -> Duration) -> bool {
        self.version >= version && self.retry_at.is_none_or(|at| now() < at)
    }

    fn reload(&self, version: u64, codes: Codes, now: Duration) -> Self {
        let mut next = Self {
            version,
            codes,
            ..Self::default()
        };
        for (name, code) in &next.codes {
            let same = self
                .by_name
                .get(name)
                .filter(|library| library.code() == code);
            match same
                .cloned()
                .map_or_else(|| Library::load(code).map(Arc::new), Ok)
            {
                Ok(library) => {
                    for (index, function) in library.functions().iter().enumerate() {
                        let name = function.name.as_bytes().to_ascii_lowercase();
                        next.functions.insert(name, (Arc::clone(&library), index));
                    }
                    next.by_name.insert(name.clone(), library);
                }
                Err(reply) => {
                    tracing::warn!(library = name, ?reply, "cannot load function library");
                    next.retry_at = Some(now + RETRY_AFTER);
                }
            }
        }
        next
    }

    /// The code of all libraries after a change, or why that is refused.
    fn edited(&self, removes: Removes<'_>, added: &[Library]) -> Result<Codes, Reply> {
        let mut codes = self.codes.clone();
        match removes {
            Removes::Nothing => {}
            Removes::Replaced => codes.retain(|name, _| added.iter().all(|new| new.name() != name)),
            Removes::One(name) => {
                codes
                    .remove(name)
                    .ok_or_else(|| failed("Library not found"))?;
            }
            Removes::All => codes.clear(),
        }
        let kept = codes.keys().filter_map(|name| self.by_name.get(name));
        let functions = kept.flat_map(|library| library.functions());
        let mut taken: BTreeSet<_> = functions
            .map(|function| function.name.to_ascii_lowercase())
            .collect();
        for library in added {
            let name = library.name();
            if codes
                .insert(name.to_owned(), library.code().clone())
                .is_some()
            {
                return Err(failed(format!("Library '{name}' already exists")));
            }
            for function in library.functions() {
                if !taken.insert(function.name.to_ascii_lowercase()) {
                    return Err(failed(format!("Function {} already exists", function.name)));
                }
            }
        }
        if !added.is_empty() {
            check_size(codes.values())?;
        }
        Ok(codes)
    }
}

/// Runs the code of new libraries, to learn their names and functions.
pub(crate) async fn load<H: Platform>(codes: Vec<Bytes>) -> Result<Vec<Library>, Reply> {
    check_size(codes.iter())?;
    H::off_thread(move || codes.iter().map(|code| Library::load(code)).collect()).await
}

fn check_size<'a>(codes: impl Iterator<Item = &'a Bytes>) -> Result<(), Reply> {
    if codes.map(Bytes::len).sum::<usize>() > CODE_BYTES_MAX {
        return Err(failed(format!(
            "total size of all function libraries exceeds the limit of {CODE_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn differences(before: &Codes, after: &Codes) -> Vec<LibraryChange> {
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
