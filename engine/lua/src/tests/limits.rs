//! Tests with scripts that loop forever, exhaust memory, or trigger interpreter bugs.

use super::*;

fn thread_time() -> Duration {
    crate::clock::thread_time().unwrap_or_default()
}

fn assert_stopped(scripts: &str, limits: &Limits<'_>, reason: StopReason) {
    for body in scripts.trim().lines() {
        let start = thread_time();
        assert_eq!(run(body, limits).err(), Some(reason), "{body}");
        assert!(thread_time() - start < Duration::from_secs(5), "{body}");
        assert_eq!(eval("return 1"), ":1");
    }
}

#[test]
fn time_limit_and_kill_stop_every_script() {
    let scripts = "
        while true do end
        local function f() return f() end f()
        while true do pcall(function() while true do end end) end
        local function spin() while true do end end xpcall(spin, spin)
        while true do coroutine.resume(coroutine.create(function() while true do end end)) end
        local function f(n) if n > 0 then coroutine.wrap(f)(n - 1) coroutine.wrap(f)(n - 1) end end f(30)
        string.find(('a'):rep(100), ('a*'):rep(20) .. 'b')
        string.gsub(('('):rep(1e6), '%b()', '')
        string.find(('a'):rep(4e6), ('a'):rep(2e6) .. 'b', 1, true)
        for _ in ('a'):rep(100):gmatch(('.-'):rep(20) .. 'b') do end
        while true do string.rep('', 2^31 - 1) end
        table.insert({}, -2^31, 1)
        local s, t = ('a'):rep(4e6), {} for i = 1, 1e4 do t[i] = s end table.sort(t)
        local s = ('\\0'):rep(4e6) while s <= s do end
        load(math.random)
        loadstring('local a return ' .. ('a or '):rep(6e4) .. 'a')
        while true do collectgarbage() end
        local t = {} for i = 1, 15 do t = {t, t, t, t} end cmsgpack.pack(t)
        while true do redis.pcall('ok') end";
    let time = Duration::from_millis(20);
    let mut limits = GENEROUS_LIMITS;
    limits.time = time;
    assert_stopped(scripts, &limits, StopReason::Time);
    let mut limits = GENEROUS_LIMITS;
    limits.cpu_time = Some(time);
    assert_stopped(scripts, &limits, StopReason::Time);
    let is_killed = AtomicBool::new(true);
    let mut limits = GENEROUS_LIMITS;
    limits.kill = Some(&is_killed);
    assert_stopped(scripts, &limits, StopReason::Killed);
}

#[test]
fn time_limit_interrupts_coercion_of_many_long_arguments() {
    let mut limits = GENEROUS_LIMITS;
    limits.time = Duration::from_millis(200);
    for function in [
        "math.max",
        "math.min",
        "string.char",
        "('%%%5d'):rep(#t):format",
    ] {
        let body = format!(
            "local s, t = ('0'):rep(4e6), {{}} for i = 1, 7e3 do t[i] = s end while true do {function}(unpack(t)) end"
        );
        assert_stopped(&body, &limits, StopReason::Time);
    }
}

#[test]
fn strings_are_coerced_only_for_numeric_parameters() {
    let body = r#"
        assert(('%%d %s %03d %%%-4s|%q %.1f'):format('01', '0x10', '1e1', '02', ' 3 ') == '%d 01 016 %1e1 |"02" 3.0')
        assert(math.max('9', '10') == 10 and math.min('9', 10) == 9 and string.char('65', 66) == 'AB')
        local _, message = pcall(math.max, '1', {}, 'x')
        assert(message:find('#2 .* got table'), message)
        return 1"#;
    assert_eq!(eval(body), ":1");
}

#[cfg(unix)]
#[test]
fn waiting_does_not_count_as_cpu_time() {
    let limits = Limits::new(10 * SLEEP_TIME, GENEROUS_LIMITS.memory_bytes);
    let body = "for _ = 1, 12 do redis.call('sleep') end return 1";
    assert_eq!(run(body, &limits), Ok(Reply::Int(1)));
}

#[test]
fn elapsed_time_limit_stops_a_sleeping_script() {
    let limits = Limits {
        time: 2 * SLEEP_TIME,
        cpu_time: Some(GENEROUS_LIMITS.time),
        ..GENEROUS_LIMITS
    };
    let body = "for _ = 1, 4 do redis.call('sleep') end";
    assert_eq!(run(body, &limits), Err(StopReason::Time));
}

/// Detects hash collisions through `pairs`, whose order for colliding keys depends only on insertion order.
#[test]
fn every_byte_of_a_string_is_hashed() {
    let body = "
        local function order(position)
            local set, numbers = {}, {}
            for number = 1, 32 do
                set[('x'):rep(position - 1) .. string.char(number) .. ('x'):rep(len - position)] = number
            end
            for _, number in pairs(set) do numbers[#numbers + 1] = number end
            return table.concat(numbers, ' ')
        end
        local orders, count = {}, 0
        for position = 1, len do orders[order(position)] = true end
        for _ in pairs(orders) do count = count + 1 end
        return count";
    for len in [100, 257, 264] {
        let count = eval(&format!("local len = {len} {body}"));
        assert_eq!(count, format!(":{len}"));
    }
}

#[test]
fn strings_compare_as_unsigned_bytes() {
    let body = r"
        local sorted = {'', '\0', '\0\0', '\0a', '\1', 'B', 'a', 'a\0', 'a\0a', 'a\0b', 'ab', '\127', '\128', '\255'}
        for i, left in ipairs(sorted) do
            for j, right in ipairs(sorted) do
                if (left < right) ~= (i < j) or (left <= right) ~= (i <= j) then return {i, j} end
            end
        end
        return 1";
    assert_eq!(eval(body), ":1");
}

#[test]
fn scripts_cannot_evade_the_memory_limit() {
    let scripts = "
        return pcall(string.rep, 'x', 2^30)
        local s = 'x' while true do pcall(function() s = s .. s end) end
        local t while true do t = {t} end
        local t = {} for i = 1, 1e9 do t[i] = i end
        local s, t = ('x'):rep(1e5), {} for i = 1, 1e4 do t[i] = s end table.concat(t)
        local s, t = ('x'):rep(1e5), {} for i = 1, 7e3 do t[i] = s end redis.pcall(unpack(t))
        local s, t = ('x'):rep(1e5), {} for i = 1, 1e4 do t[i] = s end pcall(cjson.encode, t)
        cjson.decode('[' .. ('[],'):rep(2e5) .. '1]')
        local s = ('x'):rep(1e5) s:gsub('.', s)
        local s = ('x'):rep(1e5) local function f(c) return c == 'a' and s or ('ab'):gsub('.', f) end f()
        local t = {} t[1], t[2] = t, t return t";
    assert_stopped(scripts, &memory_limit(2 << 20), StopReason::Memory);
}

#[test]
fn no_command_runs_after_the_host_stops_a_script() {
    for stop in [
        "redis.pcall('stop')",
        "pcall(redis.call, 'stop')",
        "coroutine.resume(coroutine.create(function() redis.call('stop') end))",
    ] {
        let program = Program::compile(format!("{stop} redis.call('ok')").as_bytes()).unwrap();
        let mut host = MockHost::default();
        let result = program.run(&[], &[], &mut host, &GENEROUS_LIMITS);
        assert_eq!(result, Err(StopReason::Host));
        assert_eq!(host.calls, 1);
    }
}

#[test]
fn deep_recursion_is_an_error_on_a_small_stack() {
    let cases = "
        local function f() return 1 + f() end f() => stack overflow
        local function f() assert(pcall(f)) end f() => stack overflow
        local function f() string.gsub('a', '.', f) end f() => stack overflow
        local function f() table.sort({1, 2}, f) end f() => stack overflow
        local function f() coroutine.wrap(f)() end f() => stack overflow
        return select(2, loadstring(('('):rep(1e5))) => too many syntax levels
        return #('a'):rep(2e5):match(('a?'):rep(2e5)) => :200000
        local t = {} t[1] = t return t => *1 -ERR reached lua stack limit";
    with_stack(1 << 20, || assert_replies(cases));
}

#[test]
fn errors_near_the_call_depth_limit_leave_the_vm_intact() {
    let body = "
        local function descend(depth)
            if depth > 0 then return pcall(descend, depth - 1) end
            for _ = 1, 5000 do redis.pcall() end
        end
        for depth = 190, 200 do
            for _ = 1, 20 do pcall(bit.bnot) end
            descend(depth)
        end
        return redis.call('ok')";
    assert_eq!(eval(body), "+OK");
}

#[test]
fn known_interpreter_bugs_are_unreachable() {
    assert_replies(
        "
        \x1bLua => binary chunk
        return select(2, loadstring(string.dump(function() end))) => binary chunk
        local t = {string.dump(function() end)} assert(load(function() return table.remove(t) end)) => binary chunk
        return {unpack({1}, 0, 2^31 - 1)} => too many results to unpack
        return {unpack({1}, -2^31, 2^31 - 1)} => too many results to unpack
        return select('#', unpack({}, 2^31 - 1, 2^31 - 1)) => :1",
    );
    // Garbage collection while a chunk is being read must not free the chunk's name.
    let body = r"
        local pieces = {'x(', 'return '}
        return select(2, load(function() collectgarbage() return table.remove(pieces) end, '=na' .. 'me\0rest'))";
    assert!(eval(body).contains(" name:1: unexpected symbol"));
    let limits = memory_limit(256 << 20);
    let reply = run("return select(2, loadstring(('='):rep(2^26 + 1)))", &limits);
    assert_eq!(reply, Ok(Reply::fixed("source is larger than 64 MiB")));
}
