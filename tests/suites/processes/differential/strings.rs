//! Templates for strings, their bits, and HyperLogLog.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    ("value", "#-100..100|$number_text|$other_text"),
    ("number_text", "0|1|-1|42|9999|9223372036854775807|-9223372036854775808|3.0e3|10.5|0.1|-0|1e-18"),
    ("other_text", "\"\"|foobar|ohmytext|mynewtext|\u{0}\u{ff}\u{80}
                    |a-somewhat-longer-value,-longer-than-Redis-embeds"),
    ("fraction", "0.1|-1.5|3.0e3|1e-17|100|1e20|x|inf"),
    ("set_option", "NX|XX|GET|GET|KEEPTTL|EX $seconds|PX (100000000|0|-1|x)|EXAT $deadline|PXAT $deadline_ms"),
    // The digests below are those of "v" and "".
    ("known", r#"v|42|"""#),
    ("digest", "f7042be43fb80714|F7042BE43FB80714|2d06800538d394c2|not-hexadecimal!"),
    ("comparison", "(IFEQ|ifne) $known|(IFDEQ|IFDNE) $digest"),
    ("pairs", "1 $string $known|2 $string $value $string $known|3 $string 1 $string 2 $key 3|$odd $string v"),
    ("bit_operation", "AND|or|XOR|DIFF|diff1|ANDOR|ONE"),
    ("bit", r#"#0..200|#0..200|#0..200|(#0..200|#0..200|(-1|x|4294967296|\#1|""))"#),
    ("bits", r"(u1|i5|u8|i8|u13|i16|u32|u63|i64|u64) (0|3|\#1|\#2|17|100)"),
    ("bits_value", "0|1|-1|100|-100|255|1000000|x"),
    ("sketch", "sketch~$suffix"),
];

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (6, "SET $string $value [$set_option] [$set_option]"),
    // No malformed digest together with GET: Redis then sends two replies.
    (5, "SET $string $known [[$set_option]] $comparison [$set_option|$set_option|($comparison|IFEQ|PXAT 1)] ;"),
    (1, "SET $string $known (IFDEQ|IFDNE) $value ;"),
    (2, "DELEX $string [$comparison|$comparison|(IFDEQ|x) $value]"),
    (1, "DIGEST $string"),
    (3, "MSETEX $pairs [$set_option] [[$set_option]]"),
    (3, "GET $string"),
    (1, "(SETNX|GETSET|APPEND) $string $value"),
    (1, "SETEX $string $seconds $value"),
    (1, "PSETEX $string (100000000|0|x) $value"),
    (2, "(GETDEL|DEL) $string"),
    (1, "GETEX $string [PERSIST|EX $seconds|PXAT $deadline_ms]"),
    (1, "STRLEN $string"),
    (1, "(INCR|DECR) $string"),
    (1, "(INCRBY|DECRBY) $string $index"),
    (2, "INCRBYFLOAT $string $fraction"),
    (1, "MGET <$string>"),
    (2, "(MSET|MSETNX) $string $value $string 1"),
    (2, "(GETRANGE|SUBSTR) $string $index $index"),
    (1, "SETRANGE $string (0|1|5|20|-1|x|536870912) $value"),
    (1, "GETBIT $string $bit"),
    (1, "SETBIT $string $bit (0|1|1|2)"),
    (2, "BITCOUNT $string [$index $index [BIT|BYTE|bit]]"),
    (2, "BITPOS $string (0|1) [$index $index [BIT|BYTE|bit]]"),
    (1, "BITOP ($bit_operation|NOT|NAND) $string $string [$string]"),
    (2, "BITOP $bit_operation @string <$string> ; GET @string"),
    (2, "BITFIELD $string <GET $bits|(SET|INCRBY) $bits $bits_value|[OVERFLOW (WRAP|SAT|FAIL|x)]>"),
    (1, "BITFIELD_RO $string <[GET $bits]>"),
    (1, "LCS $string $string [LEN|IDX MINMATCHLEN (0|2|-1)|IDX WITHMATCHLEN]"),
];

/// Templates for Valkey-only commands.
#[rustfmt::skip]
pub const VALKEY: &[(usize, &str)] = &[
    (6, "SET $string ($known|#long~#long) [IFEQ $known] [GET] ;"),
    (6, "DELIFEQ $string ($known|#long~#long)"),
    (2, "GET $string|RPUSH $key a|DEL $key"),
    (1, "EVAL `return {server == redis, server.call('TYPE', KEYS[1])}` 1 $key ;"),
];

/// Templates for HyperLogLog. Redis caches the result of a single-key PFCOUNT in the string, so that form runs on a copy.
#[rustfmt::skip]
pub const HYPERLOGLOG: &[(usize, &str)] = &[
    (40, "PFADD $sketch [<$member>]"),
    (10, "PFADD $sketch <<<#0..99999>>>"),
    (1, "PFADD $sketch <<<<<<#0..99999>>>>>>"),
    (20, "(GET|STRLEN|TTL) $sketch"),
    (4, "PFCOUNT $sketch <$sketch|$sketch|$sketch|$key> ;"),
    (4, "COPY $sketch counted REPLACE ; PFCOUNT counted"),
    (3, "PFMERGE $sketch [$sketch] [$sketch|$sketch|$key]"),
    (3, "DEL $sketch|EXPIRE $sketch $seconds"),
    (3, "DEL other ; (SET|SADD) other $value ; (PFADD|PFCOUNT|PFMERGE) other [$sketch]"),
];
