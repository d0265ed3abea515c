//! The commands on hashes.

use super::prelude::*;
use crate::command::{elements, hashes};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "hdel", arity: -3, group: Group::Hash, flags: &[Write, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[SHRUNK], semantics: 3, complexity: "O(N), N the number of fields named", handler: call!(elements::read_many, hashes::hdel), event: Some(('h', "hdel")),
        arguments: "key field [field ...]", summary: "Removes fields. Answers how many existed.", ..ROW },
    Spec { name: "hexists", arity: 3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, hashes::hexists),
        arguments: "key field", summary: "Answers 1 if a field exists, or 0.", ..ROW },
    Spec { name: "hget", arity: 3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, hashes::hget),
        arguments: "key field", summary: "Answers the value of a field.", ..ROW },
    Spec { name: "hgetall", arity: 2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N), N the number of fields", handler: call!(elements::read_key, hashes::hgetall),
        arguments: "key", summary: "Answers all fields and their values.", ..ROW },
    Spec { name: "hincrby", arity: 4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", semantics: 3, complexity: "O(1)", handler: call!(hashes::read_hincrby, hashes::hincrby), event: Some(('h', "hincrby")),
        arguments: "key field increment", summary: "Adds an integer to the value of a field. Answers the result.", ..ROW },
    Spec { name: "hincrbyfloat", arity: 4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.6.0", semantics: 3, complexity: "O(1)", handler: call!(hashes::read_hincrbyfloat, hashes::hincrbyfloat), event: Some(('h', "hincrbyfloat")),
        arguments: "key field increment", summary: "Adds a floating-point number to the value of a field. Answers the result.", ..ROW },
    Spec { name: "hkeys", arity: 2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N), N the number of fields", handler: call!(elements::read_key, hashes::hkeys),
        arguments: "key", summary: "Answers all fields.", ..ROW },
    Spec { name: "hlen", arity: 2, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_key, hashes::hlen),
        arguments: "key", summary: "Answers the number of fields.", ..ROW },
    Spec { name: "hmget", arity: -3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.0.0", semantics: 3, complexity: "O(N), N the number of fields named", handler: call!(elements::read_many, hashes::hmget),
        arguments: "key field [field ...]", summary: "Answers the values of fields.", ..ROW },
    Spec { name: "hmset", arity: -4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[CHANGED_UNSEEN], semantics: 3, complexity: "O(N), N the number of fields named", handler: call!(hashes::read_hset, hashes::hmset), event: Some(('h', "hset")),
        arguments: "key field value [field value ...]", summary: "Sets fields as HSET does, but answers OK.", ..ROW },
    Spec { name: "hrandfield", arity: -2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "6.2.0", tips: RANDOM, semantics: 3, complexity: "O(N), N the number of fields answered", handler: call!(hashes::read_hrandfield, hashes::hrandfield),
        arguments: "key [count [WITHVALUES]]", summary: "Answers random fields. A negative count allows repetitions, up to 1,048,576 fields and 512 MiB.", ..ROW },
    Spec { name: "hscan", arity: -3, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.8.0", tips: RANDOM, semantics: 3, complexity: "O(COUNT) a call", handler: call!(elements::read_scan, hashes::hscan),
        arguments: "key cursor [MATCH pattern] [COUNT count]", summary: "Answers some fields with their values, and the next cursor. A scan begins and ends with 0.", ..ROW },
    Spec { name: "hset", arity: -4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[CHANGED_UNSEEN], semantics: 3, complexity: "O(N), N the number of fields named", handler: call!(hashes::read_hset, hashes::hset), event: Some(('h', "hset")),
        arguments: "key field value [field value ...]", summary: "Sets fields. Answers how many are new.", ..ROW },
    Spec { name: "hsetnx", arity: 4, group: Group::Hash, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.0.0", uses: &[EXTENDED], semantics: 3, complexity: "O(1)", handler: call!(elements::read_three, hashes::hsetnx), event: Some(('h', "hset")),
        arguments: "key field value", summary: "Sets a field unless it exists. Answers 1 or 0.", ..ROW },
    Spec { name: "hstrlen", arity: 3, group: Group::Hash, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "3.2.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(elements::read_one, hashes::hstrlen),
        arguments: "key field", summary: "Answers the length of a field's value.", ..ROW },
    Spec { name: "hvals", arity: 2, group: Group::Hash, flags: &[ReadOnly], keys: ONE_KEY, since: "2.0.0", tips: UNORDERED, semantics: 3, complexity: "O(N), N the number of fields", handler: call!(elements::read_key, hashes::hvals),
        arguments: "key", summary: "Answers all values.", ..ROW },
];
