//! Tests of checkpoints: independent copies of a store.

use super::*;

#[test]
fn a_checkpoint_is_an_independent_store() {
    let (directory, storage) = temp_storage();
    put(&storage, Object::Table(1), b"table");
    put(&storage, archive("dumps/dump.rdb"), b"dump");
    let mut log = block_on(storage.create(Object::Segment(2))).unwrap();
    let len = log.append(b"log").unwrap();
    write(&mut log, b" and more", Written);

    let to = directory.path().join("copies/first");
    let objects = vec![
        (Object::Table(1), 5),
        (Object::Segment(2), len),
        (archive("dumps/dump.rdb"), 2),
    ];
    fs::create_dir_all(&to).unwrap();
    block_on(storage.checkpoint(to.clone(), objects.clone(), Bytes::from_static(b"copy"))).unwrap();

    write(&mut log, b" again", Written);
    let (copy, contents) = load_storage(&to);
    assert_eq!(contents.meta.as_deref(), Some(&b"copy"[..]));
    assert_eq!(contents.objects, objects);
    assert_eq!(read(&copy, Object::Table(1)).unwrap(), "table");
    assert_eq!(read(&copy, Object::Segment(2)).unwrap(), "log");
    put(&copy, Object::Table(1), b"changed in the copy");
    assert_eq!(read(&storage, Object::Table(1)).unwrap(), "table");
}

#[test]
fn a_checkpoint_overwrites_nothing() {
    let (directory, storage) = temp_storage();
    let to = directory.path().join("copy");
    fs::create_dir(&to).unwrap();
    fs::write(to.join("precious"), b"x").unwrap();
    let checkpoint = |to: &Path| block_on(storage.checkpoint(to.into(), Vec::new(), Bytes::new()));
    assert_fails(checkpoint(&to), ErrorKind::Invalid);
    assert_fails(checkpoint(&to.join("precious")), ErrorKind::Invalid);

    let half_built = directory.path().join("next.new");
    fs::create_dir(&half_built).unwrap();
    fs::write(half_built.join("000001.table"), b"left by a crash").unwrap();
    checkpoint(&directory.path().join("next")).unwrap();
    assert!(!half_built.exists());

    let unrelated = directory.path().join("third.new");
    fs::create_dir(&unrelated).unwrap();
    fs::write(unrelated.join("precious"), b"x").unwrap();
    assert_fails(
        checkpoint(&directory.path().join("third")),
        ErrorKind::Invalid,
    );
    assert!(unrelated.join("precious").exists());
}

#[test]
fn a_checkpoint_of_missing_data_fails_and_cleans_up() {
    let (directory, storage) = temp_storage();
    put(&storage, Object::Table(1), b"table");
    let to = directory.path().join("copy");
    let objects = vec![(Object::Table(1), 6)];
    let result = block_on(storage.checkpoint(to.clone(), objects, Bytes::new()));
    assert_fails(result, ErrorKind::Corrupt);
    assert!(!to.exists() && !directory.path().join("copy.new").exists());
}
