//! Templates for values that exceed tiny size limits: chunked strings, incrementally built results, and bulk removals.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    ("chunked", "(chunked0|chunked{slot}1|chunked{slot}2)"),
    ("text", "#long~#long~#long~#long"),
    ("board", "(board0|board{slot}1|board{slot}2)"),
];

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (1, "SET $chunked #long~#long~#long [GET] ;"),
    (6, "(APPEND $chunked #long|SETRANGE $chunked #0..12000 #long|SETBIT $chunked #0..99000 (0|1)) ;"),
    (1, "BITOP $bit_operation @chunked $chunked <$chunked> ; DIGEST @chunked"),
    (1, "MSETEX 1 @chunked @text ; [SETBIT @chunked #0..40000 0 ;] (SET @chunked v|DELEX @chunked) (IFEQ|IFNE) @text"),
    (1, "EVAL `return redis.call('SET', KEYS[1], ARGV[1], 'IFDEQ', redis.call('DIGEST', KEYS[2]) or '')`
         2 $chunked $chunked $text ;"),
    (2, "BITFIELD $chunked <INCRBY i61 #0..99000 #1..9999> ;"),
    (8, "(GETRANGE $chunked|BITCOUNT $chunked|BITPOS $chunked (0|1)) #0..9000 #0..13000 ;"),
    (1, "(BITOP $bit_operation @chunked <$chunked>|RENAME $chunked @chunked|COPY $chunked @chunked REPLACE) ; GET @chunked"),
    (6, "ZADD $board <<<<#0..99 m~#0..400>>>> ;"),
    (1, "((ZPOPMIN|ZPOPMAX) $board|ZMPOP 1 $board MAX COUNT) #2..60 ;"),
    (1, "SORT $board (ALPHA|BY nosort) [DESC] [LIMIT #0..9 #50..300] STORE ranking ; LRANGE ranking 0 -1"),
    (4, "(ZMSCORE|ZREM) $board <<m~#0..400>> ;"),
    (1, "(ZREMRANGEBYRANK|ZREMRANGEBYSCORE) @board #0..40 #20..99 ; ZRANGE @board 0 -1 WITHSCORES"),
    (1, "((ZUNIONSTORE|ZINTERSTORE) @board 2 $board $board AGGREGATE (MAX|COUNT)|ZDIFFSTORE @board 2 $board $board
         |ZRANGESTORE @board $board #0..9 -1|RENAME $board @board|COPY $board @board REPLACE) ; ZRANGE @board 0 -1 WITHSCORES"),
];
