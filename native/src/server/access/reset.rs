//! Resets a lost password of the user `default`, through a file in a node's data directory.
//!
//! Anyone who can write there already has access to the data, and remote users cannot. The node applies the password
//! immediately, so that it can be administered regardless of the other nodes. It then proposes the password to the cluster,
//! and deletes the file.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_cluster::ring::meta::{Proposal, UserChange};
use trilith_frontend::access::adopt_users;
use trilith_session::access::{DEFAULT_USER, UsersStatus, default_user_rules, random_password};

use super::file;
#[cfg(feature = "operate")]
use crate::embedded::files::durable::rename_durably;
use crate::embedded::sys;
use crate::server::Member;
use crate::server::process::SystemHost;
use crate::server::shared::Shared;

/// The name of the reset file, which does not collide with any file of a store.
const RESET_FILE: &str = "password.reset";

/// How often a node checks for the reset file, and retries proposing the password.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The entropy of a generated password.
#[cfg(feature = "operate")]
const PASSWORD_BITS: usize = 128;

/// A password reset that has been written to a data directory.
#[cfg(feature = "operate")]
#[derive(Debug)]
pub(crate) struct ResetRequest {
    pub password: String,
    pub path: PathBuf,
}

/// Writes a reset file to the data directory `data`, with `password` or else a random one.
///
/// # Errors
/// `data` is not a data directory, or is not writable.
#[cfg(feature = "operate")]
pub(crate) fn request_password_reset(
    data: &Path,
    password: Option<String>,
) -> io::Result<ResetRequest> {
    if !data.join("META").exists() {
        let message = "not a Trilith data directory";
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    let password = match password {
        Some(password) => password,
        None => random_password(&SystemHost::new(), PASSWORD_BITS)
            .ok_or_else(|| io::Error::other("the system random number generator failed"))?,
    };
    let path = data.join(RESET_FILE);
    let temp_path = path.with_extension("new");
    // Remove any existing temporary file, which could be a link to another file.
    match fs::remove_file(&temp_path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = sys::create_private(&temp_path)?;
    let rules = default_user_rules(password.as_bytes());
    writeln!(file, "user {DEFAULT_USER} {rules}")?;
    // The node must be able to read the file, whichever user runs this command.
    sys::chown_to_dir_owner(data, &file)?;
    file.sync_all()?;
    rename_durably(&temp_path, &path)?;
    Ok(ResetRequest { password, path })
}

/// Whether the data directory contains a valid reset file.
pub(super) fn is_requested(data: &Path) -> bool {
    matches!(read(&data.join(RESET_FILE)), Some(Ok(_)))
}

/// Reads the default user's rules from a reset file. Returns `None` if the file does not exist.
fn read(path: &Path) -> Option<Result<String, String>> {
    if !path.exists() {
        return None;
    }
    let users = file::read(path);
    Some(users.and_then(|users| {
        let rules = users.get(DEFAULT_USER).cloned();
        rules.ok_or_else(|| format!("{} does not define user '{DEFAULT_USER}'", path.display()))
    }))
}

/// Polls for the reset file, and applies it whenever it appears.
pub(super) async fn poll(member: &Member, shared: &Shared) {
    let path = shared.extension.config.data.join(RESET_FILE);
    let mut last_error = None;
    loop {
        let Ok(request) = member.dir.run(|_| Ok(read(&path))) else {
            // The data directory was removed or moved, so a file at that path belongs to another node.
            return;
        };
        match request {
            Some(Ok(rules)) => {
                if let Err(error) = apply_reset(member, shared, &path, &rules).await {
                    tracing::error!(
                        path = %path.display(), %error,
                        "cannot remove the password reset file; delete it, or a restart resets the password again"
                    );
                    return;
                }
            }
            Some(Err(message)) if last_error.as_ref() != Some(&message) => {
                tracing::error!("cannot reset the password: {message}");
                last_error = Some(message);
            }
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Replaces the default user's rules on this node, and then in the cluster. Fails if the reset file cannot be removed
/// afterwards.
async fn apply_reset(member: &Member, shared: &Shared, path: &Path, rules: &str) -> io::Result<()> {
    tracing::warn!(
        path = %path.display(),
        "resetting the default user's password: effective on this node now, and on the others once the cluster \
         accepts the change"
    );
    let hub = &shared.hub;
    hub.access.set_default_override(Some(rules.to_owned()));
    match hub.access.is_loaded() {
        true => adopt_users(member, shared, UsersStatus::Cached),
        // The other users have not been loaded yet.
        false => hub.set_users(UsersStatus::Cached, 0, Default::default()),
    }
    while !propose_rules(member, rules).await {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    hub.access.set_default_override(None);
    adopt_users(member, shared, UsersStatus::Cached);
    tracing::warn!("the default user's password was reset on all nodes");
    match member.dir.run(|dir| dir.remove_file(RESET_FILE.as_ref())) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Proposes `rules` for the default user. Returns whether the cluster accepted them.
async fn propose_rules(member: &Member, rules: &str) -> bool {
    let Some(map) = member.view().map.clone() else {
        return false;
    };
    let change = UserChange {
        name: DEFAULT_USER.to_owned(),
        before: map.users.get(DEFAULT_USER).cloned(),
        after: Some(rules.to_owned()),
    };
    let proposed = member.propose(Proposal::Users(vec![change])).await;
    if let Err(error) = &proposed {
        tracing::info!(%error, "cannot store the new password in the cluster, retrying");
    }
    proposed.is_ok()
}
