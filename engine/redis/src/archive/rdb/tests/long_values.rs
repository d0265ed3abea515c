//! Values that are far longer than the reader's buffer.

use bytes::Bytes;
use trilith_store::random::Random;

use super::super::listpack::Builder;
use super::super::piece::{MAX_PIECE_ELEMENTS, PIECE_BYTES};
use super::super::stream::{self, BackLength, Id};
use super::super::{Piece, StringEncoder, put_lzf_header};
use super::*;
use crate::archive::lzf::Compressor;
use crate::archive::sparse::STRING_PART_BYTES;
use crate::collection::Page;

/// Generates compressible data, with literals and both near and far back-references.
fn text(len: usize) -> Vec<u8> {
    let (mut random, mut text) = (Random::new(1), Vec::new());
    while text.len() < len {
        text.extend(random.next().to_le_bytes());
        let from = text.len().saturating_sub(1 + random.below(8192) as usize);
        text.extend_from_within(from..text.len().min(from + 300));
    }
    text.truncate(len);
    text
}

/// Reads the parts of the first long string in a file.
fn parts(file: &[u8], read_bytes: usize) -> Result<Vec<Bytes>> {
    block_on(async {
        let (mut file, mut parts) = (open(file, read_bytes).await?, Vec::new());
        while !matches!(file.next().await?.unwrap(), Item::LongString { .. }) {}
        while let Some(part) = file.next_part().await? {
            parts.push(part);
        }
        assert_eq!(file.next().await?, None);
        Ok(parts)
    })
}

#[test]
fn a_long_string_is_read_in_parts() {
    let value = text((1 << 20) + 1000);
    for compress in [true, false] {
        let file = encoded(options(9, compress), &[(b"k".into(), value.clone(), 0)]);
        for read_bytes in [READ_BYTES, 1000] {
            let parts = parts(&file, read_bytes).unwrap();
            let is_full = |part: &Bytes| part.len() == STRING_PART_BYTES;
            assert!(parts[..16].iter().all(is_full));
            assert!(parts.concat() == value);
        }
    }
}

#[test]
fn a_long_string_with_a_wrong_declared_length_is_corrupt_even_if_skipped() {
    let (value, mut compressed) = (text(2 << 20), Vec::new());
    assert!(Compressor::default().compress(&value, &mut compressed));
    for len in [0, value.len() - 1000, value.len() - 1, value.len() + 1] {
        let mut item = b"\0\x01k".to_vec();
        put_lzf_header(&mut item, compressed.len(), len);
        let file = raw_file(9, &[item, compressed.clone()].concat());
        let skipped = block_on(async {
            let mut file = open(&file, READ_BYTES).await?;
            while file.next().await?.is_some() {}
            Ok::<(), Error>(())
        });
        assert_eq!(skipped.unwrap_err().kind(), ErrorKind::Corrupt, "{len}");
    }
}

/// Reads the pieces of a value, and asserts that each is small.
fn pieces(type_byte: u8, value: &[u8]) -> std::vec::IntoIter<Piece> {
    let file = raw_file(12, &[&[type_byte, 1, b'k'], value].concat());
    block_on(async {
        let (mut file, mut all) = (open(&file, 1000).await.unwrap(), Vec::new());
        file.next().await.unwrap();
        let mut pieces = file.pieces();
        while let Some(piece) = pieces.next().await.unwrap() {
            assert!(Page::Elements(piece.clone()).memory_cost() < 2 * PIECE_BYTES as u64);
            all.push(piece);
        }
        assert_eq!(file.next().await.unwrap(), None);
        all.into_iter()
    })
}

#[test]
fn a_long_packed_string_is_read_in_pieces() {
    let elements = Vec::from_iter((0..40_000).map(|n| match n % 10_000 {
        7 => Bytes::from(text(100_000)),
        _ => Bytes::from(format!("word {n}")),
    }));
    let mut listpack = Builder::default();
    elements.iter().for_each(|element| listpack.string(element));
    let listpack = listpack.finish();
    for compress in [true, false] {
        let mut value = Vec::new();
        StringEncoder::new(compress).put(&mut value, &listpack);
        let commands = pieces(16, &value).flat_map(|piece| piece.commands(&"k".into()));
        let args = commands.flat_map(|command| command[2..].to_vec());
        assert!(args.eq(elements.iter().cloned()));
    }
}

#[test]
fn a_long_intset_is_read_in_pieces() {
    let len = 100 * MAX_PIECE_ELEMENTS as u32;
    let words = [4, len].into_iter().chain(0..len);
    let intset = Vec::from_iter(words.flat_map(u32::to_le_bytes));
    let mut value = Vec::new();
    StringEncoder::new(true).put(&mut value, &intset);
    let members = pieces(11, &value).flat_map(|piece| Page::Elements(piece).into_members());
    assert!(members.eq((0..len).map(|n| n.to_string())));
}

#[test]
fn entries_that_share_a_long_field_name_are_read_in_pieces() {
    let fields = vec![Bytes::from(text(100_000)), "v".into()];
    let entries = Vec::from_iter((1..=100).map(|ms| stream::Entry {
        id: Id::new(ms, 0),
        fields: fields.clone(),
    }));
    let mut value = vec![1];
    stream::encode::listpack(&mut value, &entries, BackLength::Shortest);
    // The length, the last ID, and no groups.
    value.extend_from_slice(b"\x40\x64\x40\x64\0\0");
    let read = pieces(15, &value).flat_map(|piece| match piece {
        Piece::Stream(stream::Piece::Entries(entries)) => entries,
        _ => Vec::new(),
    });
    assert!(read.eq(entries));
}
