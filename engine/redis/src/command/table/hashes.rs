//! The commands on hashes.

use super::prelude::*;
use crate::command::{elements, hashes};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "hdel", arity: -3, group: Group::Hash, flags: &[Write, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[SHRUNK], semantics: 3, complexity: "O(N) for N fields given", handler: call!(elements::read_many, hashes::hdel), event: Some(('h', "hdel")),
        arguments: "key field [field ...]", summary: "Remove fields from a hash. Returns the number of fields removed.", growth: Growth::RemovesByName, ..ROW },
    Spec { name: "hexists", arity: 3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, hashes::hexists),
        arguments: "key field", summary: "Return 1 if a hash contains a field, otherwise 0.", ..ROW },
    Spec { name: "hget", arity: 3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, hashes::hget),
        arguments: "key field", summary: "Return the value of one field of a hash, or nil if the field does not exist.", ..ROW },
    Spec { name: "hgetall", arity: 2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N) for N fields in the hash", handler: call!(elements::read_key, hashes::hgetall),
        arguments: "key", summary: "Return every field of a hash with its value.", growth: Growth::LongReply, ..ROW },
    Spec { name: "hincrby", arity: 4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", semantics: 3, complexity: "O(1)", handler: call!(hashes::read_hincrby, hashes::hincrby), event: Some(('h', "hincrby")),
        arguments: "key field increment", summary: "Add an amount to the integer stored in a hash field; a missing field counts as 0. Returns the new value.", ..ROW },
    Spec { name: "hincrbyfloat", arity: 4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.6.0", semantics: 3, complexity: "O(1)", handler: call!(hashes::read_hincrbyfloat, hashes::hincrbyfloat), event: Some(('h', "hincrbyfloat")),
        arguments: "key field increment", summary: "Add a floating-point amount to the number stored in a hash field; a missing field counts as 0. Returns the new value.", ..ROW },
    Spec { name: "hkeys", arity: 2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N) for N fields in the hash", handler: call!(elements::read_key, hashes::hkeys),
        arguments: "key", summary: "List the field names of a hash.", growth: Growth::LongReply, ..ROW },
    Spec { name: "hlen", arity: 2, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_key, hashes::hlen),
        arguments: "key", summary: "Count the fields of a hash.", ..ROW },
    Spec { name: "hmget", arity: -3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", semantics: 3, complexity: "O(N) for N fields given", handler: call!(elements::read_many, hashes::hmget),
        arguments: "key field [field ...]", summary: "Return the values of several fields of a hash, with nil for each missing field.", ..ROW },
    Spec { name: "hmset", arity: -4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[CHANGED_UNSEEN], semantics: 3, complexity: "O(N) for N fields given", handler: call!(hashes::read_hset, hashes::hmset), event: Some(('h', "hset")),
        arguments: "key field value [field value ...]", summary: "Same as HSET, but returns OK.", ..ROW },
    Spec { name: "hrandfield", arity: -2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "6.2.0", tips: RANDOM, semantics: 3, complexity: "O(N) for N fields returned", handler: call!(hashes::read_hrandfield, hashes::hrandfield),
        arguments: "key [count [WITHVALUES]]", summary: "Return randomly chosen fields of a hash. A negative count allows duplicates and is limited to 1,048,576 fields and 512 MiB.", ..ROW },
    Spec { name: "hscan", arity: -3, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.8.0", tips: RANDOM, semantics: 3, complexity: "O(COUNT) per call", handler: call!(elements::read_scan, hashes::hscan),
        arguments: "key cursor [MATCH pattern] [COUNT count]", summary: "Iterate over the fields and values of a hash in batches. Start with cursor 0 and stop when 0 is returned.", ..ROW },
    Spec { name: "hset", arity: -4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[CHANGED_UNSEEN], semantics: 3, complexity: "O(N) for N fields given", handler: call!(hashes::read_hset, hashes::hset), event: Some(('h', "hset")),
        arguments: "key field value [field value ...]", summary: "Add or update fields of a hash. Returns the number of new fields.", ..ROW },
    Spec { name: "hsetnx", arity: 4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[EXTENDED], semantics: 3, complexity: "O(1)", handler: call!(elements::read_three, hashes::hsetnx), event: Some(('h', "hset")),
        arguments: "key field value", summary: "Add a field to a hash unless it already exists. Returns 1 if it was added, otherwise 0.", ..ROW },
    Spec { name: "hstrlen", arity: 3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "3.2.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, hashes::hstrlen),
        arguments: "key field", summary: "Return the length in bytes of a hash field's value.", ..ROW },
    Spec { name: "hvals", arity: 2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N) for N fields in the hash", handler: call!(elements::read_key, hashes::hvals),
        arguments: "key", summary: "List the values of a hash.", growth: Growth::LongReply, ..ROW },
];
