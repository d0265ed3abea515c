//! Tests of LZF round trips and of malformed input.

use proptest::prelude::*;

use super::*;

fn compressed(compressor: &mut Compressor, input: &[u8]) -> Option<Vec<u8>> {
    let mut out = b"before".to_vec();
    let fits = compressor.compress(input, &mut out);
    assert!(out.starts_with(b"before"));
    let bytes = out.split_off(6);
    assert!(fits || bytes.is_empty());
    fits.then_some(bytes)
}

fn decompressed(input: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut out = b"before".to_vec();
    decompress(input, len, &mut out)?;
    assert!(out.starts_with(b"before"));
    Some(out.split_off(6))
}

#[test]
fn a_run_compresses_to_a_literal_and_an_overlapping_match() {
    let bytes = compressed(&mut Compressor::default(), &[b'a'; 100]).unwrap();
    assert_eq!(bytes, [0, b'a', 7 << 5, 99 - 9, 0]);
    assert_eq!(decompressed(&bytes, 100).unwrap(), [b'a'; 100]);
}

#[test]
fn every_token_type_is_decoded() {
    for (bytes, expected) in [
        (&[2, b'a', b'b', b'c'][..], &b"abc"[..]),
        (&[1, b'a', b'b', 1 << 5, 1], b"ababa"),
        (&[0, b'a', 6 << 5, 0], b"aaaaaaaaa"),
        (&[0, b'a', 7 << 5, 0, 0], b"aaaaaaaaaa"),
        (&[], b""),
    ] {
        assert_eq!(decompressed(bytes, expected.len()).unwrap(), expected);
    }
}

#[test]
fn malformed_input_is_rejected() {
    for (bytes, len) in [
        // Truncated tokens: a literal run, a long back-reference and a short one.
        (&[2, b'a', b'b'][..], 3),
        (&[0, b'a', 7 << 5, 0], 10),
        (&[0, b'a', 1 << 5], 4),
        // A back-reference to before the start of the output.
        (&[0, b'a', 1 << 5, 1], 4),
        // Output shorter or longer than the declared length.
        (&[2, b'a', b'b', b'c'], 4),
        (&[2, b'a', b'b', b'c'], 2),
        (&[], 1),
        // A declared length that the input cannot expand to; nothing is allocated.
        (&[0, b'a'], usize::MAX),
    ] {
        assert_eq!(decompressed(bytes, len), None, "{bytes:?} {len}");
    }
}

#[test]
fn matches_are_found_only_within_the_maximum_distance() {
    let pattern: Vec<u8> = (1..=40).collect();
    let compressed_len = |distance: usize| {
        let mut input = pattern.clone();
        input.resize(distance, 0);
        input.extend(&pattern);
        let bytes = compressed(&mut Compressor::default(), &input).unwrap();
        assert_eq!(decompressed(&bytes, input.len()).unwrap(), input);
        bytes.len()
    };
    assert!(compressed_len(MAX_DISTANCE) + 30 < compressed_len(MAX_DISTANCE + 1));
}

#[test]
fn earlier_inputs_do_not_affect_the_output() {
    let words = ["alpha", "beta", "gamma", "delta"];
    let input = |n: usize| String::from_iter((0..n % 60).map(|i| words[(n * 7 + i * i) % 4]));
    let inputs: Vec<Vec<u8>> = (0..200).map(|n| input(n).into_bytes()).collect();
    let mut reused = Compressor::default();
    for input in inputs.iter().chain(&inputs) {
        let fresh = compressed(&mut Compressor::default(), input);
        assert_eq!(compressed(&mut reused, input), fresh);
    }
}

#[test]
fn table_is_reset_before_positions_overflow() {
    let input = b"abcabcabcabcabcabcabcabcabcabcabc";
    let expected = compressed(&mut Compressor::default(), input);
    for headroom in 0..100 {
        let mut compressor = Compressor {
            base: u32::MAX - headroom,
            ..Compressor::default()
        };
        for _ in 0..3 {
            assert_eq!(compressed(&mut compressor, input), expected);
        }
    }
}

/// Generates compressible strings: repeated pieces over a small alphabet.
fn repetitive_input() -> impl Strategy<Value = Vec<u8>> {
    let piece = (prop::collection::vec(0u8..4, 1..40), 1usize..60);
    let repeated = piece.prop_map(|(piece, times)| piece.repeat(times));
    prop::collection::vec(repeated, 0..40).prop_map(|pieces| pieces.concat())
}

proptest! {
    #[test]
    fn compression_round_trips(
        inputs in prop::collection::vec(
            prop_oneof![repetitive_input(), prop::collection::vec(any::<u8>(), 0..300)],
            1..6,
        ),
    ) {
        let mut compressor = Compressor::default();
        for input in inputs {
            if let Some(bytes) = compressed(&mut compressor, &input) {
                prop_assert!(bytes.len() + MIN_SAVED_BYTES <= input.len());
                prop_assert_eq!(decompressed(&bytes, input.len()), Some(input));
            }
        }
    }

    #[test]
    fn arbitrary_input_never_panics_and_output_is_bounded(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
        len in 0usize..20_000,
    ) {
        let mut out = Vec::new();
        if decompress(&bytes, len, &mut out).is_some() {
            prop_assert_eq!(out.len(), len);
        }
        prop_assert!(out.len() <= len + MAX_MATCH_LEN);
    }
}
