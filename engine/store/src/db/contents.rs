//! Reconciles the storage's objects with the manifest when a store is opened.

use crate::archive::{AOF_MANIFEST, RDB_FILE};
use crate::log::is_uninitialised;
use crate::lsm::manifest::Manifest;
use crate::sorted::{SortedSet, sort_cold};
use crate::{Contents, Error, ErrorKind, Object, Result, Runtime, Storage};

/// Returns the manifest for a new store. Fails if the storage already contains data or an archive.
pub(super) fn new_manifest<R: Runtime>(contents: &Contents, runtime: &R) -> Result<Manifest> {
    let is_store_object = |object: &&(Object, u64)| !matches!(object.0, Object::Archive(_));
    if let Some((object, _)) = contents.objects.iter().find(is_store_object) {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "found data but no manifest; restore the manifest or recover from an archive",
        )
        .on(object.clone()));
    }
    let archive = [AOF_MANIFEST, RDB_FILE].map(|name| Object::Archive(name.into()));
    let is_archive = |object: &&(Object, u64)| archive.contains(&object.0);
    if let Some((object, _)) = contents.objects.iter().find(is_archive) {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "found an archive but no manifest; recover from the archive",
        )
        .on(object.clone()));
    }
    Ok(Manifest {
        store_id: u128::from(runtime.seed()) << 64 | u128::from(runtime.seed()),
        next_object: 1,
        ..Manifest::default()
    })
}

/// Advances `next_object` past all existing objects, so that no ID is reused.
pub(super) fn skip_used_ids(contents: &Contents, manifest: &mut Manifest) {
    let ids = contents.objects.iter().map(|(object, _)| object_id(object));
    manifest.next_object = ids
        .max()
        .unwrap_or(0)
        .max(manifest.next_object.saturating_sub(1))
        + 1;
}

/// Returns the WAL segments to replay, in order, excluding those that were never initialised.
pub(super) async fn segments_to_replay<S: Storage>(
    storage: &S,
    contents: &Contents,
    manifest: &Manifest,
) -> Result<Vec<u64>> {
    let mut segments: Vec<u64> = contents
        .objects
        .iter()
        .filter_map(|(object, _)| match object {
            Object::Segment(id) if *id >= manifest.log_start => Some(*id),
            _ => None,
        })
        .collect();
    sort_cold(&mut segments, Ord::cmp);
    if let Some(&first) = segments.first()
        && first != manifest.log_start
        && manifest.ranges.iter().any(|range| range.applied_index > 0)
        && manifest.log_synced.segment == manifest.log_start
    {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "WAL segment not found",
        )
        .on(Object::Segment(manifest.log_start)));
    }
    // A crash can resurrect segments that the last open removed, so uninitialised ones are not only at the end. If a
    // skipped segment did contain records, that shows as a gap in positions and indexes.
    let mut initialised = Vec::with_capacity(segments.len());
    for segment in segments {
        let reader = storage.open(Object::Segment(segment)).await?;
        if !is_uninitialised(&reader, segment, manifest.store_id).await? {
            initialised.push(segment);
        }
    }
    let segments = initialised;
    if segments.is_empty()
        && manifest.log_synced.segment >= manifest.log_start
        && manifest.log_synced.offset > 0
    {
        return Err(
            Error::new(ErrorKind::Missing, "opening the store", "WAL not found")
                .on(Object::Segment(manifest.log_synced.segment)),
        );
    }
    Ok(segments)
}

/// Returns the objects that neither the manifest nor the WAL references: leftovers of work interrupted by a crash.
pub(super) fn orphans(contents: &Contents, manifest: &Manifest, segments: &[u64]) -> Vec<Object> {
    let tables = SortedSet::from_vec(manifest.file_ids().collect());
    contents
        .objects
        .iter()
        .map(|(object, _)| object)
        .filter(|object| match object {
            Object::Table(id) => !tables.contains(id),
            Object::Segment(id) => !segments.contains(id),
            Object::Archive(_) => false,
        })
        .cloned()
        .collect()
}

fn object_id(object: &Object) -> u64 {
    match object {
        Object::Table(id) | Object::Segment(id) => *id,
        Object::Archive(_) => 0,
    }
}
