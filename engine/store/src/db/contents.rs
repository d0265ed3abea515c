//! Reconciles the storage's objects with the manifest when a store is opened.

use crate::archive::{AOF_MANIFEST, RDB_FILE};
use crate::log::is_uninitialised;
use crate::lsm::manifest::Manifest;
use crate::sorted::{SortedSet, sort_cold};
use crate::{Contents, Error, ErrorKind, Object, Result, Runtime, Storage};

fn missing(detail: &str, object: Object) -> Error {
    Error::new(ErrorKind::Missing, "opening the store", detail).on(object)
}

/// Returns the manifest for a new store. Fails if the storage already contains data or an archive.
pub(super) fn new_manifest<R: Runtime>(contents: &Contents, runtime: &R) -> Result<Manifest> {
    let objects = || contents.objects.iter().map(|(object, _)| object);
    if let Some(object) = objects().find(|object| !matches!(object, Object::Archive(_))) {
        let detail = "found data but no manifest; restore the manifest or recover from an archive";
        return Err(missing(detail, object.clone()));
    }
    let archive = [AOF_MANIFEST, RDB_FILE].map(|name| Object::Archive(name.into()));
    if let Some(object) = objects().find(|object| archive.contains(object)) {
        let detail = "found an archive but no manifest; recover from the archive";
        return Err(missing(detail, object.clone()));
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
    manifest.next_object = ids.fold(manifest.next_object.saturating_sub(1), u64::max) + 1;
}

/// Returns the WAL segments to replay, in order, excluding those that were never initialised.
pub(super) async fn segments_to_replay<S: Storage>(
    storage: &S,
    contents: &Contents,
    manifest: &Manifest,
) -> Result<Vec<u64>> {
    let live_segment = |(object, _): &(Object, u64)| match *object {
        Object::Segment(id) if id >= manifest.log_start => Some(id),
        _ => None,
    };
    let mut segments: Vec<u64> = contents.objects.iter().filter_map(live_segment).collect();
    sort_cold(&mut segments, Ord::cmp);
    if let Some(&first) = segments.first()
        && first != manifest.log_start
        && manifest.ranges.iter().any(|range| range.applied_index > 0)
        && manifest.log_synced.segment == manifest.log_start
    {
        let segment = Object::Segment(manifest.log_start);
        return Err(missing("WAL segment not found", segment));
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
    let synced = manifest.log_synced;
    if initialised.is_empty() && synced.segment >= manifest.log_start && synced.offset > 0 {
        return Err(missing("WAL not found", Object::Segment(synced.segment)));
    }
    Ok(initialised)
}

/// Returns the objects that neither the manifest nor the WAL references: leftovers of work interrupted by a crash.
pub(super) fn orphans(contents: &Contents, manifest: &Manifest, segments: &[u64]) -> Vec<Object> {
    let tables = SortedSet::from_vec(manifest.file_ids().collect());
    let is_orphan = |object: &&Object| match object {
        Object::Table(id) => !tables.contains(id),
        Object::Segment(id) => !segments.contains(id),
        Object::Archive(_) => false,
    };
    let objects = contents.objects.iter().map(|(object, _)| object);
    objects.filter(is_orphan).cloned().collect()
}

fn object_id(object: &Object) -> u64 {
    match object {
        Object::Table(id) | Object::Segment(id) => *id,
        Object::Archive(_) => 0,
    }
}
