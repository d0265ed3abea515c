//! The small JSON files that a node keeps beside its store. Each is replaced atomically.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith::Durability;

use crate::embedded::files::{DataDir, NODE_FILES};
use crate::embedded::sys::OpenMode;

/// Reads `name`.json in `data`. Returns `None` if the file is missing or invalid; the latter is logged with `label`.
pub(crate) fn read<T: DeserializeOwned>(data: &Path, name: &str, label: &str) -> Option<T> {
    let path = data.join(format!("{name}.json"));
    let parsed = serde_json::from_slice(&fs::read(&path).ok()?);
    let warn = |error: &_| tracing::warn!(path = %path.display(), %error, "cannot parse {label}");
    parsed.inspect_err(warn).ok()
}

/// Replaces the file `name`.json atomically. Only the node's user can read it.
pub(crate) fn write(
    dir: &DataDir,
    name: &str,
    value: &impl Serialize,
    durability: Durability,
) -> io::Result<()> {
    write_bytes(dir, name, &serde_json::to_vec_pretty(value)?, durability)
}

/// Copies the existing node files to a copy of the store. Without the lineage file, the other members would mistake a
/// directory that was only moved for a stale copy.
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

fn write_bytes(dir: &DataDir, name: &str, bytes: &[u8], durability: Durability) -> io::Result<()> {
    debug_assert!(NODE_FILES.contains(&name), "{name} is not in NODE_FILES");
    let (temp_name, name) = (format!("{name}.new"), format!("{name}.json"));
    let mut file = dir.run(|dir| dir.open_file(temp_name.as_ref(), OpenMode::CreatePrivate))?;
    file.write_all(bytes)?;
    if durability == Durability::Synced {
        file.sync_all()?;
    }
    dir.run(|dir| {
        dir.rename(temp_name.as_ref(), name.as_ref())?;
        match durability {
            Durability::Synced => dir.sync(".".as_ref()),
            Durability::Written => Ok(()),
        }
    })
}
