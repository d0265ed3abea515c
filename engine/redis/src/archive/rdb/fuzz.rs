//! An entry point for the fuzzer: no input may cause a panic or an allocation out of proportion.

use super::window::{READ_BYTES, Window};
use super::{Item, Reader};
use trilith_store::{Object, Result, storage};

/// A whole file, read to its end in large pieces and in small ones, with the same result; returns how many keys it has.
pub async fn read<R: storage::Reader>(reader: R) -> Result<u64> {
    let small = read_in(reader.clone(), 1).await;
    let large = read_in(reader, READ_BYTES).await;
    match (&small, &large) {
        (Ok(small), Ok(large)) => assert_eq!(small, large),
        (Err(small), Err(large)) => assert_eq!(small.to_string(), large.to_string()),
        _ => panic!("in small pieces {small:?}, in large ones {large:?}"),
    }
    large
}

async fn read_in<R: storage::Reader>(reader: R, read_bytes: usize) -> Result<u64> {
    let len = reader.len();
    let object = Object::Archive("dump.rdb".into());
    let mut file = Reader::begin(Window::new(reader, object, read_bytes)).await?;
    let mut keys = 0;
    let mut last = 0;
    while let Some(item) = file.next().await? {
        if let Item::Entry { offset, .. }
        | Item::LongString { offset, .. }
        | Item::Collection { offset, .. }
        | Item::Unsupported { offset, .. } = item
        {
            assert!(last < offset, "offsets go forward");
            last = offset;
            keys += 1;
        }
        // Collections are decoded and skipped in turn.
        if keys % 2 == 1 {
            let mut pieces = file.pieces();
            while let Some(mut piece) = pieces.next().await? {
                piece.remove_expired(pieces.deadlines(), 1 << 40);
                piece.commands(&"key".into());
            }
        }
        assert!(file.offset() <= len, "nothing is read behind the end");
    }
    assert!(
        file.ending().is_some(),
        "a file that has ended has an ending"
    );
    Ok(keys)
}
