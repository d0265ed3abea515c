//! Checks and advice on the permissions of files that contain secrets.
//!
//! In a container, such a file often belongs to another user: Docker Compose keeps the owner of the host's file, and
//! Kubernetes makes it root. `chmod 600` would lock the process out, so the advice depends on the owner.

use std::path::Path;

/// Warns if unrelated users have access to a secret.
#[cfg(unix)]
pub(crate) fn warn_if_too_permissive(file: &Path) {
    // systemd restricts this directory to the service, and the mode bits of its files reflect an access control list.
    let credentials = std::env::var_os("CREDENTIALS_DIRECTORY").filter(|path| !path.is_empty());
    if credentials.is_some_and(|directory| file.starts_with(directory)) {
        return;
    }
    if let Some(access) = FileAccess::of(file).filter(FileAccess::is_too_permissive) {
        tracing::warn!(
            file = %file.display(),
            "credentials file is accessible to other users; {}",
            access.advice()
        );
    }
}

#[cfg(not(unix))]
pub(crate) fn warn_if_too_permissive(_file: &Path) {}

/// Returns advice on making `file` readable, if its permissions deny read access.
#[cfg(unix)]
pub(crate) fn advice_if_unreadable(file: &Path) -> Option<String> {
    let access = rustix::fs::access(file, rustix::fs::Access::READ_OK);
    let is_denied = access == Err(rustix::io::Errno::ACCESS);
    Some(FileAccess::of(file).filter(|_| is_denied)?.advice())
}

#[cfg(not(unix))]
pub(crate) fn advice_if_unreadable(_file: &Path) -> Option<String> {
    None
}

/// A file's permissions, and the identity of the process that reads it.
#[cfg(unix)]
#[derive(Clone, Copy)]
struct FileAccess {
    mode: u32,
    file_uid: u32,
    file_gid: u32,
    process_uid: u32,
    process_gid: u32,
    /// Whether the process is a member of the file's group.
    is_in_group: bool,
}

#[cfg(unix)]
impl FileAccess {
    const ROOT_ID: u32 = 0;
    const GROUP_READ: u32 = 0o040;

    fn of(file: &Path) -> Option<Self> {
        use rustix::process::{getegid, geteuid, getgroups};
        use std::os::unix::fs::MetadataExt;
        let metadata = file.metadata().ok()?;
        let mut groups = getgroups().into_iter().flatten().chain([getegid()]);
        Some(Self {
            mode: metadata.mode(),
            file_uid: metadata.uid(),
            file_gid: metadata.gid(),
            process_uid: geteuid().as_raw(),
            process_gid: getegid().as_raw(),
            is_in_group: groups.any(|group| group.as_raw() == metadata.gid()),
        })
    }

    fn is_too_permissive(&self) -> bool {
        // Kubernetes's `fsGroup` grants the group read access even if the process is root.
        let is_shared_by_root = self.file_uid == Self::ROOT_ID && self.file_gid != Self::ROOT_ID;
        let is_shared =
            self.is_in_group && (self.file_uid != self.process_uid || is_shared_by_root);
        let allowed = if is_shared { Self::GROUP_READ } else { 0 };
        self.mode & 0o077 & !allowed != 0
    }

    /// Returns advice on granting access to this process, but not to unrelated users.
    fn advice(&self) -> String {
        let (owner, user, group) = (self.file_uid, self.process_uid, self.process_gid);
        if user == owner || user == Self::ROOT_ID {
            return "set its mode with chmod 600".to_owned();
        }
        format!(
            "it belongs to UID {owner} and this process runs as UID {user}, so share it through the group with \
             `chgrp {group}` and `chmod 640` (with Docker, on the host's file; in Kubernetes, set `fsGroup: {group}` \
             and `defaultMode: 0440`)"
        )
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// Returns a file's access for a process that runs as the container image's user and group.
    fn in_container(file_uid: u32, file_gid: u32, mode: u32) -> FileAccess {
        FileAccess {
            mode,
            file_uid,
            file_gid,
            process_uid: 10001,
            process_gid: 10001,
            is_in_group: file_gid == 10001,
        }
    }

    #[test]
    fn group_access_is_accepted_only_if_the_process_needs_it() {
        for (uid, gid, mode, is_open) in [
            (0, 10001, 0o440, false),
            (1000, 10001, 0o640, false),
            (10001, 10001, 0o600, false),
            (10001, 10001, 0o640, true),
            (1000, 10001, 0o660, true),
            (1000, 1000, 0o640, true),
            (0, 10001, 0o644, true),
        ] {
            let access = in_container(uid, gid, mode);
            assert_eq!(access.is_too_permissive(), is_open, "{uid}:{gid} {mode:o}");
        }
        let as_root = FileAccess {
            process_uid: 0,
            ..in_container(0, 10001, 0o440)
        };
        assert!(!as_root.is_too_permissive());
    }

    #[test]
    fn the_advice_keeps_the_file_readable() {
        let owned = in_container(10001, 10001, 0o644).advice();
        assert!(owned.contains("chmod 600"), "{owned}");
        let mounted = in_container(1000, 1000, 0o644).advice();
        assert!(mounted.contains("`chgrp 10001` and `chmod 640`"));
        assert!(!mounted.contains("chmod 600"), "{mounted}");
    }
}
