use std::collections::BTreeSet;

use futures_lite::future::block_on;
use proptest::prelude::*;

use super::*;
use crate::{Durability, MemoryStorage, Storage, Writer};

/// Returns a reader over a file that contains `bytes`.
fn open_file(bytes: &[u8]) -> impl Reader {
    block_on(async {
        let storage = MemoryStorage::new();
        storage.load().await.unwrap();
        let mut writer = storage.create(object()).await.unwrap();
        let end = writer.append(bytes).unwrap();
        writer.settle(end, Durability::Written).await.unwrap();
        storage.open(object()).await.unwrap()
    })
}

fn encode(keys: &BTreeSet<Vec<u8>>) -> Vec<u8> {
    crate::db::warm_restart::fuzz::write(keys.iter().map(Vec::as_slice))
}

/// Decodes keys until the end marker or the first error.
fn read(bytes: &[u8]) -> (Vec<Vec<u8>>, Result<u64>) {
    let mut keys = Vec::new();
    let result = block_on(async {
        let mut reader = KeysReader::open(open_file(bytes)).await?;
        loop {
            match reader.next().await? {
                FilePart::Keys(mut section) => {
                    while let Some(key) = section.next() {
                        keys.push(key.to_vec());
                    }
                }
                FilePart::End(count) => return Ok(count),
            }
        }
    });
    (keys, result)
}

fn sample_keys(count: u32) -> BTreeSet<Vec<u8>> {
    let key = |i: u32| format!("user:{:08}:{}", i.wrapping_mul(7919) % count, i % 7).into_bytes();
    (0..count).map(key).collect()
}

proptest! {
    #[test]
    fn keys_round_trip(
        keys in prop::collection::btree_set(prop::collection::vec(any::<u8>(), 0..40), 0..200)
    ) {
        let (found, result) = read(&encode(&keys));
        prop_assert_eq!(result.unwrap(), keys.len() as u64);
        prop_assert!(found.iter().eq(&keys));
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let valid = encode(&BTreeSet::new());
        let _ = read(&bytes);
        let _ = read(&[&valid[..HEADER_BYTES], &bytes].concat());
    }

    #[test]
    fn an_arbitrary_section_with_a_valid_checksum_is_parsed_or_rejected(
        body in prop::collection::vec(any::<u8>(), 0..300), kind in 0_u8..4
    ) {
        let mut file = Vec::new();
        let mut writer = KeysWriter::begin(&mut file);
        writer.push_section(kind, &body, &mut file);
        let (keys, _) = read(&file);
        prop_assert!(keys.is_sorted());
        prop_assert!(keys.iter().map(Vec::len).max().unwrap_or(0) <= body.len() * body.len());
    }
}

#[test]
fn many_keys_span_several_sections_and_are_prefix_compressed() {
    let keys = sample_keys(60_000);
    let bytes = encode(&keys);
    assert!(bytes.len() > 2 * SECTION_BYTES);
    assert!(bytes.len() < keys.iter().map(Vec::len).sum::<usize>() / 2);
    let (found, result) = read(&bytes);
    assert_eq!(result.unwrap(), keys.len() as u64);
    assert!(found.iter().eq(&keys));
}

#[test]
fn the_longest_keys_fit() {
    let keys = (0..4).map(|last| [&vec![7; MAX_KEY_BYTES - 1][..], &[last]].concat());
    let keys: BTreeSet<_> = keys.chain([vec![0; MAX_KEY_BYTES]]).collect();
    let (found, result) = read(&encode(&keys));
    assert_eq!((found.len(), result.unwrap()), (5, 5));
}

#[test]
fn a_truncated_file_fails_after_its_intact_sections() {
    let keys = sample_keys(9_000);
    let bytes = encode(&keys);
    for len in (0..bytes.len()).step_by(997).chain([bytes.len() - 1]) {
        let (found, result) = read(&bytes[..len]);
        let kind = result.unwrap_err().kind();
        assert_eq!(kind, ErrorKind::Corrupt, "cut at {len}");
        assert!(keys.iter().zip(&found).all(|(key, found)| key == found));
    }
}

#[test]
fn every_bit_flip_is_detected() {
    let bytes = encode(&sample_keys(40));
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let (_, result) = read(&flipped);
        assert!(result.is_err(), "bit {bit}");
    }
}

#[test]
fn a_newer_version_is_rejected_with_the_file_name() {
    let mut bytes = encode(&sample_keys(3));
    bytes[8] = 2;
    let error = read(&bytes).1.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Newer);
    assert!(error.to_string().contains("warm/hot.keys"), "{error}");
}

#[test]
fn a_highly_compressed_section_is_not_expanded_in_memory() {
    // One long key, then many that have it as their prefix, so that each adds only a few bytes to the file.
    let mut file = Vec::new();
    let mut writer = KeysWriter::begin(&mut file);
    let long = vec![1; 60_000];
    writer.add(&long, &mut file);
    for i in 0_u16..1000 {
        writer.add(&[&long[..], &i.to_be_bytes()].concat(), &mut file);
    }
    writer.finish(&mut file);
    assert!(file.len() < 70_000);
    let mut reader = block_on(KeysReader::open(open_file(&file))).unwrap();
    let FilePart::Keys(section) = block_on(reader.next()).unwrap() else {
        panic!("expected a section of keys");
    };
    assert_eq!(section.count(), Ok(1001));
    assert!(section.body.len() < 70_000 && section.key.capacity() == 0);
}
