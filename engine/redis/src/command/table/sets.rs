//! The commands on sets.

use super::prelude::*;
use crate::command::elements;
use crate::command::sets::{self, algebra};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "sadd", arity: -3, group: Group::Set, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "1.0.0", uses: &[EXTENDED], semantics: 3, complexity: "O(N), N the number of members named", handler: call!(elements::read_many, sets::sadd), event: Some(('s', "sadd")),
        arguments: "key member [member ...]", summary: "Adds members. Answers how many are new.", ..ROW },
    Spec { name: "scard", arity: 2, group: Group::Set, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "1.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_key, sets::scard),
        arguments: "key", summary: "Answers the number of members.", ..ROW },
    Spec { name: "sdiff", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ALL_KEYS, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N), N the number of members of all sets", handler: call!(algebra::read_keys, algebra::sdiff),
        arguments: "key [key ...]", summary: "Answers the members of the first set that are in none of the others.", ..ROW },
    Spec { name: "sdiffstore", arity: -3, group: Group::Set, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "1.0.0", uses: &[OVERWRITTEN, READ], semantics: 3, complexity: "O(N), N the number of members of all sets", handler: call!(elements::read_many, algebra::sdiffstore), event: Some(('s', "sdiffstore")),
        arguments: "destination key [key ...]", summary: "Stores the result of SDIFF. Answers its size.", ..ROW },
    Spec { name: "sinter", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ALL_KEYS, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N * M), N the size of the smallest set, M the number of sets", handler: call!(algebra::read_keys, algebra::sinter),
        arguments: "key [key ...]", summary: "Answers the members that are in all of the sets.", ..ROW },
    Spec { name: "sintercard", arity: -3, group: Group::Set, flags: &[ReadOnly], keys: NO_KEY, movable: Some(Movable::Counted(1)), since: "7.0.0", semantics: 3, complexity: "O(N * M), N the size of the smallest set, M the number of sets", handler: call!(algebra::read_sintercard, algebra::sintercard),
        arguments: "numkeys key [key ...] [LIMIT limit]", summary: "Answers how many members are in all of the sets, counting no further than the limit.", ..ROW },
    Spec { name: "sinterstore", arity: -3, group: Group::Set, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "1.0.0", uses: &[CHANGED_UNSEEN, READ], semantics: 3, complexity: "O(N * M), N the size of the smallest set, M the number of sets", handler: call!(elements::read_many, algebra::sinterstore), event: Some(('s', "sinterstore")),
        arguments: "destination key [key ...]", summary: "Stores the result of SINTER. Answers its size.", ..ROW },
    Spec { name: "sismember", arity: 3, group: Group::Set, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "1.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, sets::sismember),
        arguments: "key member", summary: "Answers 1 if the set has the member, or 0.", ..ROW },
    Spec { name: "smembers", arity: 2, group: Group::Set, flags: &[ReadOnly], keys: ONE_KEY, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N), N the number of members", handler: call!(elements::read_key, sets::smembers),
        arguments: "key", summary: "Answers all members.", ..ROW },
    Spec { name: "smismember", arity: -3, group: Group::Set, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "6.2.0", semantics: 3, complexity: "O(N), N the number of members named", handler: call!(elements::read_many, sets::smismember),
        arguments: "key member [member ...]", summary: "Answers 1 or 0 for each member, as SISMEMBER does.", ..ROW },
    Spec { name: "smove", arity: 4, group: Group::Set, flags: &[Write, Fast], keys: TWO_KEYS, since: "1.0.0", uses: &[TAKEN, EXTENDED], semantics: 3, complexity: "O(1)", handler: call!(elements::read_three, sets::smove), event: Some(('s', "sadd")),
        arguments: "source destination member", summary: "Moves a member to another set. Answers 1, or 0 if the source does not have it.", ..ROW },
    Spec { name: "spop", arity: -2, group: Group::Set, flags: &[Write, Fast], keys: ONE_KEY, since: "1.0.0", uses: &[TAKEN], tips: RANDOM, semantics: 3, complexity: "O(N), N the number of members answered", handler: call!(sets::read_spop, sets::spop), event: Some(('s', "spop")),
        arguments: "key [count]", summary: "Removes random members and answers them.", ..ROW },
    Spec { name: "srandmember", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ONE_KEY, since: "1.0.0", tips: RANDOM, semantics: 3, complexity: "O(N), N the number of members answered", handler: call!(sets::read_srandmember, sets::srandmember),
        arguments: "key [count]", summary: "Answers random members. A negative count allows repetitions, up to 1,048,576 members and 512 MiB.", ..ROW },
    Spec { name: "srem", arity: -3, group: Group::Set, flags: &[Write, Fast], keys: ONE_KEY, since: "1.0.0", uses: &[SHRUNK], semantics: 3, complexity: "O(N), N the number of members named", handler: call!(elements::read_many, sets::srem), event: Some(('s', "srem")),
        arguments: "key member [member ...]", summary: "Removes members. Answers how many existed.", ..ROW },
    Spec { name: "sscan", arity: -3, group: Group::Set, flags: &[ReadOnly], keys: ONE_KEY, since: "2.8.0", tips: RANDOM, semantics: 3, complexity: "O(COUNT) a call", handler: call!(elements::read_scan, sets::sscan),
        arguments: "key cursor [MATCH pattern] [COUNT count]", summary: "Answers some members and the next cursor. A scan begins and ends with 0.", ..ROW },
    Spec { name: "sunion", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ALL_KEYS, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N log N), N the number of members of all sets", handler: call!(algebra::read_keys, algebra::sunion),
        arguments: "key [key ...]", summary: "Answers the members that are in any of the sets.", ..ROW },
    Spec { name: "sunionstore", arity: -3, group: Group::Set, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "1.0.0", uses: &[OVERWRITTEN, READ], semantics: 3, complexity: "O(N log N), N the number of members of all sets", handler: call!(elements::read_many, algebra::sunionstore), event: Some(('s', "sunionstore")),
        arguments: "destination key [key ...]", summary: "Stores the result of SUNION. Answers its size.", ..ROW },
];
