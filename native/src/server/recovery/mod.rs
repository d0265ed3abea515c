//! Opening a node's store, and recovering it from its archive where it is lost or damaged, if that is wanted.

mod alone;
mod report;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use trilith::archive::aof::names;
use trilith::archive::{ArchiveOptions, RDB_FILE};
use trilith::restore::{self, Libraries, Progress, Recovery, Report};
use trilith::ring::driver::{DriverOptions, OpenedStore};
use trilith::ring::meta::{ClusterMap, Proposal, UserChange};
use trilith::{Error, ErrorKind, Object, Options, Reader as _, Runtime, Storage as _};

use super::config::{Config, RecoverWhen};
use crate::alone::{self as node, to_be_loaded};
use crate::failure::{CHECK_DISK, Failure, diagnose};
use crate::files::folder::Folder;
use crate::files::{DataDir, Exchange, go_on};
use crate::last_map;
use crate::timestamp;
use crate::{FileStorage, NativeRuntime};

/// Where a store's archive lies in its directory.
const ARCHIVE: &str = "archive";
/// What the folders are called, before the time, that hold what was laid aside.
const ASIDE: &str = "condemned";
/// How often it is said how far it is.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// A store that is open.
pub(super) struct Ready {
    pub store: OpenedStore<FileStorage, NativeRuntime>,
    pub dir: Arc<DataDir>,
    /// What is to be said if it was recovered.
    pub recovered: Option<String>,
}

/// Opens the store that `config` names. `founding` is what a node begins with whose store is recovered: it founds a
/// cluster of its own.
///
/// # Errors
/// Why it cannot be opened; if there is an archive, what it has and how the store is recovered from it.
pub(super) async fn open(config: &Config, founding: &DriverOptions) -> Result<Ready, Failure> {
    let of_open = |error: Error| Failure::of_open(&error, &config.data);
    if go_on(&config.data).map_err(of_open)? {
        tracing::warn!("completed an interrupted recovery from the archive");
    }
    match try_to_open(config, &founding.store).await {
        Ok(ready) => Ok(ready),
        Err(error) => instead(config, founding, error).await,
    }
}

/// Opens what is recovered instead of a store that is lost or damaged, as `error` says.
///
/// # Errors
/// As [`open`].
pub(super) async fn instead(
    config: &Config,
    founding: &DriverOptions,
    error: Error,
) -> Result<Ready, Failure> {
    let of_open = |error: Error| Failure::of_open(&error, &config.data);
    let archive = config.data.join(ARCHIVE);
    if !is_lost(&error) || !has_archive(&archive).await {
        return Err(of_open(error));
    }
    let lost = Lost {
        config,
        error,
        archive,
    };
    alone::check(config, &lost.what())?;
    if config.recover_from_archive.is_none() {
        return Err(lost.could_be_recovered().await);
    }
    let report = lost.recover(founding).await?;
    for line in report.lines() {
        tracing::warn!("{}", line.trim());
    }
    let ready = try_to_open(config, &founding.store)
        .await
        .map_err(of_open)?;
    Ok(Ready {
        recovered: Some(report),
        ..ready
    })
}

/// Whether a store that has failed since it was opened is to be recovered. Says so where it could be.
pub(super) async fn is_due(config: &Config, error: &Error) -> bool {
    let could_be = is_lost(error)
        && has_archive(&config.data.join(ARCHIVE)).await
        && alone::check(config, "").is_ok();
    if could_be && config.recover_from_archive.is_none() {
        tracing::error!(
            "the store is corrupt; restart with --recover-from-archive=verify to recover it from its archive"
        );
    }
    could_be && config.recover_from_archive.is_some()
}

fn is_lost(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Missing)
}

/// Opens the store, and reads all of it before if that is wanted.
async fn try_to_open(config: &Config, options: &Options) -> trilith::Result<Ready> {
    let open = |options: Options| async {
        let storage = FileStorage::new(&config.data);
        let store = OpenedStore::open(storage.clone(), NativeRuntime::new(), options).await?;
        trilith::Result::Ok((store, storage.data_dir()?))
    };
    if config.recover_from_archive == Some(RecoverWhen::Verify) {
        tracing::info!("verifying the store");
        // The archive is left as it is until it is known whether it is needed.
        let archive = ArchiveOptions::default();
        let store = open(Options {
            archive,
            warm_restart_every: None,
            ..options.clone()
        });
        let (store, _) = store.await?;
        let verified = store.verify().await;
        let closed = store.close().await;
        if let Some(problem) = verified?.problems.into_iter().next() {
            return Err(problem);
        }
        closed?;
    }
    let (store, dir) = open(options.clone()).await?;
    store.await_archive().await;
    Ok(Ready {
        store,
        dir,
        recovered: None,
    })
}

/// Whether there is anything that a store could be recovered from.
async fn has_archive(archive: &Path) -> bool {
    let folder = Folder::new(archive);
    for object in [names::manifest(), Object::Archive(RDB_FILE.into())] {
        if folder.open(object).await.is_ok_and(|file| !file.is_empty()) {
            return true;
        }
    }
    false
}

/// A store that does not open, and has an archive.
struct Lost<'a> {
    config: &'a Config,
    error: Error,
    archive: PathBuf,
}

impl Lost<'_> {
    fn what(&self) -> String {
        let data = self.config.data.display();
        if self.config.data.join("META").exists() {
            return format!("the store in \"{data}\" is corrupt: {}", self.error);
        }
        format!("the store in \"{data}\" is missing, but its archive exists")
    }

    /// What is said if no recovery was asked for.
    async fn could_be_recovered(&self) -> Failure {
        let data = self.config.data.display();
        match self.look().await {
            Ok(recovery) => {
                let until = match recovery.until() {
                    Some(second) => format!("is complete up to {}", timestamp::show(second)),
                    None => "does not record how recent it is".to_owned(),
                };
                Failure::new(
                    format!("{}; the archive {until}", self.what()),
                    format!(
                        "to recover, run `trilith serve --data {data} --recover-from-archive`; the existing files \
                         are moved to a subdirectory, not deleted"
                    ),
                )
            }
            Err(failure) => failure,
        }
    }

    async fn look(&self) -> Result<Recovery<Folder>, Failure> {
        tracing::info!("reading the archive");
        let looked = Recovery::inspect(Folder::new(&self.archive), teller("reading")).await;
        match looked {
            Ok(Some(recovery)) => Ok(recovery),
            Ok(None) => Err(Failure::of_open(&self.error, &self.config.data)),
            Err(error) => Err(self.hopeless(&error)),
        }
    }

    fn hopeless(&self, error: &Error) -> Failure {
        let data = self.config.data.display();
        let (cause, advice) = diagnose(error);
        let remedy = match error.kind() {
            ErrorKind::Full => {
                "free disk space and restart the node: recovery needs room for a second copy of the data; nothing \
                 was changed"
                    .to_owned()
            }
            ErrorKind::Invalid => format!(
                "to restore only the supported data, run `trilith restore --from {data} --skip-unsupported --into \
                 NEW`"
            ),
            _ => match advice {
                Some(advice) => format!("{advice}; nothing was changed"),
                None => format!(
                    "run `trilith check-archive {data}` to see which files are intact, or restore from a backup; \
                     nothing was changed"
                ),
            },
        };
        Failure::new(
            format!(
                "{}; recovery from the archive also failed: {cause}",
                self.what()
            ),
            remedy,
        )
    }

    /// Makes a store of the archive, and puts it into the place of what is there. What is to be said of it.
    async fn recover(&self, founding: &DriverOptions) -> Result<String, Failure> {
        let of_begin = |error: Error| match error.kind() {
            ErrorKind::Locked => Failure::of_open(&error, &self.config.data),
            _ => self.hopeless(&error),
        };
        let of_finish = |error: Error| {
            let (cause, advice) = diagnose(&error);
            let advice = advice.as_deref().unwrap_or(CHECK_DISK);
            Failure::new(
                format!("cannot move the recovered store into place: {cause}"),
                format!("{advice}; recovery resumes at the next start"),
            )
        };
        tracing::warn!(error = %self.error, "recovering the store from its archive");
        let exchange = Exchange::begin(&self.config.data).map_err(of_begin)?;
        let recovery = self.look().await?;
        let map = last_map::read(&self.config.data);
        let founding = &DriverOptions {
            mode: map.as_ref().map_or(recovery.mode().await, |map| map.mode),
            ..founding.clone()
        };
        let loaded = load(&recovery, &exchange.draft(), founding, map.as_ref()).await;
        let (loaded, keys) = loaded.map_err(|error| self.hopeless(&error))?;
        let aside = aside_in(&self.config.data);
        let report = report::text(&report::Recovered {
            data: &self.config.data,
            aside: &aside,
            why: &self.error,
            recovery: &recovery,
            loaded: &loaded,
            keys,
        });
        exchange.finish(&aside, &report).map_err(of_finish)?;
        Ok(report)
    }
}

/// The proposal that gives a new map the users of an old one.
fn users_of(map: &ClusterMap) -> Proposal {
    let users = map.users.iter().map(|(name, rules)| UserChange {
        name: name.clone(),
        before: None,
        after: Some(rules.clone()),
    });
    Proposal::Users(users.collect())
}

/// Loads an archive into a new store, with the users and libraries of the last `map`; without one, with the archive's
/// libraries. Also returns how many keys the store then has.
async fn load(
    recovery: &Recovery<Folder>,
    draft: &Path,
    founding: &DriverOptions,
    map: Option<&ClusterMap>,
) -> trilith::Result<(Report, u64)> {
    let founding = DriverOptions {
        store: to_be_loaded(founding.store.clone()),
        ..founding.clone()
    };
    let node = node::open(draft, founding).await?;
    if let Some(map) = map {
        node.propose(users_of(map)).await?;
    }
    let options = restore::Options {
        now_ms: NativeRuntime::new().wall_ms(),
        ..restore::Options::default()
    };
    let loading = async {
        let mut sink = restore::NewNode::new(node.clone());
        let mut report = recovery.load(options, &mut sink, teller("loading")).await?;
        sink.finish().await?;
        if let Some(map) = map {
            report.libraries = Libraries::from_map(map);
        }
        node.propose(report.libraries.proposal()).await?;
        Ok(report)
    };
    let loaded: trilith::Result<Report> = loading.await;
    let keys = node.store().dbsize();
    let closed = node.close().await;
    let loaded = loaded?;
    closed?;
    Ok((loaded, keys))
}

/// A name for what is laid aside that nothing has yet.
fn aside_in(data: &Path) -> String {
    let moment = timestamp::show(NativeRuntime::new().wall_ms() / 1000);
    let moment: String = moment.chars().filter(char::is_ascii_alphanumeric).collect();
    let mut name = format!("{ASIDE}-{moment}");
    let mut count = 1;
    while data.join(&name).exists() {
        count += 1;
        name = format!("{ASIDE}-{moment}-{count}");
    }
    name
}

/// Says now and then how far it is.
fn teller(doing: &'static str) -> impl FnMut(Progress) + Send {
    let mut told = Instant::now();
    move |progress| {
        if told.elapsed() < TELL_EVERY {
            return;
        }
        told = Instant::now();
        let percent = progress.bytes.saturating_mul(100) / progress.total_bytes.max(1);
        tracing::info!(items = progress.items, percent, "{doing} the archive");
    }
}
