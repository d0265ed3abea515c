//! Tests of behaviour that could differ on WebAssembly: C integer widths, the C library, and error unwinding.

use super::*;

#[test]
fn integers_have_64_bits() {
    assert_replies(
        "
        return ('%d %i'):format(2^53, -2^53) => 9007199254740992 -9007199254740992
        return ('%x %o %u'):format(2^40, 2^33, 2^63) => 10000000000 100000000000 9223372036854775808
        return tonumber('ffffffffff', 16) => :1099511627775
        return tostring(tonumber('-1', 2)) => 1.844674407371e+19
        return 0x10000000000 + '0x100000000' => :1103806595072
        return ('abc'):sub(-2^32 - 1, 2^32 + 1) => $3 abc
        return {('abc'):byte(2, 2^32)} => *2 :98 :99
        return select(2^32 + 2, 'a', 'b') => $1 b
        return struct.size(('c2000000000'):rep(3)) => :6000000000
        return struct.unpack('l', struct.pack('l', -2^53)) => :-9007199254740992
        return cmsgpack.unpack(cmsgpack.pack(2^53)) => :9007199254740992
        return bit.tobit(2^40 + 5) => :5",
    );
}

#[cfg(any(target_arch = "x86_64", target_arch = "wasm32"))]
#[test]
fn numbers_out_of_range_convert_as_on_x86_64() {
    assert_replies(
        "
        return ('%x'):format(-2) => fffffffffffffffe
        return ('%d %d'):format(2^63, 0/0) => -9223372036854775808 -9223372036854775808
        return #('%c'):format(2^40) => :0
        return #('abc'):sub(1, math.huge) => :0",
    );
}

#[test]
fn floats_are_formatted_and_parsed_exactly() {
    assert_replies(
        "
        return table.concat({1/3, 1e15, 2^53, -1/0}, ' ') => 0.33333333333333 1e+15 9.007199254741e+15 -inf
        return ('%.17g %.0f %.0f %.2f'):format(0.1, 0.5, 1.5, 2.675) => 0.10000000000000001 0 2 2.67
        return ('%.17g %g'):format('2.2250738585072011e-308', '5e-324') => 2.2250738585072009e-308 4.94066e-324
        return tonumber('9007199254740993.0000001') => :9007199254740994
        return #('%.99f'):format(1e308) => :409
        for i = 0, 22 do assert(10^i == tonumber('1e' .. i)) end return 1 => :1",
    );
}

/// WebAssembly keeps its stack pointer in a global, which is not restored by the frames that an error unwinds past.
#[test]
fn caught_errors_leak_no_stack() {
    assert_replies(
        "
        for _ = 1, 2e4 do pcall(string.format, '%d') pcall(redis.call, 'no') end return 1 => :1
        for _ = 1, 2e4 do coroutine.resume(coroutine.create(function() ('%d'):format() end)) end return 1 => :1",
    );
}

#[test]
fn the_deepest_nesting_fits_the_stack() {
    let body = "
        local json = ('['):rep(1000) .. (']'):rep(1000)
        local deepest = 0
        local function descend(depth)
            if depth > 190 then
                assert(cjson.encode(cjson.decode(json)) and cmsgpack.unpack(('\\145'):rep(999) .. '\\1'))
                deepest = depth
            end
            string.gsub('a', '.', function() descend(depth + 1) end)
        end
        return {select(2, pcall(descend, 1)), deepest > 190 and 1}";
    let check = move || assert_eq!(eval(body), "*2 $16 C stack overflow :1");
    with_stack(STACK_BYTES, check);
}

#[test]
fn a_log_message_of_4_gib_exceeds_the_memory_limit() {
    let body =
        "local s, t = ('x'):rep(2^20), {} for i = 1, 2^12 do t[i] = s end redis.log(0, unpack(t))";
    assert_eq!(run(body, &GENEROUS_LIMITS), Err(StopReason::Memory));
}

#[cfg(target_pointer_width = "32")]
#[test]
fn the_memory_limit_stays_within_the_address_space() {
    let result = run("string.rep('xx', 2^30)", &memory_limit(usize::MAX));
    assert_eq!(result, Err(StopReason::Memory));
}
