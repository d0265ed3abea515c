//! The commands that estimate cardinalities.

use super::prelude::*;
use crate::command::elements::read_many;
use crate::command::hyperloglog::{pfadd, pfcount, pfmerge};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "pfadd", arity: -2, group: Group::HyperLogLog, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.8.9", uses: &[EXTENDED], semantics: 3,
        complexity: "O(1) for each element given", handler: call!(read_many, pfadd), event: Some(('$', "pfadd")),
        arguments: "key [element ...]", summary: "Adds elements to a HyperLogLog, a string in Redis's format. Answers whether it changed.", ..ROW },
    Spec { name: "pfcount", arity: -2, group: Group::HyperLogLog, flags: &[ReadOnly], keys: ALL_KEYS, since: "2.8.9", uses: &[READ_AND_CACHED], semantics: 3,
        complexity: "O(N), N the number of keys", handler: call!(read_many, pfcount),
        arguments: "key [key ...]", summary: "Estimates the number of distinct elements in the union of HyperLogLogs. Unlike Redis it does not cache the result in the string.", ..ROW },
    Spec { name: "pfmerge", arity: -2, group: Group::HyperLogLog, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "2.8.9", uses: &[MERGED_INTO, READ], semantics: 3,
        complexity: "O(N), N the number of keys", handler: call!(read_many, pfmerge), event: Some(('$', "pfadd")),
        arguments: "destination [source ...]", summary: "Adds the elements of other HyperLogLogs to one.", ..ROW },
];
