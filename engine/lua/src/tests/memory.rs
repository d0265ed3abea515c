//! Tests of scripts' peak heap usage and leaks, inside and outside the VM.

use super::heap::{Usage, measure};
use super::*;

/// Runs a script on a new VM, drops the VM, and returns the stop reason and heap usage.
fn run_and_measure(body: &str, memory_bytes: usize) -> (Option<StopReason>, Usage) {
    let program = Program::compile(body.as_bytes()).unwrap();
    vm::drop_idle();
    let mut stop_reason = None;
    let usage = measure(|| {
        let mut host = MockHost::default();
        let is_killed = Arc::clone(&host.is_killed);
        let limits = Limits {
            memory_bytes,
            kill: Some(&is_killed),
            ..GENEROUS_LIMITS
        };
        stop_reason = program.run(&[], &[], &mut host, &limits).err();
        vm::drop_idle();
    });
    (stop_reason, usage)
}

#[test]
fn kill_during_json_unescaping_does_not_leak() {
    let body = r#"
        local text = '"' .. ('\\u00e9'):rep(1.6e5) .. '"'
        redis.call('kill')
        cjson.decode(text)"#;
    let (stop_reason, usage) = run_and_measure(body, GENEROUS_LIMITS.memory_bytes);
    assert_eq!(stop_reason, Some(StopReason::Killed));
    assert_eq!(usage.retained_bytes, 0);
}

#[test]
fn stopped_native_functions_do_not_leak() {
    // The inputs exceed `GRACE_BYTES`, the block size that a stopped script may still allocate.
    let inputs = r#"
        local s = ('x'):rep(3e5)
        local json, packed = '["\\n' .. s .. '", {"a": [1, 2', '\146\219\0\4\0\0' .. s"#;
    let calls = "
        cjson.decode(json .. ']}]')
        cjson.decode(json)
        cjson.encode({s, {a = s}})
        cjson.encode({s, type})
        cmsgpack.pack({s, {a = s}})
        cmsgpack.unpack(packed)
        struct.pack('ss', s, s)
        struct.pack('sd', s, s)
        struct.unpack('c290000c290000', s)
        s:rep(2)
        s:gsub('^(x)(.*)', '%2%2')
        s:gsub('^.*', function(all) return all .. all end)
        (s .. 'y'):gsub('y', function() redis.call('stop') end)
        (s .. 'y'):gsub('y', error)
        redis.call('echo', s, s)
        redis.error_reply(s)
        coroutine.wrap(function() return cjson.encode({s, s}) end)()
        loadstring('return [[' .. s .. ']]')
        {s, {err = s}, {map = {[s] = s}}}";
    for call in calls.trim().lines() {
        let cases = [800, 1100, 1400, 1700, 64_000].map(|kilobytes| ("", kilobytes * 1000));
        for (prelude, limit) in [("redis.call('kill')", 64 << 20)].iter().chain(&cases) {
            let (_, usage) = run_and_measure(&format!("{inputs} {prelude} return {call}"), *limit);
            let leaked = usage.retained_bytes;
            assert_eq!(leaked, 0, "{prelude} {call} within {limit} bytes");
        }
    }
}

#[test]
fn memory_outside_the_vm_counts_against_the_limit() {
    const LIMIT: usize = 2 << 20;
    /// Allowance for a new VM, and for the overshoot before the limit is detected.
    const SLACK: usize = 256 << 10;
    let inputs = r"
        local s, t = ('\255'):rep(3e5), {}
        for i = 1, 100 do t[i] = s end";
    let scripts = r#"
        cjson.encode(t)
        cjson.encode({s, s, s, s})
        cjson.decode('"\\n' .. s:rep(2) .. '"')
        cmsgpack.pack(t)
        cmsgpack.pack(s, s, s, s)
        cmsgpack.unpack('\221\0\1\0\0' .. ('\145\1'):rep(2^16))
        struct.pack(('s'):rep(100), unpack(t))
        struct.pack('ssss', s, s, s, s)
        s:rep(4)
        s:gsub('.+', '%0%0%0%0')
        s:match(('.?'):rep(1e5))
        redis.call('echo', unpack(t))
        redis.log(0, unpack(t))
        redis.error_reply(s)
        for i = 1, 4 do redis.call('hold', s) end s:rep(2)
        error(s)
        return t
        return {ok = s}
        for i = 1, 100 do t[i] = {err = s:sub(1, 1e4)} end return t
        for i = 1, 20 do t = {{{{t}}}, {{{t}}}} end return t
        t = {} for i = 1, 20 do t = {{map = {t}}, {map = {t}}} end return t"#;
    for script in scripts.trim().lines() {
        let (stop_reason, usage) = run_and_measure(&format!("{inputs} {script}"), LIMIT);
        assert_eq!(stop_reason, Some(StopReason::Memory), "{script}");
        let peak = usage.peak_bytes as usize;
        assert!(peak <= LIMIT + SLACK, "{script}: {peak} bytes");
    }
}

#[test]
fn oversized_shebang_is_rejected_in_constant_memory() {
    let body = format!("#!lua{}\n", " a".repeat(1 << 20));
    let usage = measure(|| assert!(Program::compile(body.as_bytes()).is_err()));
    assert!(usage.peak_bytes < 1 << 10);
}
