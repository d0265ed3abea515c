//! Tests of the sandbox with a host that has a few fixed replies.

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

const AMPLE: Limits<'_> = Limits {
    time: Duration::from_secs(600),
    processor_time: None,
    memory_bytes: 64 << 20,
    kill: None,
};

/// How long the command `sleep` takes.
const SLEEP: Duration = Duration::from_millis(50);

#[derive(Default)]
struct Fixed {
    calls: usize,
    held: Vec<Bytes>,
    is_killed: Arc<AtomicBool>,
}

impl Host for Fixed {
    fn call(&mut self, words: &mut Vec<Bytes>) -> Result<Reply, Stopped> {
        self.calls += 1;
        let pairs = || vec![(Reply::fixed("a"), Reply::Double("1.5".into()))];
        Ok(match &words[0][..] {
            b"echo" => Reply::Array(words.drain(1..).map(Reply::Bulk).collect()),
            b"ok" => Reply::OK,
            b"null" => Reply::Null,
            b"map" => Reply::Map(pairs()),
            b"pairs" => Reply::Pairs(pairs()),
            b"keyed" => Reply::Keyed(pairs()),
            b"set" => Reply::Set(vec![Reply::Int(7)]),
            b"text" => Reply::Verbatim("hello".into()),
            b"hold" => {
                self.held.push(words[1].clone());
                Reply::OK
            }
            b"sleep" => {
                std::thread::sleep(SLEEP);
                Reply::OK
            }
            b"kill" => {
                self.is_killed.store(true, Relaxed);
                Reply::OK
            }
            b"stop" => return Err(Stopped::Host),
            _ => Reply::error("CODE no"),
        })
    }

    fn held_bytes(&self) -> usize {
        self.held.iter().map(Bytes::len).sum()
    }

    fn may_call(&mut self, words: &[Bytes]) -> Option<bool> {
        Some(words[0] == "ok")
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

fn run(body: &str, limits: &Limits<'_>) -> Result<Reply, Stopped> {
    match Program::compile(body.as_bytes()) {
        Ok(program) => program.run(
            &["key".into()],
            &["argument".into()],
            &mut Fixed::default(),
            limits,
        ),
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

/// A reply on the wire, with blanks for line ends.
fn show(reply: &Reply, protocol: Protocol) -> String {
    let mut out = Vec::new();
    Encoder::new(&mut out, protocol).reply(reply);
    String::from_utf8_lossy(&out)
        .replace("\r\n", " ")
        .trim_end()
        .to_owned()
}

pub(super) fn eval(body: &str) -> String {
    show(&run(body, &AMPLE).unwrap(), Protocol::Resp3).replace(&sha1_hex(body.as_bytes()), "SHA")
}

/// Each line is a script, `=>`, and a part of its reply in RESP3.
fn assert_replies(cases: &str) {
    for case in cases.trim().lines() {
        let (body, expected) = case.trim().split_once(" => ").unwrap();
        let reply = eval(body);
        assert!(reply.contains(expected), "{body}: {reply}");
    }
}
