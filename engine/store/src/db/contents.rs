//! Compares what the storage contains with what the manifest names, when a store is opened.

use crate::archive::{AOF_MANIFEST, DUMP};
use crate::log::is_unbegun;
use crate::lsm::manifest::Manifest;
use crate::sorted::{SortedSet, sort_cold};
use crate::{Contents, Error, ErrorKind, Object, Result, Runtime, Storage};

/// The manifest of a store that is yet to be made.
pub(super) fn new_store<R: Runtime>(contents: &Contents, runtime: &R) -> Result<Manifest> {
    let ours = |object: &&(Object, u64)| !matches!(object.0, Object::Archive(_));
    if let Some((object, _)) = contents.objects.iter().find(ours) {
        return Err(Error::new(
            ErrorKind::Missing,
            "opening the store",
            "found data but no manifest; restore the manifest or recover from an archive",
        )
        .on(object.clone()));
    }
    let archive = [AOF_MANIFEST, DUMP].map(|name| Object::Archive(name.into()));
    let archived = |object: &&(Object, u64)| archive.contains(&object.0);
    if let Some((object, _)) = contents.objects.iter().find(archived) {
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

/// Makes sure that no object's number is given out again.
pub(super) fn note_objects(contents: &Contents, manifest: &mut Manifest) {
    let objects = contents.objects.iter().map(|(object, _)| number_of(object));
    manifest.next_object = objects
        .max()
        .unwrap_or(0)
        .max(manifest.next_object.saturating_sub(1))
        + 1;
}

/// The segments to replay, in order. Those that were never begun are not among them.
pub(super) async fn segments_of<S: Storage>(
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
    // A crash may bring back what the last opening removed, so they need not be at the end. Should one of them have
    // held records after all, positions and indexes will not follow each other.
    let mut begun = Vec::with_capacity(segments.len());
    for segment in segments {
        let reader = storage.open(Object::Segment(segment)).await?;
        if !is_unbegun(&reader, segment, manifest.store_id).await? {
            begun.push(segment);
        }
    }
    let segments = begun;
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

/// Objects that neither the manifest nor the log needs: leftovers of work that a crash cut short.
pub(super) fn orphans(contents: &Contents, manifest: &Manifest, segments: &[u64]) -> Vec<Object> {
    let tables = SortedSet::of(manifest.file_ids().collect());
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

fn number_of(object: &Object) -> u64 {
    match object {
        Object::Table(id) | Object::Segment(id) => *id,
        Object::Archive(_) => 0,
    }
}
