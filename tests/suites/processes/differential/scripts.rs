//! Templates for scripts, and for the libraries that they can use.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    // The arguments of EVAL for a script that runs one command whose reply must be identical on both servers.
    ("scripted", "1 $string (GET|INCR|(SET|APPEND) $value|NOSUCHCOMMAND|GET x|WATCH)|1 $key (TYPE|DEL|PERSIST)
                  |1 $hash (HSET $member $value|HMGET <$member>)|1 $set (SADD|SREM|SMISMEMBER) <$member>
                  |1 $list (RPUSH <$member>|LPOP [$count]|LRANGE $index $index|RPOPLPUSH $list|BLPOP 0|BRPOPLPUSH $list 0)
                  |1 scores (ZADD #1..9~[.1] $member|ZSCORE $member|ZPOPMIN [2]|BZPOPMAX 0|ZRANGE 0 3 WITHSCORES)"),
    ("call", "`redis.`~(call|pcall)~`(ARGV[1], KEYS[1], unpack(ARGV, 2))`"),
    // Uses `call` only: the error tables that Redis's `pcall` returns have an internal field.
    ("call_as_json", "`cjson.encode(redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2)))`"),
    ("lua_number", "#-40..300|#-99..99~.~#0..999|[-]~2^~#0..52~[-1|+1]|#1..9~e~#-20..17|1/3"),
    ("lua_scalar", r#"$lua_number|$lua_number|(true|false|nil|cjson.null)|'~[a|12|`/"\\\n\1\127\200`]~'
                      |`('x'):rep(`~(31|32|255|256)~`)`"#),
    ("lua_field", "$lua_value|$lua_value|(a|b|name|`[`~(#-1..14|1.5|true)~`]`)~=~$lua_value"),
    ("lua_value", "$lua_scalar|$lua_scalar|$lua_scalar|{~(<$lua_field ,>|<$lua_field ,>|[<<<1,>>>])~}"),
    ("json_scalar", r#"#-99..99~[.5|e3|E-2]|(true|false|null)|`"`~<a|`\n`|`\/`|`\u00e9`|`\ud83d\ude00`>~`"`"#),
    ("json", r#"$json_scalar|$json_scalar|\[~[$json [, $json] [`, ` $json]]~\]|{~[`"a":` $json [`,"b" : ` $json]]~}"#),
    ("json_junk", r#"$json|{|}|\[|\]|,|:|`"`|`"\x"`|`"\ud83d"`|`"\u12"`|-|+|.|e|0|0x|1f|inf|NaN|tru|` `"#),
    ("byte", "#0..3|#0..255|#128..162|#192..223"),
    // No unknown format letters: Redis's `struct.size` skips them, whereas this server's rejects them, as `pack` does.
    // No `c0` after a float: Redis converts it to a size, which is undefined in C if it is out of range.
    ("struct_format", r"'~[\<|\>|!|!2]~[[[c0]]]~<b|B|h|H|l|L|T|i|I|(i|I)~#1..8|f|d|x|c~[#1..2]|(b|B|h|i|c|s)~[x]~c0|s|(?|!3|i33|` `)>~'"),
];

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (12, "EVAL~[[_RO]] [`redis.setresp(3) `]~`return `~($call|{~$call~,~$call~}|$call_as_json)
          $scripted ;"),
    (1, "EVAL `redis.call('SELECT', 1) `~$call~[` error('late')`] $scripted ;"),
    (1, "EVAL `return {KEYS, ARGV}` (#-1..3|x) <$string> ;"),
    (1, "EVAL `return redis.call('ECHO', `~$lua_value~`)` 0"),
    (4, "EVAL `return redis.call('ECHO', `~($lua_number|#1..9007199254740991~*2^~(#-80..30|#-1074..970)|2^~#-1074..1023)~`)` 0"),
    (1, "EVAL `local start = os.clock() return {type(start), os.clock() >= start, type(os.exit)}` 0"),
    (1, "EVAL `return redis.`~(log|setresp|set_repl|sha1hex|error_reply|status_reply)~`(`~[9|'x'|9,9|'x',9]~`)` 0"),
    (3, "EVAL `return `~($lua_value|{~(ok|err|double)~=~($lua_number|'x'|`'MY text'`)~}) 0"),
    (4, "EVAL `return `~(cjson.encode|cmsgpack.pack)~`(`~$lua_value~`)` 0"),
    (1, "EVAL `local json = cjson.new() return {{json.encode_`~(sparse_array|max_depth|number_precision|invalid_numbers)
         ~`(`~(#0..15|true|'null'|true,1,2)~`)}, json.encode({`~$lua_value~[,1/0]~`})}` 0"),
    (4, r#"EVAL `return cmsgpack.pack(cjson.decode(ARGV[1]))` 0 ""~($json|<$json_junk>)"#),
    (1, r#"EVAL `local json = cjson.new() json.decode_invalid_numbers(false) json.decode(ARGV[1])` 0 ""~<$json_junk>"#),
    (1, r#"EVAL `local json = cjson.new() json.decode_array_with_array_mt(true) return json.encode(json.decode(ARGV[1]))`
           0 ""~$json"#),
    (1, "EVAL `return redis.acl_check_cmd(unpack(ARGV))` 0 (GET|NOSUCHCOMMAND) a ;"),
    (2, "EVAL `return cjson.encode(cmsgpack.unpack(cmsgpack.pack(`~$lua_value~`)))` 0"),
    (2, "EVAL `return cjson.encode({cmsgpack.unpack`~[_one|_limit]~`(string.char(unpack(ARGV)),`~#-1..2~[,1]~`)})`
         0 <<$byte>> ;"),
    (2, "EVAL `return struct.`~(pack|pack|size)~`(`~$struct_format~<, $lua_number>~[[,'ab']]~`)` 0"),
    (2, "EVAL `return cmsgpack.pack(struct.unpack(`~$struct_format~`, string.char(unpack(ARGV))`~[, #0..3]~`))`
         0 <<<#0..3|#0..126|#128..254>>> ;"),
    (2, "EVAL `return bit.`~(tobit|bnot|bswap|band|bor|bxor|lshift|rshift|arshift|rol|ror|tohex)
         ~`(`~$lua_scalar~[, #-40..40]~`)` 0"),
];
