//! Each test is a Lua chunk. The tests of results and error messages also pass on Redis 7.0.

use crate::tests::{eval, with_stack};

const PRELUDE: &str = "
    local function same(found, expected) assert(found == expected, tostring(found)) end
    local function fails(text, ...)
        local ok, why = pcall(...)
        assert(not ok and tostring(why):find(text, 1, true), tostring(why))
    end";

/// Runs a chunk with the stack size of the server's threads.
fn run(chunk: &'static str) {
    with_stack(crate::STACK_BYTES, move || {
        assert_eq!(eval(&format!("{PRELUDE} {chunk} return 1")), ":1");
    });
}

#[test]
fn cjson_encodes_like_redis() {
    run(r#"
        same(cjson.encode({1/3, 1e14, -7, '/\127\n', {}}), [=[[0.33333333333333,1e+14,-7,"\/\u007f\n",{}]]=])
        same(cjson.encode({[3] = {[1.5] = cjson.null}}), '[null,null,{"1.5":null}]')
        same(cjson.encode({[1e12] = true}), '{"1000000000000":true}')
        fails('excessively sparse array', cjson.encode, {[11] = 1})
        fails('must not be NaN or Inf', cjson.encode, 0/0)
        local cycle = {}
        cycle.next = cycle
        fails('excessive nesting (1001)', cjson.encode, cycle)
        local json = cjson.new()
        json.encode_number_precision(1)
        same(json.encode({0.26, 7.1, 70}), '[0.3,7,7e+01]')
    "#);
}

#[test]
fn cjson_decodes_like_redis() {
    run(r#"
        same(cjson.encode(cjson.decode(' [+1, 0x10,01,-.5,1e2,{"a":null}]')), '[1,16,1,-0.5,100,{"a":null}]')
        same(cjson.decode([["a\ud83d\ude00\t"]]), 'a\240\159\152\128\t')
        fails('Expected comma or array end but found invalid token at character 3', cjson.decode, '[1e]')
        fails('Expected value but found invalid unicode escape code at character 3', cjson.decode, [["a\ud800b"]])
        fails('Expected object key string but found T_OBJ_END at character 8', cjson.decode, '{"a":1,}')
        fails('nested data structures (1001) at character 5001', cjson.decode, ('{"a":'):rep(2000))
    "#);
}

#[test]
fn cmsgpack_uses_the_shortest_encodings() {
    run(r"
        same(cmsgpack.pack(127, 128, 65536, -32, -128, -129), '\127\204\128\206\0\1\0\0\224\208\128\209\255\127')
        same(cmsgpack.pack(0.5, {}, {a = {true}}, type), '\202\63\0\0\0\144\129\161a\145\195\192')
        for _, value in ipairs({0.1, -2^63, 2^63, 2^32, ('x'):rep(32), ('x'):rep(65536)}) do
            same(cmsgpack.unpack(cmsgpack.pack(value)), value)
        end
        same(table.concat({cmsgpack.unpack_limit('\1\2\3', 2, 1)}, ' '), '-1 2 3')
        fails('Missing bytes in input.', cmsgpack.unpack, '\221\255\255\255\255')
        fails('Bad data format in input.', cmsgpack.unpack, '\196\1a')
        local cycle = {}
        cycle[1] = cycle
        same(cmsgpack.pack(cycle), ('\145'):rep(16) .. '\192')
    ");
}

#[test]
fn struct_and_bit_follow_c_semantics() {
    run(r"
        same(struct.pack('>!2bi3sc2', 1, -2, 'a', 'xyz'), '\1\0\255\255\254a\0xy')
        same(table.concat({struct.unpack('hBc0s', '.\254\255\2abc\0', 2)}, ' '), '-2 ab c 9')
        same(struct.size('!bd'), 16)
        fails('data string too short', struct.unpack, 'bc0', '\255')
        fails('data string too short', struct.unpack, '!3', 'a', 3)
        fails('integral size overflow', struct.size, 'c99999999999')
        same(bit.bor(2^31, 2.5, '1'), -2147483645)
        same(bit.arshift(-8, 33), -4)
        same(bit.tohex(255, -3), '0FF')
    ");
}

#[test]
fn nesting_depth_and_result_count_have_hard_limits() {
    run(r"
        cjson.decode_max_depth(1e9)
        fails('nested data structures (1001)', cjson.decode, ('['):rep(1e5))
        fails('too many nested tables', cmsgpack.unpack, ('\129\161a'):rep(1e5))
        fails('stack', cmsgpack.unpack, ('\144'):rep(1e5))
        fails('stack', struct.unpack, ('c'):rep(1e5), ('x'):rep(1e5))
        same(bit.tohex(255, -2^31), '000000FF')
    ");
}

#[test]
fn cjson_settings_are_reset_between_scripts() {
    assert!(eval("cjson.encode_max_depth(1) cjson.encode({{}})").contains("excessive nesting"));
    assert_eq!(eval("return cjson.encode({{}})"), "$4 [{}]");
}

#[test]
fn each_instance_of_cjson_has_its_own_settings() {
    run(r"
        local one, other = cjson.new(), cjson.new()
        cjson.encode_max_depth(7)
        same(one.encode_invalid_numbers('null'), 'null')
        same(one.encode({0/0}), '[null]')
        same(other.encode_invalid_numbers(), false)
        same(cjson.encode_invalid_numbers(), false)
        same(one.encode_max_depth(), 1000)
        same(table.concat({select(2, other.encode_sparse_array(nil, 5))}, ' '), '5 10')
        fails([[invalid option 'null']], one.encode_keep_buffer, 'null')
    ");
}
