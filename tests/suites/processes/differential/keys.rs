//! Templates for keys of any type, databases and transactions, and the rules that all families use.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    // Half of the keys share one slot. A key's name gives its usual type.
    ("suffix", "0|1|{slot}0|{slot}1"),
    ("type", "string|hash|set|list|zset|stream"),
    ("key", "$type~$suffix"),
    ("string", "(string|string|string|(string|string|string|$type))~$suffix"),
    ("hash", "(hash|hash|hash|(hash|hash|hash|$type))~$suffix"),
    ("set", "(set|set|set|(set|set|set|$type))~$suffix"),
    ("list", "(list|list|list|(list|list|list|$type))~$suffix"),
    ("zset", "(zset|zset|zset|(zset|zset|zset|$type))~$suffix"),
    ("stream", "(stream|stream|stream|(stream|stream|stream|$type))~$suffix"),
    ("source", "@type~$suffix"),
    ("target", "(@type|@type|@type|$type)~$suffix"),
    ("member", "(a|b|c|d)|(a|b|c|d)|#0..9|m~#0..30|m~#0..300|(#-300..300|$value|$value|#long)"),
    ("odd", r#"007|1.5|x|""|-1|100|-100|9223372036854775807|-9223372036854775808|4294967296"#),
    ("count", "#0..3|#1..3|#1..3|#1..10|(#1..40|$odd)"),
    ("index", "0|-1|#-4..4|#-12..12|(#-60..60|#-60..60|$odd)"),
    ("database", "0|0|0|1|1|15|(16|-1|x)"),
    // No key expires while the test runs: each server has its own clock.
    ("seconds", "100000|200000000|90000000"),
    ("deadline", "4102444800|4102444801|4200000000|5000000000"),
    ("deadline_ms", "4102444800000|4102444800001|5000000000000"),
    // Modifies a watched key with a unique value, so that the write is never a no-op.
    ("change", "SET @key|(RPUSH|SADD) @key|(HSET|ZADD) @key 1"),
    ("begin", "[WATCH @key $key ; [$change unique~#serial ;]] MULTI ;"),
    ("end", "(EXEC|EXEC|EXEC|EXEC|DISCARD) ;"),
];

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (6, "(DEL|UNLINK) $key [$key]"),
    (6, "(EXISTS|TOUCH) <$key>"),
    (6, "TYPE $key"),
    (8, "(RENAME|RENAMENX) $source $target"),
    (10, "COPY $source $target [DB $database] [REPLACE]"),
    (4, "MOVE $key $database"),
    (3, "SELECT (0|0|$database)"),
    (2, "SELECT 1 ; MOVE $key 0 ; COPY $source $target DB 0 REPLACE ; DBSIZE ; SELECT 0"),
    (1, "SWAPDB 0 (0|x|99)"),
    (12, "(TTL|PTTL|EXPIRETIME|PEXPIRETIME) $key"),
    (3, "PERSIST $key"),
    (4, "EXPIRE $key ($seconds|$seconds|-1|0|x|9223372036854775807) [NX|XX]"),
    (5, "EXPIREAT $key $deadline [NX|XX|GT|LT|NX GT|GT LT|ZZ]"),
    (4, "PEXPIREAT $key ($deadline_ms|$deadline_ms|1) [GT|LT]"),
    (3, r"KEYS (*|s*|*{slot}\[0-2\]|nothing)"),
    (3, "SCAN 0 COUNT 1000 [MATCH *s*] [TYPE $type]"),
    (3, "DBSIZE"),
    (2, "RANDOMKEY"),
    (6, "DUMP $key"),
    (2, "RESTORE $key (0|100000000) #payload [REPLACE]"),
    (5, "RESTORE copy (0 #payload|$deadline_ms #payload ABSTTL) REPLACE ; TYPE copy ; PEXPIRETIME copy ; GET copy ;
         HGETALL copy ; SMEMBERS copy ; LRANGE copy 0 -1 ; ZRANGE copy 0 -1 WITHSCORES ; XRANGE copy - +"),
    // Redis never converts back to a compact encoding, so only a new collection's encoding is determined by its elements.
    (2, "DEL new ; ((SADD|RPUSH) new <$member>|(HSET|ZADD) new <#0..999999 $member>) ; OBJECT ENCODING new"),
    (1, "SET @string x~<<<<x>>>> ; OBJECT ENCODING @string"),
    (2, "OBJECT ENCODING none|ECHO $value|NOSUCHCOMMAND [$key $value]|PING"),
    (1, "MULTI ; INCR $string ; MULTI ; EXEC"),
    (1, "EXEC|DISCARD|UNWATCH|(FLUSHALL|FLUSHDB|FLUSHDB) [ASYNC|SYNC|x]"),
];
