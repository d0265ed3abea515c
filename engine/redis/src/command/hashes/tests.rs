//! Tests of the hash commands. The expected replies and events are from Redis 8.8.

use crate::command::testing::assert_replies_and_events;

#[test]
fn fields_are_set_read_and_removed() {
    assert_replies_and_events(&[
        "HSET h a 1 b 22 a 3 => :2 | h hset h",
        "HSETNX h a 4 => :0",
        "HSETNX h c 4 => :1 | h hset h",
        "HMSET h c 4 => +OK | h hset h",
        "HMGET h a x c => [$3 $-1 $4]",
        "HSTRLEN h b => :2",
        "HEXISTS h x => :0",
        "HLEN h => :3",
        "HDEL h x => :0",
        "HDEL h a c c => :2 | h hdel h",
        "HGETALL h => {$b=$22}",
        "HKEYS h => [$b]",
        "HVALS h => [$22]",
        "HDEL h b => :1 | h hdel h, g del h",
        "HGET h b => $-1",
        "HGETALL h => {}",
        "HSET h a 1 b => -ERR wrong number of arguments for 'hset' command",
    ]);
}

#[test]
fn numbers_are_added_unless_they_overflow() {
    assert_replies_and_events(&[
        "HINCRBY h n 9223372036854775807 => :9223372036854775807 | h hincrby h",
        "HINCRBY h n 1 => -ERR increment or decrement would overflow",
        "HINCRBYFLOAT h f 10.50 => $10.5 | h hincrbyfloat h",
        "HINCRBYFLOAT h f 0.1 => $10.6 | h hincrbyfloat h",
        "HINCRBY h f 1 => -ERR hash value is not an integer",
        "HINCRBYFLOAT h f inf => -ERR value is NaN or Infinity",
        "HSET h w word => :1 | h hset h",
        "HINCRBYFLOAT h w 1 => -ERR hash value is not a float",
    ]);
}

#[test]
fn random_fields_repeat_only_for_a_negative_count() {
    assert_replies_and_events(&[
        "HRANDFIELD h => $-1",
        "HRANDFIELD h -9999999999 => []",
        "HSET h f v => :1 | h hset h",
        "HRANDFIELD h => $f",
        "HRANDFIELD h 3 => [$f]",
        "HRANDFIELD h -3 => [$f $f $f]",
        "HRANDFIELD h -2 WITHVALUES => [$f $v $f $v]",
        "HRANDFIELD h 1 WITHSCORES => -ERR syntax error",
    ]);
}

#[test]
fn a_scan_checks_its_cursor_then_its_key_then_its_options() {
    assert_replies_and_events(&[
        "SET s v => +OK | $ set s",
        "HSCAN s x => -ERR invalid cursor",
        "HSCAN s 0 COUNT 0 => -WRONGTYPE",
        "HSCAN h 7 COUNT 0 => [$0 []]",
        "HSET h ab 1 ba 2 => :2 | h hset h",
        "HSCAN h 0 COUNT 0 => -ERR syntax error",
        "HSCAN h 0 MATCH => -ERR syntax error",
        "HSCAN h 0 MATCH a* COUNT 99 => [$0 [$ab $1]]",
    ]);
}

#[test]
fn field_deadlines_are_set_preserved_and_cleared() {
    assert_replies_and_events(&[
        "HSETEX h FNX PX 1500 FIELDS 2 a 1 b 2 => :1 | h hset h, h hexpire h",
        "HSETEX h FXX FIELDS 2 a 1 c 3 => :0",
        "HSET h b 2 c 3 => :1 | h hset h",
        "HINCRBY h a 1 => :2 | h hincrby h",
        "HTTL h FIELDS 3 a b x => [:2 :-1 :-2]",
        "HEXPIRE h 9 NX FIELDS 4 a b b x => [:0 :1 :0 :-2] | h hexpire h",
        "HEXPIRE h 5 GT FIELDS 3 a b c => [:1 :0 :0] | h hexpire h",
        "HPEXPIRETIME h FIELDS 2 a b => [:1005000 :1009000]",
        "HGETEX h PERSIST FIELDS 1 a => [$2] | h hpersist h",
        "HPERSIST h FIELDS 2 a x => [:-1 :-2]",
        "HEXPIREAT h 1 FIELDS 2 a a => [:2 :-2] | h hdel h",
        "HGETDEL h FIELDS 3 b b c => [$2 $-1 $3] | h hdel h, g del h",
    ]);
}
