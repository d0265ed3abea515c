//! Another password for the user `default` where the present one is lost: by a file in a node's directory.
//!
//! A user who may write there has the data anyway, and users of other machines cannot. The node takes the password at
//! once, so that it can be operated whatever has become of the others, and has the cluster take it, for all nodes. Then
//! the file is gone.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith::ring::meta::{Proposal, UserChange};
use trilith_frontend::access::adopt_users;
use trilith_session::access::{DEFAULT_USER, UsersStatus, default_user_rules, random_password};

use super::file;
#[cfg(feature = "operate")]
use crate::files::durable::rename_durably;
use crate::server::Member;
use crate::server::process::SystemHost;
use crate::server::shared::Shared;
use crate::sys;

/// The file's name, which no object of a store has.
const NAME: &str = "password.reset";

/// How often a node looks whether there is one, and how often it tries to have the cluster take it.
const EVERY: Duration = Duration::from_secs(1);

/// Random bits of a password that is made here.
#[cfg(feature = "operate")]
const BITS: usize = 128;

/// What was asked for.
#[cfg(feature = "operate")]
#[derive(Debug)]
pub(crate) struct Request {
    /// The new password.
    pub password: String,
    /// The file that says so.
    pub path: PathBuf,
}

/// Asks the node whose directory this is for another password of the user `default`: this one, or a random one.
///
/// # Errors
/// The directory has no node's data, or nothing can be written there.
#[cfg(feature = "operate")]
pub(crate) fn request_password(data: &Path, password: Option<String>) -> io::Result<Request> {
    if !data.join("META").exists() {
        return Err(io::Error::new(
            io::ErrorKind::NotFound,
            "not a Trilith data directory",
        ));
    }
    let password = match password {
        Some(password) => password,
        None => random_password(&SystemHost::new(), BITS)
            .ok_or_else(|| io::Error::other("the system random number generator failed"))?,
    };
    let path = data.join(NAME);
    let new = path.with_extension("new");
    // Whatever has the name may be another file as well.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = sys::create_private(&new)?;
    writeln!(
        file,
        "user {DEFAULT_USER} {}",
        default_user_rules(password.as_bytes())
    )?;
    // The node has to read it, whichever user runs this.
    sys::give_to_owner_of(data, &file)?;
    file.sync_all()?;
    rename_durably(&new, &path)?;
    Ok(Request { password, path })
}

/// Whether a node is asked to replace the password.
pub(super) fn is_asked(data: &Path) -> bool {
    matches!(read(&data.join(NAME)), Some(Ok(_)))
}

/// The rules that a file asks for; `None` if there is none.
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

/// Does what such a file asks for, whenever there is one. For ever.
pub(super) async fn follow(member: &Member, shared: &Shared) {
    let path = shared.extension.config.data.join(NAME);
    let mut mistake = None;
    loop {
        let Ok(request) = member.dir.run(|_| Ok(read(&path))) else {
            // A file at that path is meant for another node.
            return;
        };
        match request {
            Some(Ok(rules)) => {
                if let Err(error) = carry_out(member, shared, &path, &rules).await {
                    tracing::error!(
                        path = %path.display(), %error,
                        "cannot remove the password reset file; delete it, or a restart resets the password again"
                    );
                    return;
                }
            }
            Some(Err(what)) if mistake.as_ref() != Some(&what) => {
                tracing::error!("cannot reset the password: {what}");
                mistake = Some(what);
            }
            _ => {}
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Replaces the default user's rules here, then everywhere. Fails if the file cannot be removed in the end.
async fn carry_out(member: &Member, shared: &Shared, path: &Path, rules: &str) -> io::Result<()> {
    tracing::warn!(
        path = %path.display(),
        "resetting the default user's password: effective on this node now, and on the others once the cluster \
         accepts the change"
    );
    shared
        .hub
        .access
        .set_default_override(Some(rules.to_owned()));
    match shared.hub.access.is_loaded() {
        true => adopt_users(member, shared, UsersStatus::Cached),
        // Of the others nothing is known yet.
        false => shared
            .hub
            .set_users(UsersStatus::Cached, 0, Default::default()),
    }
    while !is_taken(member, rules).await {
        tokio::time::sleep(EVERY).await;
    }
    shared.hub.access.set_default_override(None);
    adopt_users(member, shared, UsersStatus::Cached);
    tracing::warn!("the default user's password was reset on all nodes");
    match member.dir.run(|dir| dir.remove_file(NAME.as_ref())) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Proposes these rules for the default user to the cluster. Returns whether it has taken them.
async fn is_taken(member: &Member, rules: &str) -> bool {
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
