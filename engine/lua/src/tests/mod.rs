//! Sandbox tests, using a mock host with a few canned replies.

mod api;
mod heap;
mod limits;
mod memory;
mod portability;
mod stdlib;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use trilith_redis::command::{Encoder, Protocol};

use super::*;

const GENEROUS_LIMITS: Limits<'_> = Limits {
    time: Duration::from_secs(600),
    cpu_time: None,
    memory_bytes: 64 << 20,
    kill: None,
};

fn memory_limit(memory_bytes: usize) -> Limits<'static> {
    Limits {
        memory_bytes,
        ..GENEROUS_LIMITS
    }
}

/// Duration of the mock command `sleep`.
const SLEEP_TIME: Duration = Duration::from_millis(50);

#[derive(Default)]
struct MockHost {
    calls: usize,
    retained: Vec<Bytes>,
    is_killed: Arc<AtomicBool>,
}

impl Host for MockHost {
    fn call(&mut self, args: &mut Vec<Bytes>) -> Result<Reply, StopReason> {
        self.calls += 1;
        let pairs = || vec![(Reply::fixed("a"), Reply::Double("1.5".into()))];
        Ok(match &args[0][..] {
            b"echo" => Reply::Array(args.drain(1..).map(Reply::Bulk).collect()),
            b"ok" => Reply::OK,
            b"null" => Reply::Null,
            b"map" => Reply::Map(pairs()),
            b"pairs" => Reply::Pairs(pairs()),
            b"keyed" => Reply::Keyed(pairs()),
            b"set" => Reply::Set(vec![Reply::Int(7)]),
            b"text" => Reply::Verbatim("hello".into()),
            b"hold" => {
                self.retained.push(args[1].clone());
                Reply::OK
            }
            b"sleep" => {
                std::thread::sleep(SLEEP_TIME);
                Reply::OK
            }
            b"kill" => {
                self.is_killed.store(true, Relaxed);
                Reply::OK
            }
            b"stop" => return Err(StopReason::Host),
            _ => Reply::error("CODE no"),
        })
    }

    fn held_bytes(&self) -> usize {
        self.retained.iter().map(Bytes::len).sum()
    }

    fn may_call(&mut self, args: &[Bytes]) -> Option<bool> {
        Some(args[0] == "ok")
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

fn run(body: &str, limits: &Limits<'_>) -> Result<Reply, StopReason> {
    let (keys, args) = (&["key".into()], &["argument".into()]);
    match Program::compile(body.as_bytes()) {
        Ok(program) => program.run(keys, args, &mut MockHost::default(), limits),
        Err(reply) => Ok(reply),
    }
}

/// Runs `test` on a thread with a stack of this size. WebAssembly has no threads, and a stack of 1 MiB.
pub(super) fn with_stack(bytes: usize, test: impl FnOnce() + Send + 'static) {
    if cfg!(target_arch = "wasm32") {
        return test();
    }
    let thread = std::thread::Builder::new().stack_size(bytes);
    thread.spawn(test).unwrap().join().unwrap();
}

/// Encodes a reply as RESP, with spaces instead of line endings.
fn format_reply(reply: &Reply, protocol: Protocol) -> String {
    let mut out = Vec::new();
    Encoder::new(&mut out, protocol).reply(reply);
    let text = String::from_utf8_lossy(&out).replace("\r\n", " ");
    text.trim_end().to_owned()
}

pub(super) fn eval(body: &str) -> String {
    format_reply(&run(body, &GENEROUS_LIMITS).unwrap(), Protocol::Resp3)
        .replace(&sha1_hex(body.as_bytes()), "SHA")
}

/// Checks one case per line: a script, `=>`, and a substring of its expected RESP3 reply.
fn assert_replies(cases: &str) {
    for case in cases.trim().lines() {
        let (body, expected) = case.trim().split_once(" => ").unwrap();
        let reply = eval(body);
        assert!(reply.contains(expected), "{body}: {reply}");
    }
}
