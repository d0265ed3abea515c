//! The names of the archive's files.

use trilith_store::storage::Object;

/// The directory of the AOF files.
pub const DIRECTORY: &str = "appendonlydir";
/// The common prefix of all AOF file names.
pub const STEM: &str = "appendonly.aof";
/// The extension of a manifest's file name.
pub const MANIFEST_SUFFIX: &str = ".manifest";

/// Returns the storage object of the AOF manifest.
pub fn manifest() -> Object {
    Object::Archive(crate::archive::AOF_MANIFEST.into())
}

/// Returns the manifest's file name for AOF files with the prefix `stem`.
pub fn manifest_name(stem: &str) -> String {
    format!("{stem}{MANIFEST_SUFFIX}")
}

/// Returns the name of the base file with sequence number `seq`.
pub fn base(seq: u64) -> String {
    format!("{STEM}.{seq}.base.rdb")
}

/// Returns the name of the incremental file with sequence number `seq`.
pub fn incremental(seq: u64) -> String {
    format!("{STEM}.{seq}.incr.aof")
}

/// Returns the storage object for a file in the AOF directory.
pub fn in_directory(name: &str) -> Object {
    Object::Archive(format!("{DIRECTORY}/{name}").into())
}

/// Returns the object that preserves the bytes removed when `object` is truncated at `offset`.
pub fn truncated_tail(object: &Object, offset: u64) -> Object {
    match object {
        Object::Archive(name) => Object::Archive(format!("{name}.cut-{offset}").into()),
        other => other.clone(),
    }
}
