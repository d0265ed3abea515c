//! The commands on sets.

use super::prelude::*;
use crate::command::parse::elements;
use crate::command::sets::{self, algebra};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "sadd", arity: -3, group: Group::Set, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "1.0.0", access: &[INSERT], semantics: 3, complexity: "O(N) for N members given", handler: call!(elements::parse_key_elements, sets::sadd), event: Some(('s', "sadd")),
        arguments: "key member [member ...]", summary: "Add members to a set. Returns the number of new members.", ..ROW },
    Spec { name: "scard", arity: 2, group: Group::Set, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "1.0.0", access: &[READ_METADATA], semantics: 3, complexity: "O(1)", handler: call!(elements::parse_key, sets::scard),
        arguments: "key", summary: "Count the members of a set.", ..ROW },
    Spec { name: "sdiff", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ALL_KEYS, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N) for N members in all the sets", handler: call!(algebra::parse_keys, algebra::sdiff),
        arguments: "key [key ...]", summary: "Return the members of the first set that are in none of the other sets.", ..ROW },
    Spec { name: "sdiffstore", arity: -3, group: Group::Set, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "1.0.0", access: &[OVERWRITE, READ], semantics: 3, complexity: "O(N) for N members in all the sets", handler: call!(elements::parse_key_elements, algebra::sdiffstore), event: Some(('s', "sdiffstore")),
        arguments: "destination key [key ...]", summary: "Store the result of SDIFF at destination. Returns the number of members stored.", large_values: LargeValueMode::Builds, ..ROW },
    Spec { name: "sinter", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ALL_KEYS, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N * M) for M sets, the smallest with N members", handler: call!(algebra::parse_keys, algebra::sinter),
        arguments: "key [key ...]", summary: "Return the members common to all the given sets.", ..ROW },
    Spec { name: "sintercard", arity: -3, group: Group::Set, flags: &[ReadOnly], keys: NO_KEY, movable: Some(MovableKeys::Counted(1)), since: "7.0.0", semantics: 3, complexity: "O(N * M) for M sets, the smallest with N members", handler: call!(algebra::parse_sintercard, algebra::sintercard),
        arguments: "numkeys key [key ...] [LIMIT limit]", summary: "Count the members common to all the given sets, stopping at LIMIT if one is given.", ..ROW },
    Spec { name: "sinterstore", arity: -3, group: Group::Set, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "1.0.0", access: &[OVERWRITE, READ], semantics: 3, complexity: "O(N * M) for M sets, the smallest with N members", handler: call!(elements::parse_key_elements, algebra::sinterstore), event: Some(('s', "sinterstore")),
        arguments: "destination key [key ...]", summary: "Store the result of SINTER at destination. Returns the number of members stored.", large_values: LargeValueMode::Builds, ..ROW },
    Spec { name: "sismember", arity: 3, group: Group::Set, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "1.0.0", access: &[READ_METADATA], semantics: 3, complexity: "O(1)", handler: call!(elements::parse_key_element, sets::sismember),
        arguments: "key member", summary: "Return 1 if a set contains a member, otherwise 0.", ..ROW },
    Spec { name: "smembers", arity: 2, group: Group::Set, flags: &[ReadOnly], keys: ONE_KEY, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N) for N members in the set", handler: call!(elements::parse_key, sets::smembers),
        arguments: "key", summary: "List the members of a set.", large_values: LargeValueMode::LongReply, ..ROW },
    Spec { name: "smismember", arity: -3, group: Group::Set, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "6.2.0", semantics: 3, complexity: "O(N) for N members given", handler: call!(elements::parse_key_elements, sets::smismember),
        arguments: "key member [member ...]", summary: "Test several members of a set at once. Returns 1 or 0 for each.", ..ROW },
    Spec { name: "smove", arity: 4, group: Group::Set, flags: &[Write, Fast], keys: TWO_KEYS, since: "1.0.0", access: &[READ_DELETE, INSERT], semantics: 3, complexity: "O(1)", handler: call!(elements::parse_three_args, sets::smove), event: Some(('s', "sadd")),
        arguments: "source destination member", summary: "Atomically move a member between two sets. Returns 1, or 0 if it is not in the source set.", ..ROW },
    Spec { name: "spop", arity: -2, group: Group::Set, flags: &[Write, Fast], keys: ONE_KEY, since: "1.0.0", access: &[READ_DELETE], tips: NONDETERMINISTIC, semantics: 3, complexity: "O(N) for N members returned", handler: call!(sets::pop::parse_spop, sets::pop::spop), event: Some(('s', "spop")),
        arguments: "key [count]", summary: "Pop one randomly chosen member, or up to count members, from a set.", large_values: LargeValueMode::Pops, ..ROW },
    Spec { name: "srandmember", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ONE_KEY, since: "1.0.0", tips: NONDETERMINISTIC, semantics: 3, complexity: "O(N) for N members returned", handler: call!(sets::parse_srandmember, sets::srandmember),
        arguments: "key [count]", summary: "Return randomly chosen members of a set. A negative count allows duplicates and is limited to 1,048,576 members and 512 MiB.", ..ROW },
    Spec { name: "srem", arity: -3, group: Group::Set, flags: &[Write, Fast], keys: ONE_KEY, since: "1.0.0", access: &[DELETE], semantics: 3, complexity: "O(N) for N members given", handler: call!(elements::parse_key_elements, sets::srem), event: Some(('s', "srem")),
        arguments: "key member [member ...]", summary: "Remove members from a set. Returns the number of members removed.", large_values: LargeValueMode::RemovesByName, ..ROW },
    Spec { name: "sscan", arity: -3, group: Group::Set, flags: &[ReadOnly], keys: ONE_KEY, since: "2.8.0", tips: NONDETERMINISTIC, semantics: 3, complexity: "O(COUNT) per call", handler: call!(elements::parse_collection_scan, sets::sscan),
        arguments: "key cursor [MATCH pattern] [COUNT count]", summary: "Iterate over the members of a set in batches. Start with cursor 0 and stop when 0 is returned.", ..ROW },
    Spec { name: "sunion", arity: -2, group: Group::Set, flags: &[ReadOnly], keys: ALL_KEYS, since: "1.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N log N) for N members in all the sets", handler: call!(algebra::parse_keys, algebra::sunion),
        arguments: "key [key ...]", summary: "Return the members that are in at least one of the given sets.", ..ROW },
    Spec { name: "sunionstore", arity: -3, group: Group::Set, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "1.0.0", access: &[OVERWRITE, READ], semantics: 3, complexity: "O(N log N) for N members in all the sets", handler: call!(elements::parse_key_elements, algebra::sunionstore), event: Some(('s', "sunionstore")),
        arguments: "destination key [key ...]", summary: "Store the result of SUNION at destination. Returns the number of members stored.", large_values: LargeValueMode::Builds, ..ROW },
];
