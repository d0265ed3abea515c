//! The lines that MONITOR sends.

use std::fmt::Write;

use bytes::Bytes;

use super::secrets::without_secrets;
use crate::server::clients::Origin;
use crate::server::shared::unix_time_us;

/// A command, with its time, its database and the client that has sent it; `None` for a script.
pub fn line(words: &[Bytes], database: u8, origin: Option<&Origin>) -> String {
    let now_us = unix_time_us();
    let from = match origin {
        None => "lua".to_owned(),
        Some(Origin::Network { from, .. }) => from.to_string(),
        Some(Origin::Local(path)) => format!("unix:{}", path.display()),
    };
    let mut line = format!(
        "{}.{:06} [{database} {from}]",
        now_us / 1_000_000,
        now_us % 1_000_000
    );
    for word in without_secrets(words) {
        line.push_str(" \"");
        for &byte in &word {
            // Writing to a String cannot fail.
            let _ = match byte {
                b'\\' | b'"' => write!(line, "\\{}", char::from(byte)),
                b'\n' => write!(line, "\\n"),
                b'\r' => write!(line, "\\r"),
                b'\t' => write!(line, "\\t"),
                0x07 => write!(line, "\\a"),
                0x08 => write!(line, "\\b"),
                b' '..=b'~' => write!(line, "{}", char::from(byte)),
                _ => write!(line, "\\x{byte:02x}"),
            };
        }
        line.push('"');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_as_redis_does() {
        let words = ["SET", "a\"\\\n", "\u{1}é"].map(Bytes::from);
        let line = line(&words, 0, Some(&Origin::Local("s".into())));
        let (_, shown) = line.split_once("] ").unwrap();
        assert_eq!(shown, r#""SET" "a\"\\\n" "\x01\xc3\xa9""#);
    }
}
