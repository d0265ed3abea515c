//! Fuzz target for the Lua sandbox's decoders.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::Reply;
use trilith_server::script::{Host, Library, Limits, Program, StopReason};

use crate::input::split_first_byte;

/// One script per decoder. Each receives the two parts of the input, and returns 1 if they are valid. A failed assertion
/// becomes an error reply.
const SCRIPTS: [&str; 4] = [
    "local ok, value = pcall(cjson.decode, ARGV[1] .. ARGV[2])
    if not ok then return 0 end
    cjson.encode_invalid_numbers(true)
    cjson.decode(cjson.encode(value))
    return 1",
    "pcall(cmsgpack.unpack_limit, ARGV[2], 2, #ARGV[1])
    local ok, value = pcall(cmsgpack.unpack, ARGV[1] .. ARGV[2])
    if not ok then return 0 end
    pcall(cjson.encode, value)
    -- Tables that are nested too deeply are packed as nil, which cannot be a key.
    local ok, why = pcall(cmsgpack.unpack, cmsgpack.pack(value))
    assert(ok or why == 'table index is nil', why)
    return 1",
    "pcall(struct.size, ARGV[1])
    local values = {pcall(struct.unpack, ARGV[1], ARGV[2])}
    pcall(struct.pack, ARGV[1], unpack(values, 2, math.min(#values, 1000)))
    return values[1] and 1 or 0",
    "local pattern, text = ARGV[1], ARGV[2]
    pcall(string.gsub, text, pattern, text)
    pcall(string.match, text, pattern, -3)
    pcall(function() for _ in text:gmatch(pattern) do end end)
    local ok, same = pcall(string.gsub, text, pattern, '%0')
    assert(not ok or same == text)
    return pcall(string.find, text, pattern) and 1 or 0",
];

static PROGRAMS: LazyLock<[Program; 4]> = LazyLock::new(|| {
    SCRIPTS.map(|body| Program::compile(body.as_bytes()).expect("the script compiles"))
});

/// A script host that replies to every command with its arguments.
struct EchoHost;

impl Host for EchoHost {
    fn call(&mut self, args: &mut Vec<Bytes>) -> Result<Reply, StopReason> {
        Ok(Reply::Array(args.drain(..).map(Reply::Bulk).collect()))
    }

    fn held_bytes(&self) -> usize {
        0
    }

    fn may_call(&mut self, _: &[Bytes]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

/// Decodes JSON, MessagePack, a `struct` format with data, a pattern with text, a script, or a function library, depending
/// on the first byte. The second byte is the length of the format or pattern.
pub fn lua(data: &[u8]) -> bool {
    let (selector, data) = split_first_byte(data);
    let (first_len, data) = split_first_byte(data);
    let parts = data.split_at(usize::from(first_len).min(data.len()));
    let arguments = [parts.0, parts.1].map(Bytes::copy_from_slice);
    let limits = Limits::new(Duration::from_millis(100), 8 << 20);
    let run = |program: &Program| program.run(&[], &arguments, &mut EchoHost, &limits);
    match selector % 6 {
        4 => Program::compile(data).is_ok_and(|program| run(&program).is_ok()),
        5 => Library::load(data).is_ok_and(|library| {
            let result = library.run(0, &[], &arguments, &mut EchoHost, &limits);
            result.is_ok()
        }),
        index => run(&PROGRAMS[usize::from(index)]).is_ok_and(|reply| {
            assert!(!reply.is_error(), "{reply:?}");
            reply == Reply::Int(1)
        }),
    }
}
