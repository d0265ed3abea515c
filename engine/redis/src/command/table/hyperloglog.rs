//! The commands that estimate cardinalities.

use super::prelude::*;
use crate::command::hyperloglog::{pfadd, pfcount, pfmerge};
use crate::command::parse::elements::parse_key_elements;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "pfadd", arity: -2, group: Group::HyperLogLog, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "2.8.9", access: &[INSERT], semantics: 3,
        complexity: "O(1) per element", handler: call!(parse_key_elements, pfadd), event: Some(('$', "pfadd")),
        arguments: "key [element ...]", summary: "Add elements to a HyperLogLog, which is stored as a string in Redis's format. Returns 1 if it changed, otherwise 0.", ..ROW },
    Spec { name: "pfcount", arity: -2, group: Group::HyperLogLog, flags: &[ReadOnly], keys: ALL_KEYS, since: "2.8.9", access: &[READ_AND_CACHE], semantics: 3,
        complexity: "O(N) for N keys", handler: call!(parse_key_elements, pfcount),
        arguments: "key [key ...]", summary: "Estimate the number of distinct elements in the union of one or more HyperLogLogs. Unlike Redis, Trilith does not cache the estimate in the value.", ..ROW },
    Spec { name: "pfmerge", arity: -2, group: Group::HyperLogLog, flags: &[Write, DenyOom], keys: ALL_KEYS, since: "2.8.9", access: &[READ_INSERT, READ], semantics: 3,
        complexity: "O(N) for N keys", handler: call!(parse_key_elements, pfmerge), event: Some(('$', "pfadd")),
        arguments: "destination [source ...]", summary: "Merge the source HyperLogLogs into destination.", ..ROW },
];
