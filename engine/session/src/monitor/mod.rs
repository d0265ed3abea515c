//! The lines that MONITOR sends.

mod secrets;

use std::fmt::Write;
use std::time::Duration;

use bytes::Bytes;

use crate::Hub;
use crate::clients::Origin;

pub use secrets::without_secrets;

impl Hub {
    /// Formats a command for MONITOR. `origin` is `None` for a command of a script.
    pub fn monitor_line(&self, args: &[Bytes], database: u8, origin: Option<&Origin>) -> String {
        line(self.host.unix_time(), args, database, origin)
    }

    /// Sends a line to all clients that have sent MONITOR.
    pub fn feed_monitors(&self, line: &str) {
        self.clients.notify_monitors(line, self.max_push_bytes());
    }
}

fn line(now: Duration, args: &[Bytes], database: u8, origin: Option<&Origin>) -> String {
    let source = match origin {
        None => "lua".to_owned(),
        Some(Origin::Network { peer, .. }) => peer.to_string(),
        Some(Origin::Local(path)) => format!("unix:{}", path.display()),
    };
    let (seconds, micros) = (now.as_secs(), now.subsec_micros());
    let mut line = format!("{seconds}.{micros:06} [{database} {source}]");
    for arg in without_secrets(args) {
        line.push_str(" \"");
        for &byte in &arg {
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
    fn arguments_are_quoted_as_in_redis() {
        let args = ["SET", "a\"\\\n", "\u{1}é"].map(Bytes::from);
        let line = line(Duration::ZERO, &args, 0, Some(&Origin::Local("s".into())));
        let (_, quoted) = line.split_once("] ").unwrap();
        assert_eq!(quoted, r#""SET" "a\"\\\n" "\x01\xc3\xa9""#);
    }
}
