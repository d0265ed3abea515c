//! Fuzz entry point. No input may cause a panic or a disproportionate allocation.

use super::window::{READ_BYTES, Window};
use super::{Item, Reader};
use trilith_store::{Object, Result, storage};

/// Reads a whole file with a large and a small read size, and asserts that the results match. Returns the number of keys.
pub async fn read<R: storage::Reader>(reader: R) -> Result<u64> {
    let small = count_keys(reader.clone(), 1).await;
    let large = count_keys(reader, READ_BYTES).await;
    match (&small, &large) {
        (Ok(small), Ok(large)) => assert_eq!(small, large),
        (Err(small), Err(large)) => assert_eq!(small.to_string(), large.to_string()),
        _ => panic!("with small reads {small:?}, with large reads {large:?}"),
    }
    large
}

async fn count_keys<R: storage::Reader>(reader: R, read_bytes: usize) -> Result<u64> {
    let len = reader.len();
    let object = Object::Archive("dump.rdb".into());
    let mut file = Reader::from_window(Window::new(reader, object, read_bytes)).await?;
    let mut keys = 0;
    let mut last_offset = 0;
    while let Some(item) = file.next().await? {
        if let Item::Entry { offset, .. }
        | Item::LongString { offset, .. }
        | Item::Collection { offset, .. }
        | Item::Unsupported { offset, .. } = item
        {
            assert!(last_offset < offset, "offsets increase");
            last_offset = offset;
            keys += 1;
        }
        // Alternate between decoding and skipping collections.
        if keys % 2 == 1 {
            let mut pieces = file.pieces();
            while let Some(mut piece) = pieces.next().await? {
                piece.remove_expired(pieces.deadlines(), 1 << 40);
                piece.commands(&"key".into());
            }
        }
        assert!(file.offset() <= len, "read past the end of the file");
    }
    assert!(file.file_end().is_some(), "the end of the file is recorded");
    Ok(keys)
}
