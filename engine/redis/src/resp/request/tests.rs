//! Parsing of complete, fragmented and malformed requests.

use proptest::prelude::*;

use super::*;

/// Feeds `pieces` to a parser in order, and returns the requests and any error.
fn read(pieces: &[&[u8]]) -> (Vec<Vec<Vec<u8>>>, Option<String>) {
    let mut reader = RequestReader::default();
    let mut input = BytesMut::new();
    let mut requests = Requests::default();
    let (mut parsed, mut args) = (Vec::new(), Vec::new());
    for piece in pieces {
        input.extend_from_slice(piece);
        reader.read(&input, usize::MAX);
        reader.take(&mut input, &mut requests);
        while requests.next_into(&mut args) {
            parsed.push(args.iter().map(|arg| arg.to_vec()).collect());
        }
    }
    (parsed, reader.error().map(ToString::to_string))
}

fn text(requests: &[Vec<Vec<u8>>]) -> Vec<String> {
    let join = |args: &Vec<Vec<u8>>| String::from_utf8_lossy(&args.join(&b'|')).into();
    requests.iter().map(join).collect()
}

fn error_of(input: &[u8]) -> String {
    read(&[input]).1.expect("an error")
}

const MIXED: &[u8] = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n\r\n*0\r\n*-1\r\n*1\r\n$0\r\n\r\nset k \"a b\\x41\\n\" 'it\\'s'\n*2\r\n$4\r\nECHO\r\n$4\r\n\r\n\r\n\r\n";

#[test]
fn requests_are_read_in_order() {
    let (requests, error) = read(&[MIXED]);
    let expected = ["GET|k", "PING", "", "set|k|a bA\n|it's", "ECHO|\r\n\r\n"];
    assert_eq!(text(&requests), expected);
    assert_eq!(error, None);
}

#[test]
fn input_split_anywhere_parses_identically() {
    let whole = read(&[MIXED]);
    for cut in 0..MIXED.len() {
        assert_eq!(read(&[&MIXED[..cut], &MIXED[cut..]]), whole, "cut at {cut}");
    }
    let bytes: Vec<&[u8]> = MIXED.chunks(1).collect();
    assert_eq!(read(&bytes), whole);
}

#[test]
fn unusual_lengths_parse_identically_whole_and_byte_by_byte() {
    let numbers = [
        "", "0", "00", "01", "1", "+1", "-1", "1x", "999999", "1000000",
    ];
    for count in numbers {
        for len in numbers {
            let input = format!("*{count}\r\n${len}\r\na\r\n*1\r\n$1\r\nb\r\n");
            let bytes: Vec<&[u8]> = input.as_bytes().chunks(1).collect();
            assert_eq!(read(&[input.as_bytes()]), read(&bytes), "{input:?}");
        }
    }
}

#[test]
fn requests_beyond_the_limit_stay_buffered() {
    let mut reader = RequestReader::default();
    let mut input = BytesMut::from(&b"PING\r\nPING\r\nPING\r\n"[..]);
    let mut requests = Requests::default();
    reader.read(&input, 2);
    reader.take(&mut input, &mut requests);
    assert_eq!(requests.len(), 2);
    reader.read(&input, 2);
    reader.take(&mut input, &mut requests);
    assert_eq!(requests.len(), 1);
    assert!(input.is_empty());
}

#[test]
fn arguments_are_not_copied() {
    let mut reader = RequestReader::default();
    let mut input = BytesMut::from(&b"*2\r\n$4\r\nPING\r\n$2\r\nhi\r\n"[..]);
    let range = input.as_ptr_range();
    reader.read(&input, 1);
    let mut requests = Requests::default();
    reader.take(&mut input, &mut requests);
    let mut args = Vec::new();
    assert!(requests.next_into(&mut args));
    assert_eq!(args, ["PING", "hi"]);
    assert_eq!(args[0].as_ptr(), interned(b"PING").unwrap().as_ptr());
    assert!(range.contains(&args[1].as_ptr()), "the argument was copied");
}

#[test]
fn requests_are_limited_by_size_not_argument_count() {
    const ARG_COUNT: usize = 1_100_000;
    let mut input = format!("*{ARG_COUNT}\r\n").into_bytes();
    input.extend(b"$1\r\nk\r\n".repeat(ARG_COUNT));
    let (requests, error) = read(&[&input]);
    assert_eq!(error, None);
    assert_eq!(requests[0].len(), ARG_COUNT);
    // A lower size limit still allows `MIN_ARG_COUNT_LIMIT` arguments.
    let mut reader = RequestReader::default();
    reader.limits.max_request_bytes = 1 << 20;
    reader.read(b"*1048576\r\n", 1);
    assert_eq!(reader.error(), None);
    reader.read(b"*1048576\r\n$1\r\nk\r\n", 1);
    assert_eq!(reader.error(), None);
}

#[test]
fn malformed_requests_get_redis_error_messages() {
    let mut long_count = b"*".to_vec();
    long_count.resize(MAX_LINE_BYTES + 2, b'1');
    let mut long_length = b"*1\r\n$".to_vec();
    long_length.resize(MAX_LINE_BYTES + 10, b'1');
    for (input, reason) in [
        (&b"*x\r\n"[..], "invalid multibulk length"),
        (b"*16777217\r\n", "invalid multibulk length"),
        (b"*\r\n", "invalid multibulk length"),
        (b"*1\r\n:1\r\n", "expected '$', got ':'"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (b"*1\r\n$536870913\r\n", "invalid bulk length"),
        (b"*1\r\n$1x\r\n", "invalid bulk length"),
        (b"get \"a\r\n", "unbalanced quotes in request"),
        (b"get \"a\"b\r\n", "unbalanced quotes in request"),
        (&[b'a'; MAX_LINE_BYTES + 1], "too big inline request"),
        (&long_count, "too big mbulk count string"),
        (&long_length, "too big bulk count string"),
    ] {
        assert_eq!(error_of(input), format!("Protocol error: {reason}"));
    }
}

#[test]
fn requests_before_an_error_are_still_returned() {
    let (requests, error) = read(&[b"PING\r\n*1\r\n$4\r\nPING\r\n*1\r\n+\r\nPING\r\n"]);
    assert_eq!(text(&requests), ["PING", "PING"]);
    assert!(error.is_some());
}

/// A browser's request, with a body chosen by the web page.
const HTTP_POST: &[u8] = b"POST /it's HTTP/1.1\r\nHost: 127.0.0.1:6379\r\nContent-Length: 12\r\n\r\nx\r\nDEL keep\r\n*1\r\n$8\r\nFLUSHALL\r\n";

#[test]
fn an_http_request_yields_no_command_wherever_it_is_split() {
    for cut in 0..HTTP_POST.len() {
        let (requests, error) = read(&[&HTTP_POST[..cut], &HTTP_POST[cut..]]);
        assert!(requests.is_empty(), "cut at {cut}: {:?}", text(&requests));
        assert!(error.unwrap().contains("HTTP"), "cut at {cut}");
    }
    // If the request line were ever missed, the first header would be detected.
    let rest = HTTP_POST.splitn(2, |byte| *byte == b'\n').nth(1).unwrap();
    assert!(read(&[rest]).0.is_empty());
}

#[test]
fn an_http_request_with_an_overlong_first_line_is_rejected() {
    let mut long = b"DEL /".to_vec();
    long.resize(MAX_LINE_BYTES + 10, b'a');
    assert!(error_of(&long).contains("HTTP"));
    long.extend_from_slice(b" HTTP/1.1\r\nDEL keep\r\n");
    let (requests, error) = read(&[&long]);
    assert!(requests.is_empty() && error.unwrap().contains("HTTP"));
}

#[test]
fn http_tokens_are_ordinary_arguments_in_an_array() {
    let (requests, error) =
        read(&[b"*3\r\n$3\r\nSET\r\n$5\r\nHost:\r\n$8\r\nHTTP/1.1\r\n*1\r\n$5\r\nHost:\r\n"]);
    assert_eq!(text(&requests), ["SET|Host:|HTTP/1.1", "Host:"]);
    assert_eq!(error, None);
}

#[test]
fn a_tls_handshake_is_rejected_at_its_first_byte() {
    assert!(error_of(b"\x16").contains("TLS"));
}

#[test]
fn bytes_needed_covers_the_rest_of_the_current_argument() {
    let mut reader = RequestReader::default();
    let input = b"*1\r\n$1000\r\nabc";
    reader.read(input, 1);
    assert_eq!(reader.bytes_needed(input.len()), 999);
}

#[test]
fn a_large_argument_in_small_pieces_takes_linear_time() {
    let mut reader = RequestReader::default();
    let input = [&b"*1\r\n$8000000\r\n"[..], &vec![b'x'; 8_000_000], b"\r\n"].concat();
    // A parser that rescanned the argument for each piece would read 4 TB.
    for len in (0..input.len()).step_by(8) {
        reader.read(&input[..len], 1);
    }
    reader.read(&input, 1);
    assert_eq!(reader.complete_count(), 1);
}

proptest! {
    #[test]
    fn arbitrary_bytes_split_anywhere_parse_identically(
        input in proptest::collection::vec(
            proptest::sample::select(b"*$123\r\n\"'\\x aG\0".to_vec()), 0..80),
        cut in any::<proptest::sample::Index>(),
    ) {
        let cut = cut.index(input.len() + 1);
        prop_assert_eq!(read(&[&input]), read(&[&input[..cut], &input[cut..]]));
    }
}
