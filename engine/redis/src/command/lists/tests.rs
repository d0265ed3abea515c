//! Tests of the list commands. The expected replies and events are from Redis 7.0.

use crate::command::testing::assert_replies_and_events;

#[test]
fn elements_are_pushed_and_popped_at_both_ends() {
    assert_replies_and_events(&[
        "LPUSHX l a => :0",
        "LPUSH l b a => :2 | l lpush l",
        "RPUSHX l c d e f => :6 | l rpush l",
        "LPOP l => $a | l lpop l",
        "RPOP l 2 => [$f $e] | l rpop l",
        "LPOP l 0 => []",
        "BRPOP none l 0 => [$l $d] | l rpop l",
        "LMPOP 2 none l LEFT COUNT 9 => [$l [$b $c]] | l lpop l, g del l",
        "LPOP l 0 => $-1",
        "LMPOP 2 l LEFT => -ERR syntax error",
        "BLMPOP x 0 l LEFT => -ERR numkeys should be greater than 0",
        "BLPOP l -1 => -ERR timeout is negative",
    ]);
}

#[test]
fn a_move_pushes_before_it_pops() {
    assert_replies_and_events(&[
        "RPUSH l a b => :2 | l rpush l",
        "RPOPLPUSH l l => $b | l lpush l, l rpop l",
        "SET s v => +OK | $ set s",
        "RPOPLPUSH l s => -WRONGTYPE",
        "RPOPLPUSH none s => $-1",
        "LMOVE l m LEFT RIGHT => $b | l rpush m, l lpop l",
        "BLMOVE l m RIGHT LEFT 0 => $a | l lpush m, l rpop l, g del l",
        "LRANGE m 0 -1 => [$a $b]",
    ]);
}

#[test]
fn indexes_count_from_either_end() {
    assert_replies_and_events(&[
        "LINDEX l x => $-1",
        "LSET l x v => -ERR no such key",
        "RPUSH l a b c d => :4 | l rpush l",
        "LINDEX l -4 => $a",
        "LINDEX l -5 => $-1",
        "LSET l 4 v => -ERR index out of range",
        "LSET l -2 v => +OK | l lset l",
        "LTRIM l 0 -1 => +OK | l ltrim l",
        "LTRIM l 1 -2 => +OK | l ltrim l",
        "LRANGE l -9 9 => [$b $v]",
        "LTRIM l 2 1 => +OK | l ltrim l, g del l",
    ]);
}

#[test]
fn elements_are_found_by_value() {
    assert_replies_and_events(&[
        "LINSERT l AFTER a b => :0",
        "RPUSH l a b a c a => :5 | l rpush l",
        "LPOS l a RANK 2 => :2",
        "LPOS l a RANK -2 COUNT 0 => [:2 :0]",
        "LPOS l a COUNT 9 MAXLEN 4 => [:0 :2]",
        "LPOS l x => $-1",
        "LINSERT l AFTER x y => :-1",
        "LINSERT l BEFORE c y => :6 | l linsert l",
        "LREM l -2 a => :2 | l lrem l",
        "LRANGE l 0 -1 => [$a $b $y $c]",
    ]);
}
