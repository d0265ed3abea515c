//! Tests of the API available to scripts and libraries, and of its error messages.

use super::*;

#[test]
fn lua_results_convert_to_replies() {
    assert_replies(
        r"
        return {KEYS[1], ARGV[1], -3.9, true, false, nil, 1} => *5 $3 key $8 argument :-3 :1 _
        redis.setresp(3) return {true, false} => *2 #t #f
        return {true, 1e30} => *2 :1 :-9223372036854775808
        return {{ok = 'fine'}, {err = 'x'}, {double = 0.5}, {big_number = '1\n2'}} => *4 +fine -x ,0.5 (1 2
        return {verbatim_string = {format = 'md', string = 'x'}} => =5 md :x
        return setmetatable({}, {__index = error}) => *0
        return {redis.error_reply('x'), redis.error_reply('-A b\r\n'), redis.status_reply('s')} => -ERR x -A b +s
        return redis.call('echo', 19.99, 1e17, '') => $5 19.99 $18 100000000000000000 $0
        local start = os.clock() repeat until os.clock() > start return server.call('ok') => +OK
        local names = {} for name in pairs(os) do names[#names + 1] = name end return names => *1 $5 clock
        local t = {} for i = 1, 7999 do t[i] = i end return #redis.call('echo', unpack(t)) => :7999
        return {redis.acl_check_cmd('ok'), redis.acl_check_cmd('map'), redis.REDIS_VERSION_NUM} => :1 _ :525312
        return redis.sha1hex('') => da39a3ee5e6b4b0d3255bfef95601890afd80709
        math.randomseed(10) return {tostring(math.random()), math.random(5, 1e6)} => 0.87885112309775 :795808",
    );
}

#[test]
fn a_reply_passes_through_a_script_unchanged() {
    for (version, protocol) in [(2, Protocol::Resp2), (3, Protocol::Resp3)] {
        for name in [
            "ok", "null", "map", "pairs", "keyed", "set", "text", "error",
        ] {
            let direct = MockHost::default().call(&mut vec![name.into()]).unwrap();
            let body = format!("redis.setresp({version}) return redis.pcall('{name}')");
            let via_script = format_reply(&run(&body, &GENEROUS_LIMITS).unwrap(), protocol);
            assert_eq!(via_script, format_reply(&direct, protocol));
        }
    }
}

#[test]
fn error_messages_match_redis() {
    assert_replies(
        "
        error('x') => -ERR user_script:1: x script: SHA, on @user_script:1.
        error() => -ERR nil script: SHA
        error({}) => -ERR unknown error script: SHA
        return redis.call('x') => -CODE no script: SHA, on @user_script:1.
        return {pcall(redis.call, 'x')} => *2 _ $7 CODE no
        return {xpcall(function() redis.call('x') end, type)} => *2 _ $5 table
        return redis.pcall('ok', {}) => -ERR Lua redis lib command arguments must be strings or integers
        return a => -ERR user_script:1: Script attempted to access nonexistent global variable 'a' script: SHA, on @user
        bit.bnot() => -ERR user_script:1: bad argument #1 to 'bnot' (number expected, got no value) script: SHA
        return type(select(2, pcall(cjson.decode, '{'))) => string
        return type(select(2, coroutine.resume(coroutine.create(function() bit.bnot() end)))) => string
        return ( => -ERR Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'
        #!lua => -ERR Invalid script shebang",
    );
    assert!(eval("#!lua flags=\n\nerror('x')").ends_with("@user_script:3."));
    let reply = eval("#!lua flags=x\n");
    assert_eq!(reply, "-ERR Unexpected flag in script shebang: x");
}

#[test]
fn scripts_cannot_modify_shared_globals() {
    assert_replies(
        "
        a = 1 => user_script:1: Attempt to modify a readonly table
        redis.call = nil => readonly
        server.call = nil => readonly
        os.clock = nil => readonly
        rawset(_G, 'a', 1) => readonly
        rawget(_G, 'cjson').encode = nil => readonly
        setmetatable(string, nil) => readonly
        table.insert(math, 1) => readonly
        getmetatable(_G).__index.redis = nil => readonly
        getmetatable('').__index = nil => readonly
        getmetatable('').__index.len = nil => readonly
        loadstring('a = 1')() => readonly
        coroutine.wrap(function() loadstring('a = 1')() end)() => readonly
        local _, t = pairs(redis) assert(t.call) t.call = nil return redis.call('ok') => +OK",
    );
    for name in "io debug require dofile loadfile print getfenv setfenv newproxy".split(' ') {
        let reply = eval(&format!("return {name}"));
        assert!(reply.contains("nonexistent"), "{name}");
    }
}

fn load(code: &str) -> Result<Library, Reply> {
    Library::load(format!("#!lua name='lib'\n{code}").as_bytes())
}

#[test]
fn a_library_runs_on_any_thread() {
    let code = "redis.register_function('one', function(keys, args) return redis.call('echo', keys[1], #args) end)
        server.register_function{function_name = 'two', callback = function() return ARGV end, flags = {'no-writes'}}";
    let library = load(code).unwrap();
    assert_eq!(library.name(), "lib");
    assert!(library.functions()[1].flags.names().eq(["no-writes"]));
    let check = || {
        let call = |index| {
            let host = &mut MockHost::default();
            let reply = library.run(index, &["k".into()], &[], host, &GENEROUS_LIMITS);
            format_reply(&reply.unwrap(), Protocol::Resp2)
        };
        eval("return 1");
        assert_eq!(call(0), "*2 $1 k $1 0");
        assert!(call(1).ends_with("variable 'ARGV' script: two, on @user_function:3."));
    };
    check();
    #[cfg(not(target_arch = "wasm32"))]
    std::thread::scope(|scope| scope.spawn(check).join().unwrap());
}

#[test]
fn a_library_can_only_register_while_it_loads() {
    for (code, expected) in [
        ("", "No functions registered"),
        ("redis.call('ok')", "nonexistent global variable 'call'"),
        ("math.random()", "nonexistent global variable 'math'"),
        (
            "redis.register_function{function_name = 'f'}",
            "must get a callback",
        ),
        (
            "for i = 1, 2 do redis.register_function('f', function() end) end",
            "already exists",
        ),
        ("while true do end", "FUNCTION LOAD timeout"),
    ] {
        let reply = format_reply(&load(code).unwrap_err(), Protocol::Resp2);
        assert!(reply.contains(expected), "{reply}");
        assert_eq!(eval("return math.abs(-1)"), ":1");
    }
}
