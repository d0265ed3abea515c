//! File names of objects. They match the native storage's, so that each can open the other's stores.

use trilith_store::Object;

const ARCHIVE: &str = "archive/";

pub(super) fn name_of(object: &Object) -> String {
    match object {
        Object::Table(id) => format!("{id:06}.table"),
        Object::Segment(id) => format!("{id:06}.segment"),
        Object::Archive(name) => format!("{ARCHIVE}{name}"),
    }
}

/// Parses a file name. Returns `None` for a file that does not belong to the store.
pub(super) fn object_of(name: &str) -> Option<Object> {
    if let Some(name) = name.strip_prefix(ARCHIVE) {
        let object = Object::Archive(name.into());
        return object.check_name().is_ok().then_some(object);
    }
    let (stem, extension) = name.split_once('.')?;
    let id = stem.parse().ok()?;
    // Accept only the canonical, zero-padded name: `12` and `+00012` do not belong to the store.
    if format!("{id:06}") != stem {
        return None;
    }
    match extension {
        "table" => Some(Object::Table(id)),
        "segment" => Some(Object::Segment(id)),
        _ => None,
    }
}
