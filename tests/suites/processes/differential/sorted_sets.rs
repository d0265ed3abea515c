//! Templates for sorted sets and the GEO commands.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    ("good_score", "#-3..3|#-20..20|#-20..20~.~#0..999
                    |(#-9..9~e~#-25..25|#0..999999999999999999|(inf|-inf|-0|0x1.8p1))"),
    ("odd_score", r#"nan|x|""|\ 1|1e999|1e-999|1e-320|+Infinity|.5|5.|1.7e308"#),
    ("score", "$good_score|$good_score|$good_score|($good_score|$good_score|$good_score|$odd_score)"),
    ("min_score", r"-inf|[\(]~#-20..2|[\(]~$score"),
    ("max_score", r"+inf|[\(]~#-2..20|[\(]~$score"),
    // Lexicographic ranges are defined only if all scores are equal.
    ("lex", "lex~$suffix"),
    ("lex_bound", r"\[~$member|\(~$member|(\[|\()~$member|(-|+|(a|-a|\[))"),
    ("lex_up", "(-|$lex_bound) (+|$lex_bound)"),
    ("lex_down", "(+|$lex_bound) (-|$lex_bound)"),
    ("offset_count", "LIMIT (#0..3|#0..3|$index) ($count|$count|-1)"),
    ("by_rank", "(0 -1|$index $index) [REV] [[[$offset_count|REV]]]"),
    ("by_score", "($min_score $max_score BYSCORE|$max_score $min_score REV byscore) [$offset_count]"),
    ("by_lex", "($lex_up BYLEX|$lex_down BYLEX REV) [$offset_count]"),
    ("input", "$zset|$zset|$zset|$set"),
    ("inputs", "1 $input|2 $input $input|2 $input $input|3 $input $input $input|#-1..3 $input"),
    ("weighted", "($inputs|2 $input $input WEIGHTS $score $score) [AGGREGATE (SUM|MIN|max|COUNT)]"),
    // All positions differ, because the order of equal distances is unspecified.
    ("places", "places~$suffix"),
    ("place", "p~#0..5|p~#0..80"),
    ("decimals", "#100000..999999"),
    ("position", "13.~$decimals 38.~$decimals|13.50~$decimals 38.50~$decimals
                  |#-179..179~.~$decimals #-84..84~.~$decimals
                  |[-]~(179.~$decimals|179.~$decimals|180) [-]~(0|70|84|#80..85)~.~$decimals"),
    ("length", "#0..100|#0..999~.5|#0..9000|(#0..50000|#0..50000|(0|-1|inf))"),
    ("unit", "m|km|KM|mi|ft"),
    ("centre", "FROMMEMBER $place|FROMLONLAT $position"),
    ("shape", "BYRADIUS $length $unit|BYBOX $length $length $unit"),
    ("nearest", "[ASC|DESC] [COUNT $count [ANY]]"),
    ("details", "[WITHDIST] [WITHHASH] [WITHCOORD]"),
];

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (12, "ZADD $zset <$score $member>"),
    (4, "ZADD $zset <<<<$good_score $member>>>>"),
    (10, "ZADD $zset [NX|XX|xx] [GT|LT] [CH] (INCR $score $member|[[NX|GT|INCR]] <$score $member>)"),
    (4, "ZINCRBY $zset $score $member"),
    (5, "ZREM $zset <$member>"),
    (8, "(ZSCORE|ZRANK|ZREVRANK) $zset $member"),
    (3, "(ZRANK|ZREVRANK) $zset $member WITHSCORE"),
    (3, "ZCARD $zset|ZMSCORE $zset <$member>"),
    (3, "ZCOUNT $zset $min_score $max_score"),
    (9, "ZRANGE $zset ($by_rank|$by_score) [WITHSCORES]"),
    (2, "ZREVRANGE $zset $index $index [WITHSCORES] [[[REV|BYSCORE|$offset_count]]]"),
    (4, "(ZRANGEBYSCORE $zset $min_score $max_score|ZREVRANGEBYSCORE $zset $max_score $min_score)
         [WITHSCORES] [$offset_count]"),
    (2, "ZRANGESTORE $zset $zset ($by_rank|$by_score)"),
    (3, "ZREMRANGEBYRANK $zset $index $index|ZREMRANGEBYSCORE $zset $min_score $max_score"),
    (4, "ZADD $lex <<0 $member>> ;"),
    (6, "ZRANGE $lex $by_lex|(ZRANGEBYLEX $lex $lex_up|ZREVRANGEBYLEX $lex $lex_down) [$offset_count]"),
    (3, "(ZLEXCOUNT|ZLEXCOUNT|ZREMRANGEBYLEX) $lex $lex_up"),
    (1, "ZRANGESTORE ($lex|$zset) $lex $by_lex ;"),
    (1, "SET other 1 ; (ZRANGEBYLEX|ZLEXCOUNT|ZREMRANGEBYLEX) other $lex_up"),
    (4, "(ZPOPMIN|ZPOPMAX) $zset [$count]"),
    (2, "ZMPOP $inputs (MIN|max) [COUNT $count]"),
    (2, "ZADD @zset 1 $member ;
         ((BZPOPMIN|BZPOPMAX) [$zset] @zset $timeout|BZMPOP $timeout 2 $zset @zset (MIN|MAX) [COUNT $count])"),
    (1, "MULTI ; ((BZPOPMIN|BZPOPMAX) <$zset> $timeout|BZMPOP $timeout $inputs (MIN|MAX|x) [COUNT $count]) ; EXEC"),
    (7, "((ZUNION|ZINTER) $weighted|(ZUNION|ZINTER) $weighted|ZDIFF ($inputs|$inputs|$weighted)) [WITHSCORES]"),
    (4, "ZUNIONSTORE $zset $weighted|ZINTERSTORE $zset $weighted|ZDIFFSTORE $zset $inputs"),
    (2, "ZINTERCARD $inputs [LIMIT $count]"),
    (2, "ZRANGE @zset 0 -1 WITHSCORES ; ZRANDMEMBER @zset ([$picks]|$picks (WITHSCORES|WITHSCORES [x]|x))"),
    (2, "ZSCAN $zset $scan ;"),
    (1, "DEL $zset"),
];

#[rustfmt::skip]
pub const GEO: &[(usize, &str)] = &[
    (20, "GEOADD $places [[NX]] [[XX]] [CH] <$position $place>"),
    (6, "GEODIST $places $place $place [$unit]"),
    (6, "(GEOPOS|GEOHASH|ZMSCORE) $places <[$place]>"),
    (12, "GEOSEARCH $places $centre $shape $nearest $details"),
    (2, "(GEOSEARCH|GEOSEARCHSTORE found) $places <$centre|$shape> <$centre|$shape|(ANY|WITHDIST|STORE x)>"),
    (10, "(GEORADIUS~[_RO] $places $position|GEORADIUSBYMEMBER~[_RO] $places $place) $length $unit $nearest $details"),
    (3, "(GEOSEARCHSTORE @zset $places $centre $shape|GEORADIUS~[[_RO]] $places $position $length $unit STORE @zset)
         $nearest [[[WITHHASH]]] ; ZRANGE @zset 0 -1 WITHSCORES"),
    (3, "(GEOSEARCHSTORE distances $places $centre $shape STOREDIST
         |GEORADIUSBYMEMBER $places $place $length $unit [STORE found] STOREDIST distances) $nearest ;
         ZRANGE distances 0 -1 WITHSCORES"),
    (1, "SET other 1 ; ((GEOPOS|GEOHASH|GEODIST) other a b|GEOADD other $position a|GEOSEARCH other $centre $shape)"),
    (1, "DEL $places|ZREM $places <$place>"),
];
