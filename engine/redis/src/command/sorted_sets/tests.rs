//! Sorted set command tests. The expected replies and events are those of Redis 7.0.

use crate::command::Quota;
use crate::command::testing::{Store, assert_replies_and_events};

#[test]
fn conditions_decide_which_scores_change() {
    assert_replies_and_events(&[
        "ZADD z XX 1 a => :0",
        "ZADD z 1 a 2 b 3 a => :2 | z zadd z",
        "ZADD z NX 9 a => :0",
        "ZADD z GT CH 1 a 5 b 0.1 c => :2 | z zadd z",
        "ZADD z LT INCR 1 a => $-1",
        "ZINCRBY z 0 a => $3",
        "ZINCRBY z inf a => $inf | z zincr z",
        "ZINCRBY z -inf a => -ERR resulting score is not a number (NaN)",
        "ZMSCORE z a c x => [$inf $0.1 $-1]",
        "ZADD z 1 x nan y => -ERR value is not a valid float",
        "ZADD z NX XX 1 => -ERR syntax error",
        "ZADD z NX GT 1 a => -ERR GT, LT, and/or NX options at the same time are not compatible",
        "ZADD z INCR 1 a 2 b => -ERR INCR option supports a single increment-element pair",
        "ZCARD z => :3",
        "ZREM z a b c x => :3 | z zrem z, g del z",
    ]);
}

#[test]
fn ranks_and_scores_select_from_either_end() {
    assert_replies_and_events(&[
        "ZADD z 1 a 2 b 3 c 4 d => :4 | z zadd z",
        "ZRANK z b => :1",
        "ZREVRANK z b => :2",
        "ZRANGE z -2 99 WITHSCORES => [$c $3 $d $4]",
        "ZREVRANGE z -9223372036854775808 1 => [$d $c]",
        "ZRANGE z (1 3 BYSCORE => [$b $c]",
        "ZRANGE z +inf -inf BYSCORE REV LIMIT 1 2 => [$c $b]",
        "ZRANGEBYSCORE z 1 4 LIMIT 2 -5 => [$c $d]",
        "ZRANGEBYSCORE z 1 4 LIMIT -1 2 => []",
        "ZCOUNT z (2 (2 => :0",
        "ZCOUNT z x 2 => -ERR min or max is not a float",
        "ZREVRANGE z 0 1 BYSCORE => -ERR syntax error",
        "ZRANGESTORE z z 0 2 REV => :3 | z zrangestore z",
        "ZREMRANGEBYSCORE z 2 (3 => :1 | z zremrangebyscore z",
        "ZREMRANGEBYRANK z 0 -1 => :2 | z zremrangebyrank z, g del z",
    ]);
}

#[test]
fn lexical_ranges_select_among_equal_scores() {
    assert_replies_and_events(&[
        "ZADD z 0 a 0 ab 0 b 0 c => :4 | z zadd z",
        "ZRANGEBYLEX z (a [b => [$ab $b]",
        "ZREVRANGEBYLEX z (c - LIMIT 0 2 => [$b $ab]",
        "ZLEXCOUNT z + - => :0",
        "ZLEXCOUNT z a b => -ERR min or max not valid string range item",
        "ZREMRANGEBYLEX z [ab + => :3 | z zremrangebylex z",
        "ZSCAN z 0 COUNT 100 => [$0 [$a $0]]",
        "ZRANDMEMBER z -2 WITHSCORES => [$a $0 $a $0]",
        "ZRANDMEMBER z 2 => [$a]",
        "ZRANDMEMBER none => $-1",
    ]);
}

#[test]
fn pops_take_from_the_first_key_that_exists() {
    assert_replies_and_events(&[
        "ZADD z 1 a 2 b 3 c 4 d => :4 | z zadd z",
        "ZPOPMIN z 0 => []",
        "ZPOPMIN z -1 => -ERR value is out of range, must be positive",
        "ZPOPMAX z => [$d $4] | z zpopmax z",
        "BZPOPMIN none z 0 => [$z $a $1] | z zpopmin z",
        "BZMPOP x 1 z LEFT => -ERR syntax error",
        "ZMPOP 2 none z MAX COUNT 9 => [$z [[$c $3] [$b $2]]] | z zpopmax z, g del z",
        "ZMPOP 1 z MIN => $-1",
    ]);
}

#[test]
fn sets_and_sorted_sets_are_combined() {
    assert_replies_and_events(&[
        "ZADD z 1 a 2 b inf c => :3 | z zadd z",
        "SADD s b c d => :3 | s sadd s",
        "ZUNION 2 z s WEIGHTS 0 2 WITHSCORES => [$a $0 $b $2 $c $2 $d $2]",
        "ZINTER 2 z s AGGREGATE MAX WITHSCORES => [$b $2 $c $inf]",
        "ZINTER 2 z z WEIGHTS 1 -1 WITHSCORES => [$a $0 $b $0 $c $0]",
        "ZDIFF 2 s z WITHSCORES => [$d $1]",
        "ZINTERCARD 2 z s => :2",
        "ZINTERCARD 2 z s LIMIT 1 => :1",
        "ZUNION 0 z => -ERR at least 1 input key is needed for 'zunion' command",
        "SET t v EX 100 => +OK | $ set t, g expire t",
        "ZUNION 1 t WEIGHTS x => -WRONGTYPE",
        "ZUNIONSTORE t 2 z s => :4 | z zunionstore t",
        "TTL t => :-1",
        "ZINTERSTORE t 2 z none => :0 | g del t",
        "ZDIFFSTORE t 2 z z => :0",
    ]);
}

#[test]
fn aggregate_count_remains_an_error_in_older_entries() {
    let mut store = Store::at(1);
    store.run("ZADD {k}a 5 x");
    let line = "ZUNIONSTORE {k}b 1 {k}a AGGREGATE COUNT";
    assert_eq!(store.run(line), ":1");
    store.quota = Quota::SavedBytes(1 << 20);
    assert_eq!(store.run(line), "-ERR syntax error");
}
