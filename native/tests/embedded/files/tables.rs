//! Tests with more tables than the limit on open tables.

use trilith_server::files::{FileReader, set_max_open_tables};

use super::*;

/// Far more than the limit on open tables.
const TABLE_COUNT: u64 = 40;

/// Creates and opens tables that each contain their own ID.
fn open_readers(storage: &FileStorage) -> Vec<FileReader> {
    set_max_open_tables(4);
    let reader = |id: u64| {
        put(storage, Object::Table(id), &id.to_le_bytes());
        block_on(storage.open(Object::Table(id))).unwrap()
    };
    (0..TABLE_COUNT).map(reader).collect()
}

fn assert_readable(readers: &[FileReader]) {
    for (id, reader) in (0_u64..).zip(readers) {
        let bytes = run_nonblocking(reader.read_at(0, 8)).unwrap();
        assert_eq!(bytes, id.to_le_bytes()[..]);
    }
}

fn count_table_files(directory: &Path) -> usize {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let is_table = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().contains(".table");
    entries.filter(is_table).count()
}

fn remove_all(storage: &FileStorage) {
    block_on(storage.remove((0..TABLE_COUNT).map(Object::Table).collect())).unwrap();
}

#[test]
#[cfg(target_os = "linux")]
fn the_open_table_limit_also_applies_to_removed_tables() {
    let (directory, storage) = temp_storage();
    let root = directory.path().canonicalize().unwrap();
    let assert_few_are_open = || {
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let files = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
        let open = files.filter(|file| file.starts_with(&root)).count() as u64;
        assert!(open < TABLE_COUNT / 2, "{open}");
    };
    let readers = open_readers(&storage);
    assert_readable(&readers);
    assert_few_are_open();
    remove_all(&storage);
    assert_readable(&readers);
    assert_few_are_open();
}

#[test]
fn closed_tables_stay_readable_after_removal_until_their_readers_are_dropped() {
    let (directory, storage) = temp_storage();
    let readers = open_readers(&storage);
    put(&storage, Object::Table(0), b"another table");
    block_on(storage.replace(Object::Table(1), Object::Table(2))).unwrap();
    remove_all(&storage);
    assert_fails(read(&storage, Object::Table(3)), ErrorKind::Missing);
    assert_readable(&readers);
    drop(readers);
    assert_eq!(count_table_files(directory.path()), 0);
}

#[test]
fn removed_tables_left_by_a_crash_are_cleaned_up() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("000012.table.7.removed"), b"x").unwrap();
    let (_storage, contents) = load_storage(directory.path());
    assert!(contents.objects.is_empty());
    assert_eq!(count_table_files(directory.path()), 0);
}
