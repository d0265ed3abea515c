//! The commands on the bits of strings.

use super::prelude::*;
use crate::command::{bitfield, bitop, bits};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "bitcount", arity: -2, group: Group::Bitmap, flags: &[ReadOnly], keys: ONE_KEY, since: "2.6.0", complexity: "O(N), N the length of the value", handler: call!(bits::read_bitcount, bits::bitcount),
        arguments: "key [start end [BYTE | BIT]]", summary: "Answers how many bits are set.", ..ROW },
    Spec { name: "bitfield", arity: -2, group: Group::Bitmap, flags: &[Write, DenyOom], keys: ONE_KEY, since: "3.2.0", complexity: "O(N), N the length of the value", handler: call!(bitfield::read_bitfield, bitfield::bitfield), uses: &[VARIABLE], event: Some(('$', "setbit")),
        arguments: "key [GET encoding offset | [OVERFLOW WRAP | SAT | FAIL] SET encoding offset value | INCRBY encoding offset increment ...]", summary: "Reads and changes numbers of any width among the bits of a value: i8 is one of eight bits that may be negative, u8 one that may not.", ..ROW },
    Spec { name: "bitfield_ro", arity: -2, group: Group::Bitmap, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "6.0.0", complexity: "O(N), N the number of fields", handler: call!(bitfield::read_bitfield_ro, bitfield::bitfield),
        arguments: "key [GET encoding offset ...]", summary: "Reads numbers of any width among the bits of a value.", ..ROW },
    Spec { name: "bitop", arity: -4, group: Group::Bitmap, flags: &[Write, DenyOom], keys: KEYS_FROM_SECOND, since: "2.6.0", complexity: "O(N), N the length of the values", handler: call!(bitop::read_bitop, bitop::bitop), uses: &[OVERWRITTEN, READ], event: Some(('$', "set")),
        arguments: "AND | OR | XOR | NOT destkey key [key ...]", summary: "Combines values bit by bit and sets a key to what they come to. Answers its length.", ..ROW },
    Spec { name: "bitpos", arity: -3, group: Group::Bitmap, flags: &[ReadOnly], keys: ONE_KEY, since: "2.8.7", complexity: "O(N), N the length of the value", handler: call!(bits::read_bitpos, bits::bitpos),
        arguments: "key bit [start [end [BYTE | BIT]]]", summary: "Answers where the first bit is that is set, or that is not.", ..ROW },
    Spec { name: "getbit", arity: 3, group: Group::Bitmap, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "2.2.0", complexity: "O(1)", handler: call!(bits::read_getbit, bits::getbit),
        arguments: "key offset", summary: "Answers a bit.", ..ROW },
    Spec { name: "setbit", arity: 4, group: Group::Bitmap, flags: &[Write, DenyOom], keys: ONE_KEY, since: "2.2.0", complexity: "O(N), N the length of the value", handler: call!(bits::read_setbit, bits::setbit), event: Some(('$', "setbit")),
        arguments: "key offset value", summary: "Sets a bit. Answers what it was.", ..ROW },
];
