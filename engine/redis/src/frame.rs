//! The parts of RESP that replies and the AOF share.

/// Appends a type marker, a length and CRLF.
#[inline]
pub(crate) fn header(out: &mut Vec<u8>, marker: u8, len: usize) {
    let digit = |number: usize| b'0' + (number % 10) as u8;
    // Most lengths are small, and a fixed-size copy is inlined.
    match len {
        0..10 => out.extend_from_slice(&[marker, digit(len), b'\r', b'\n']),
        10..100 => out.extend_from_slice(&[marker, digit(len / 10), digit(len), b'\r', b'\n']),
        100..1000 => {
            let [a, b, c] = [len / 100, len / 10, len].map(digit);
            out.extend_from_slice(&[marker, a, b, c, b'\r', b'\n']);
        }
        _ => {
            out.push(marker);
            out.extend_from_slice(itoa::Buffer::new().format(len).as_bytes());
            out.extend_from_slice(b"\r\n");
        }
    }
}

/// Appends a bulk string.
#[inline]
pub(crate) fn bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    // Reserve up front, so that the trailing CRLF does not double the buffer of a large value.
    out.reserve(bytes.len() + 16);
    header(out, b'$', bytes.len());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_header_has_all_digits_of_its_length() {
        for len in 0..=1000 {
            let mut out = Vec::new();
            super::header(&mut out, b'*', len);
            assert_eq!(out, format!("*{len}\r\n").as_bytes());
        }
    }
}
