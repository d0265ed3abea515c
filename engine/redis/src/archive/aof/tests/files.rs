//! Tests of reading and scanning AOF files.

use super::*;
use crate::archive::aof::{AnnotationKind, Positions, ScanSummary, Scanner, TornTailKind, encode};
use trilith_store::random::Random;

fn scan(bytes: &[u8], until: Option<u64>) -> ScanSummary {
    let scanner = Scanner::new(reader(bytes)).until(until);
    block_on(scanner.run(|_| {})).unwrap()
}

fn ends_at(valid_len: usize, torn_tail: Option<TornTailKind>) -> EndState {
    EndState {
        valid_len: valid_len as u64,
        torn_tail,
    }
}

/// Returns a sample AOF and the offsets of its item boundaries, including 0 and the end.
fn sample() -> (Vec<u8>, Vec<usize>) {
    let mut out = Vec::new();
    let mut ends = vec![0];
    let mut add = |write: &dyn Fn(&mut Vec<u8>)| {
        write(&mut out);
        ends.push(out.len());
    };
    add(&|out| Positions::from_iter([(0, 1), (255, 7)]).encode_all(out));
    add(&|out| encode::timestamp(out, 1_700_000_000));
    add(&|out| encode::set(out, b"key", b"value", 0));
    add(&|out| encode::set(out, b"\r\n*1\r\n", b"\0#TS:1\r\n$3\r\n", 1_800_000_000_000));
    add(&|out| encode::del(out, b""));
    add(&encode::flush_all);
    add(&|out| encode::gap(out, 1_700_000_001));
    add(&|out| encode::command(out, &["APPEND", "k", "v"]));
    (out, ends)
}

#[test]
fn items_round_trip_in_order() {
    let (bytes, ends) = sample();
    let (items, end_state) = read(&bytes).unwrap();
    assert_eq!(
        command_lines(&items),
        [
            "SET key value",
            "SET \r\n*1\r\n \0#TS:1\r\n$3\r\n PXAT 1800000000000",
            "DEL ",
            "FLUSHALL",
            "APPEND k v"
        ]
    );
    let offsets: Vec<usize> = items
        .iter()
        .map(|item| match item {
            Item::Command(command) => command.offset as usize,
            Item::Annotation { offset, .. } => *offset as usize,
        })
        .collect();
    assert_eq!(offsets, ends[..ends.len() - 1]);
    let kind = |item: &Item| match item {
        Item::Annotation { kind, .. } => *kind,
        Item::Command(_) => panic!("{item:?}"),
    };
    assert_eq!(kind(&items[1]), AnnotationKind::Timestamp(1_700_000_000));
    assert_eq!(kind(&items[6]), AnnotationKind::Gap(1_700_000_001));
    assert_eq!(end_state, ends_at(bytes.len(), None));
}

#[test]
fn a_truncated_file_is_valid_up_to_its_last_complete_item() {
    let (bytes, ends) = sample();
    for cut in 0..=bytes.len() {
        let (_, end_state) = read(&bytes[..cut]).unwrap();
        let valid_len = *ends.iter().rfind(|&&end| end <= cut).unwrap();
        let torn_tail = (cut != valid_len).then_some(TornTailKind::Command);
        assert_eq!(end_state, ends_at(valid_len, torn_tail), "cut at {cut}");
    }
}

#[test]
fn an_unterminated_transaction_is_entirely_in_the_torn_tail() {
    let mut bytes = Vec::new();
    encode::set(&mut bytes, b"a", b"1", 0);
    let multi_offset = bytes.len();
    encode::command(&mut bytes, &["MULTI"]);
    encode::set(&mut bytes, b"b", b"2", 0);
    let exec_offset = bytes.len();
    encode::command(&mut bytes, &["exec"]);
    for cut in multi_offset + 1..bytes.len() {
        let (_, end_state) = read(&bytes[..cut]).unwrap();
        assert_eq!(end_state.valid_len, multi_offset as u64, "cut at {cut}");
        assert!(end_state.torn_tail.is_some());
    }
    let (_, end_state) = read(&bytes[..exec_offset]).unwrap();
    assert_eq!(end_state.torn_tail, Some(TornTailKind::Transaction));
    assert_eq!(read(&bytes).unwrap().1, ends_at(bytes.len(), None));
}

#[test]
fn trailing_zeros_are_a_torn_tail_unless_data_follows() {
    let (bytes, ends) = sample();
    for cut in 0..=bytes.len() {
        let valid_len = *ends.iter().rfind(|&&end| end <= cut).unwrap();
        let torn = [&bytes[..cut], &[0; 4096]].concat();
        let (_, end_state) = read(&torn).unwrap();
        assert_eq!(end_state.valid_len, valid_len as u64, "cut at {cut}");
        assert!(end_state.torn_tail.is_some());
    }
    let start = bytes.len() as u64;
    assert_corrupt_at(&[&bytes[..], b"\0\0*"].concat(), start);
}

#[test]
fn invalid_syntax_is_reported_as_corruption_with_its_offset() {
    let mut bytes = Vec::new();
    encode::set(&mut bytes, b"a", b"1", 0);
    let start = bytes.len() as u64;
    for (text, error_offset) in [
        ("x", 0),
        ("SET a b\r\n", 0),
        ("*0\r\n", 0),
        ("*-1\r\n", 1),
        ("*1\n$4\r\nEXEC\r\n", 2),
        ("*1\rx$4\r\nEXEC\r\n", 3),
        ("*\r\n", 0),
        ("*x\r\n", 1),
        ("*99999999999999999999999999999999\r\n", 0),
        ("*1\r\n*3\r\n", 4),
        ("*1\r\n$-1\r\n", 5),
        ("*1\r\n$3\r\nDEL#\r\n....", 11),
        ("*1\r\n$4\r\nEXEC\r\n", 0),
        ("#TS:x\r\n", 0),
        ("#GAP:\r\n", 0),
    ] {
        assert_corrupt_at(&[&bytes, text.as_bytes()].concat(), start + error_offset);
    }
    let nested = b"*1\r\n$5\r\nMULTI\r\n".repeat(2);
    assert_corrupt_at(&nested, 15);
}

#[test]
fn an_overlong_annotation_is_corrupt_even_if_unterminated() {
    let line = |length: usize| [b"#", "x".repeat(length - 3).as_bytes(), b"\r\n"].concat();
    assert_eq!(read(&line(1023)).unwrap().1.valid_len, 1023);
    assert_corrupt_at(&line(1024), 0);
    assert_corrupt_at(&line(5000), 0);
    let torn = &line(900)[..800];
    assert_eq!(read(torn).unwrap().1.torn_tail, Some(TornTailKind::Command));
}

#[test]
fn lengths_with_too_many_digits_are_corrupt() {
    for digits in 21..40 {
        let length = "7".repeat(digits);
        assert_corrupt_at(format!("*{length}\r\n$4\r\nPING\r\n").as_bytes(), 0);
        assert_corrupt_at(format!("*1\r\n${length}\r\nPING\r\n").as_bytes(), 4);
    }
}

#[test]
fn a_length_beyond_eof_is_a_torn_tail_and_is_not_allocated() {
    for text in [
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000000\r\nabc",
        "*3\r\n$3\r\nSET\r\n$18446744073709551615\r\nabc",
        "*18446744073709551615\r\n$1\r\na\r\n",
        "*1000000\r\n",
    ] {
        let (items, end_state) = read(text.as_bytes()).unwrap();
        assert_eq!(items, []);
        assert_eq!(end_state, ends_at(0, Some(TornTailKind::Command)));
    }
}

#[test]
fn commands_of_any_size_are_read_across_windows() {
    let mut random = Random::new(7);
    let mut bytes = Vec::new();
    let mut written = Vec::new();
    for round in 0..400 {
        let length = match round % 50 {
            7 => 700_000,
            13 => 262_144,
            _ => random.below(3000) as usize,
        };
        let value: Vec<u8> = (0..length).map(|_| random.below(256) as u8).collect();
        encode::set(&mut bytes, b"k", &value, 0);
        written.push(value);
    }
    let many_args: Vec<String> = (0..100_000).map(|number| number.to_string()).collect();
    encode::command(&mut bytes, &many_args);
    let (items, end_state) = read(&bytes).unwrap();
    assert_eq!(end_state, ends_at(bytes.len(), None));
    for (item, value) in items.iter().zip(&written) {
        let Item::Command(command) = item else {
            panic!("{item:?}")
        };
        assert_eq!(command.args[2], value);
    }
    let Some(Item::Command(last)) = items.last() else {
        panic!()
    };
    assert_eq!(last.args, many_args);
}

#[test]
fn reader_respects_start_and_end_offsets() {
    let (bytes, ends) = sample();
    let (start, end) = (ends[2] as u64, ends[4] as u64);
    let (items, end_state) = read_from(reader(&bytes).start_at(start).end_at(end)).unwrap();
    assert_eq!(end_state.torn_tail, None);
    assert_eq!(items.len(), 2);
}

#[test]
fn a_scan_reports_timestamps_gaps_positions_and_cutoff() {
    let mut bytes = Vec::new();
    Positions::from_iter([(3, 1)]).encode_all(&mut bytes);
    let mut starts = Vec::new();
    for second in [10, 12, 15] {
        starts.push(bytes.len() as u64);
        encode::timestamp(&mut bytes, second);
        encode::set(&mut bytes, b"k", b"v", 0);
        Positions::encode(&mut bytes, [(3, second)]);
    }
    let gap = bytes.len() as u64;
    encode::gap(&mut bytes, 16);
    let full = scan(&bytes, None);
    assert_eq!((full.command_count, full.time_span), (3, Some((10, 15))));
    assert_eq!(full.valid_len, bytes.len() as u64);
    assert_eq!((full.gaps[0].offset, full.gaps[0].seconds), (gap, 16));
    assert_eq!(full.positions.get(3), Some(15));
    for (until, cutoff) in [
        (9, Some(starts[0])),
        (10, Some(starts[1])),
        (11, Some(starts[1])),
        (12, Some(starts[2])),
        (14, Some(starts[2])),
        (15, Some(gap)),
        (16, None),
        (99, None),
    ] {
        assert_eq!(scan(&bytes, Some(until)).cutoff, cutoff, "until {until}");
    }
}

#[test]
fn a_cutoff_inside_a_transaction_moves_to_its_start() {
    let mut bytes = Vec::new();
    encode::timestamp(&mut bytes, 10);
    let multi_offset = bytes.len() as u64;
    encode::command(&mut bytes, &["MULTI"]);
    encode::timestamp(&mut bytes, 11);
    encode::set(&mut bytes, b"k", b"v", 0);
    encode::command(&mut bytes, &["EXEC"]);
    assert_eq!(scan(&bytes, Some(10)).cutoff, Some(multi_offset));
}
