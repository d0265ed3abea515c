//! The small JSON files that a node keeps beside its store. Each is replaced as a whole.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith::Durability;

use crate::files::{DataDir, NODE_FILES};
use crate::sys::OpenMode;

/// Reads the file `name`.json in `data`. Returns `None` if it is missing or, with a warning about `what`, invalid.
pub(crate) fn read<T: DeserializeOwned>(data: &Path, name: &str, what: &str) -> Option<T> {
    let path = data.join(format!("{name}.json"));
    let parsed = serde_json::from_slice(&fs::read(&path).ok()?);
    let warn = |error: &_| tracing::warn!(path = %path.display(), %error, "cannot parse {what}");
    parsed.inspect_err(warn).ok()
}

/// Replaces the file `name`.json atomically. Only the node's user can read it.
pub(crate) fn write(
    dir: &DataDir,
    name: &str,
    value: &impl Serialize,
    to: Durability,
) -> io::Result<()> {
    write_bytes(dir, name, &serde_json::to_vec_pretty(value)?, to)
}

/// Copies the files that exist to a copy of their store. Without its lineage, the other members would take a directory
/// that has merely been moved for an older copy.
#[cfg(feature = "operate")]
pub(crate) fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    let to = DataDir::open(to)?;
    for name in NODE_FILES {
        match fs::read(from.join(format!("{name}.json"))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            bytes => write_bytes(&to, name, &bytes?, Durability::Synced)?,
        }
    }
    Ok(())
}

fn write_bytes(dir: &DataDir, name: &str, bytes: &[u8], to: Durability) -> io::Result<()> {
    debug_assert!(NODE_FILES.contains(&name), "{name} is not in NODE_FILES");
    let (draft, name) = (format!("{name}.new"), format!("{name}.json"));
    let mut file = dir.run(|dir| dir.open_file(draft.as_ref(), OpenMode::CreatePrivate))?;
    file.write_all(bytes)?;
    if to == Durability::Synced {
        file.sync_all()?;
    }
    dir.run(|dir| {
        dir.rename(draft.as_ref(), name.as_ref())?;
        match to {
            Durability::Synced => dir.sync(".".as_ref()),
            Durability::Written => Ok(()),
        }
    })
}
