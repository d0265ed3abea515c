//! Templates for hashes, sets, lists and SORT.
//!
//! A command that selects random elements follows a listing of its collection, against which it is checked. A blocking pop
//! follows a push, or is in a transaction, so it never blocks.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    // One call must return all elements, because cursors differ from Redis's.
    ("scan", "(0|0|0|0|x) COUNT (100000|100000|100000|0) [MATCH (*|m*|?|*1)] ([]|[]|[]|[TYPE set|MATCH|NOVALUES])"),
    ("fields", "FIELDS (1 $member|2 $member $member|4 $member $member $member $member|(1|#-1..3|x) $member)"),
    // No field expires during a run, and GT and LT are given absolute times only, which both servers agree on.
    ("field_expiry", "EX 500000|PX 600000000|EXAT #5000000000..5000000003|PXAT #5000000000000..5000000003000|(EX|PXAT) (0|-1|x|70368744177664)"),
    ("picks", "#-5..5|#-5..5|#-40..40|1000|(x|-9223372036854775808)"),
    ("side", "LEFT|RIGHT|left|right"),
    ("timeout", r#"0|1|0.5|100|(-1|x|""|1e3)"#),
    ("lists", "1 $list|2 $list $list|3 $list $list $list|#-1..3 $list"),
    ("numbers", "numbers~$suffix"),
    ("sort_options", "[LIMIT (#0..3|#-3..30) #-1..12] [ASC|DESC] [<GET (#|weight*|object*-\\>field|string*|none)>]"),
];

#[rustfmt::skip]
pub const HASHES: &[(usize, &str)] = &[
    (16, "(HSET|HSET|HMSET) $hash <$member ($value|$member)>"),
    (2, "HSET $hash <<<<$member $value>>>>"),
    (4, "HSETNX $hash $member $value"),
    (12, "(HGET|HEXISTS|HSTRLEN) $hash $member"),
    (4, "HMGET $hash <$member>"),
    (8, "(HGETALL|HKEYS|HVALS|HLEN) $hash"),
    (12, "HDEL $hash (<$member>|<<$member>>)"),
    (5, "HINCRBY $hash $member $index"),
    (5, "HINCRBYFLOAT $hash $member $fraction"),
    (3, "HGETALL @hash ; HRANDFIELD @hash ([$picks]|$picks (WITHVALUES|WITHVALUES [x]|x))"),
    (2, "HSCAN $hash $scan ;"),
    (2, "DEL $hash"),
    (10, "(HEXPIREAT $hash (#5000000000..5000000003|#5000000000..5000000003|#-1..1)|HPEXPIREAT $hash #5000000000000..5000000003000) [NX|XX|GT|LT] $fields ([]|[]|[]|[NX|x|FIELDS])"),
    (3, "(HEXPIRE|HPEXPIRE) $hash (700000000|700000000|0|x|70368744177663) [NX|XX] $fields ;"),
    (12, "(HTTL|HPTTL|HEXPIRETIME|HPEXPIRETIME|HPERSIST|HGETDEL) $hash $fields"),
    (5, "HGETEX $hash [$field_expiry|PERSIST] $fields ([]|[]|[]|[PERSIST|EX|KEEPTTL]) ;"),
    (10, "HSETEX $hash [FNX|FXX] [$field_expiry|$field_expiry|KEEPTTL] FIELDS (1 $member $value|2 $member $value $member $value|(1|#0..2) $member $member) ([]|[]|[]|[FXX|KEEPTTL|PERSIST]) ;"),
];

#[rustfmt::skip]
pub const SETS: &[(usize, &str)] = &[
    (20, "SADD $set (<$member>|<#0..9>)"),
    (3, "SADD $set <<<<$member>>>>"),
    (10, "SREM $set (<$member>|<<$member>>)"),
    (7, "(SCARD|SMEMBERS) $set"),
    (4, "SISMEMBER $set $member"),
    (4, "SMISMEMBER $set <$member>"),
    (7, "SMOVE $set $set $member"),
    (7, "(SINTER|SUNION|SDIFF) <$set>"),
    (5, "(SINTERSTORE|SUNIONSTORE|SDIFFSTORE) $set <$set>"),
    (4, "SINTERCARD (1 $set|2 $set $set|3 $set $set $set|#-1..3 $set) [LIMIT $count]"),
    (3, "SMEMBERS @set ; SRANDMEMBER @set ([$picks]|$picks [[x]])"),
    (3, "COPY $set popped ; SMEMBERS popped ; SPOP popped [$count [[x]]] ; SCARD popped ; DEL popped"),
    (2, "SSCAN $set $scan ;"),
    (1, "DEL $set"),
];

#[rustfmt::skip]
pub const LISTS: &[(usize, &str)] = &[
    (18, "(LPUSH|RPUSH)~[[X]] $list <$member>"),
    (3, "(LPUSH|RPUSH) $list <<<<$member>>>>"),
    (8, "(LPOP|RPOP) $list [$count]"),
    (3, "LLEN $list"),
    (5, "LINDEX $list $index"),
    // No huge indexes: Redis truncates them to 32 bits in a short list, and overwrites an element.
    (5, "LSET $list (0|-1|#-4..4|#-12..12|#-60..60|(007|x|2147483647)) $member"),
    (9, "LRANGE $list (0 -1|$index $index)"),
    (3, "LTRIM $list (#0..3 #-4..-1|$index $index)"),
    (6, "LINSERT $list (BEFORE|after) $member $member"),
    (6, "LREM $list $index $member"),
    (6, "LPOS $list $member [RANK (#-3..3|#-3..3|$odd)] [COUNT $count] [MAXLEN $count]"),
    (7, "LMOVE $list $list $side $side|RPOPLPUSH $list $list"),
    (4, "LMPOP $lists $side [COUNT $count]"),
    (4, "RPUSH @list $member ; ((BLPOP|BRPOP) [$list] @list [$list] $timeout|BRPOPLPUSH @list $list $timeout
         |BLMOVE @list $list $side $side $timeout|BLMPOP $timeout 2 $list @list $side [COUNT $count])"),
    (2, "MULTI ; ((BLPOP|BRPOP) <$list> $timeout|BRPOPLPUSH $list $list $timeout
         |BLMOVE $list $list $side ($side|x) $timeout|BLMPOP $timeout $lists $side [COUNT $count]) ; EXEC"),
    (2, "DEL $list"),
];

/// Templates for SORT. The order is unspecified for a plain set with `BY nosort`, and for equal weights with ALPHA.
#[rustfmt::skip]
pub const SORT: &[(usize, &str)] = &[
    (4, "(RPUSH numbers~[{slot}]~0|SADD numbers1) <#0..12|#0..12|#-9..99~[.5|e1]> ;"),
    (2, "ZADD numbers{slot}1 <#0..5 #0..12> ;"),
    (6, "(SET weight~#0..12|HSET object~#0..12 field) #-9..9 ;"),
    (8, "(SORT|SORT_RO) $numbers [ALPHA|BY (weight*|object*-\\>field)] $sort_options
         [[STORE $list]] [[[x|LIMIT 1|LIMIT x 1|GET]]] ;"),
    (2, "SORT (numbers0|numbers{slot}1) BY nosort $sort_options [STORE $list] ;"),
    (1, "SORT numbers1 BY nosort $sort_options STORE $list ;"),
    (3, "SORT $key $sort_options [ALPHA STORE sorted] ; LRANGE sorted 0 -1"),
    (1, "DEL $numbers"),
];
