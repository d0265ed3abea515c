//! The commands on the bits of strings.

use super::prelude::*;
use crate::command::strings::{bitfield, bitop, bits};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "bitcount", arity: -2, group: Group::Bitmap, flags: &[ReadOnly], keys: ONE_KEY, since: "2.6.0", complexity: "O(N) in the length of the value", handler: call!(bits::parse_bitcount, bits::bitcount),
        arguments: "key [start end [BYTE | BIT]]", summary: "Count the 1 bits in a string, or in a byte or bit range of it.", ..ROW },
    Spec { name: "bitfield", arity: -2, group: Group::Bitmap, flags: &[Write, DenyOom], keys: ONE_KEY, since: "3.2.0", complexity: "O(N) for N operations", handler: call!(bitfield::parse_bitfield, bitfield::bitfield), access: &[VARIABLE], event: Some(('$', "setbit")),
        arguments: "key [GET encoding offset | [OVERFLOW WRAP | SAT | FAIL] SET encoding offset value | INCRBY encoding offset increment ...]", summary: "Read, set or increment integer fields at arbitrary bit offsets in a string. The encoding gives the sign and width: i8 is signed 8-bit, u8 is unsigned.", ..ROW },
    Spec { name: "bitfield_ro", arity: -2, group: Group::Bitmap, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "6.0.0", complexity: "O(N) for N fields", handler: call!(bitfield::parse_bitfield_ro, bitfield::bitfield),
        arguments: "key [GET encoding offset ...]", summary: "Read integer fields at arbitrary bit offsets in a string. Accepts only the GET operation of BITFIELD.", ..ROW },
    Spec { name: "bitop", arity: -4, group: Group::Bitmap, flags: &[Write, DenyOom], keys: KEYS_FROM_SECOND, since: "2.6.0", complexity: "O(N) in the total length of the values", handler: call!(bitop::parse_bitop, bitop::bitop), has_newer_option: Some(bitop::has_newer_operation), access: &[OVERWRITE, READ], event: Some(('$', "set")),
        arguments: "<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]", summary: "Combine strings bit by bit and store the result at destkey. DIFF keeps the bits that are set only in the first string, DIFF1 those only in the others, ANDOR those in the first and another, and ONE those in exactly one. Returns the length of the result.", large_values: LargeValueMode::Builds, ..ROW },
    Spec { name: "bitpos", arity: -3, group: Group::Bitmap, flags: &[ReadOnly], keys: ONE_KEY, since: "2.8.7", complexity: "O(N) in the length of the value", handler: call!(bits::parse_bitpos, bits::bitpos),
        arguments: "key bit [start [end [BYTE | BIT]]]", summary: "Return the offset of the first bit with the given value (0 or 1) in a string.", ..ROW },
    Spec { name: "getbit", arity: 3, group: Group::Bitmap, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.2.0", complexity: "O(1)", handler: call!(bits::parse_getbit, bits::getbit),
        arguments: "key offset", summary: "Return the bit at an offset in a string.", ..ROW },
    Spec { name: "setbit", arity: 4, group: Group::Bitmap, flags: &[Write, DenyOom], keys: ONE_KEY, since: "2.2.0", complexity: "O(1)", handler: call!(bits::parse_setbit, bits::setbit), event: Some(('$', "setbit")),
        arguments: "key offset value", summary: "Write the bit at an offset in a string, extending the string if needed. Returns the previous bit.", ..ROW },
];
