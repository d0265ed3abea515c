//! `cjson`: JSON, and the functions that configure it.
//!
//! In Redis a setting lasts until the server stops. Here it lasts for one run of a script, because the next run may be
//! in another interpreter.

mod decode;
mod encode;
mod tokens;

use super::{DEPTH_MAX, push_versioned};
use crate::stack::{Exit, Kind, Native, Stack, excerpt};

/// The positions of a switch, by number. Only one switch has the third.
const POSITIONS: [&str; 3] = ["off", "on", "null"];
const OFF: u32 = 0;
const ON: u32 = 1;
const NULL: u32 = 2;

/// The field of a metatable that makes its table an array, even if that is empty.
const ARRAY_MARK: &str = "__is_cjson_array";

#[derive(Clone, Copy)]
pub struct Settings {
    /// Whether an array with too many holes becomes an object instead of an error.
    converts_sparse: u32,
    sparse_ratio: u32,
    sparse_safe_len: u32,
    encode_depth_max: u32,
    decode_depth_max: u32,
    digits: u32,
    /// Has no effect.
    keeps_buffer: u32,
    encodes_invalid_numbers: u32,
    decodes_invalid_numbers: u32,
    /// Whether decoded arrays get the [`ARRAY_MARK`].
    marks_arrays: u32,
}

const DEFAULTS: Settings = Settings {
    converts_sparse: OFF,
    sparse_ratio: 2,
    sparse_safe_len: 10,
    encode_depth_max: DEPTH_MAX,
    decode_depth_max: DEPTH_MAX,
    digits: 14,
    keeps_buffer: ON,
    encodes_invalid_numbers: OFF,
    decodes_invalid_numbers: ON,
    marks_arrays: OFF,
};

impl Default for Settings {
    fn default() -> Self {
        DEFAULTS
    }
}

/// The values that a setting can have.
#[derive(Clone, Copy)]
enum Domain {
    Switch { last: u32 },
    Integer { min: i32, max: i32 },
}

const SWITCH: Domain = Domain::Switch { last: ON };
const NATURAL: Domain = Domain::Integer {
    min: 0,
    max: i32::MAX,
};
const POSITIVE: Domain = Domain::Integer {
    min: 1,
    max: i32::MAX,
};

type Parameter = (Domain, fn(&mut Settings) -> &mut u32);

/// The arguments of all functions that set and return settings.
#[rustfmt::skip]
const PARAMETERS: [Parameter; 10] = [
    (SWITCH, |all| &mut all.converts_sparse),
    (NATURAL, |all| &mut all.sparse_ratio),
    (NATURAL, |all| &mut all.sparse_safe_len),
    (POSITIVE, |all| &mut all.encode_depth_max),
    (POSITIVE, |all| &mut all.decode_depth_max),
    (Domain::Integer { min: 1, max: 14 }, |all| &mut all.digits),
    (SWITCH, |all| &mut all.keeps_buffer),
    (Domain::Switch { last: NULL }, |all| &mut all.encodes_invalid_numbers),
    (SWITCH, |all| &mut all.decodes_invalid_numbers),
    (SWITCH, |all| &mut all.marks_arrays),
];

#[rustfmt::skip]
const FUNCTIONS: &[(&str, Native)] = &[
    ("new", new),
    ("encode", |stack| convert(stack, encode::encode)),
    ("decode", |stack| convert(stack, decode::decode)),
    ("encode_sparse_array", |stack| configure(stack, &PARAMETERS[0..3])),
    ("encode_max_depth", |stack| configure(stack, &PARAMETERS[3..4])),
    ("decode_max_depth", |stack| configure(stack, &PARAMETERS[4..5])),
    ("encode_number_precision", |stack| configure(stack, &PARAMETERS[5..6])),
    ("encode_keep_buffer", |stack| configure(stack, &PARAMETERS[6..7])),
    ("encode_invalid_numbers", |stack| configure(stack, &PARAMETERS[7..8])),
    ("decode_invalid_numbers", |stack| configure(stack, &PARAMETERS[8..9])),
    ("decode_array_with_array_mt", |stack| configure(stack, &PARAMETERS[9..10])),
];

pub fn push_library(stack: &Stack<'_>) {
    stack.push_nil();
    push_instance(stack);
}

/// Replaces the context on top by a copy of the library. The context is nil for the global one, whose settings are in
/// the session, and otherwise a list of the values of [`PARAMETERS`].
fn push_instance(stack: &Stack<'_>) {
    let context = stack.top();
    push_versioned(stack, "cjson", "2.1.0");
    stack.push_null();
    stack.set_field(-2, "null");
    stack.define_with_context(context, FUNCTIONS);
    stack.replace(context);
}

fn new(stack: &Stack<'_>) -> Result<i32, Exit> {
    stack.push_table(PARAMETERS.len(), 0);
    DEFAULTS.write_list(stack);
    push_instance(stack);
    Ok(1)
}

impl Settings {
    /// Those of the running function's library.
    fn load(stack: &Stack<'_>) -> Self {
        let mut settings = stack.shared.session.borrow().json;
        if stack.push_context() == Kind::Table {
            for (index, (_, field)) in (1..).zip(PARAMETERS) {
                stack.get_element(-1, index);
                *field(&mut settings) = stack.number(-1).unwrap_or_default() as u32;
                stack.pop(1);
            }
        }
        stack.pop(1);
        settings
    }

    fn store(self, stack: &Stack<'_>) {
        match stack.push_context() {
            Kind::Table => self.write_list(stack),
            _ => stack.shared.session.borrow_mut().json = self,
        }
        stack.pop(1);
    }

    /// Writes them to the table on top.
    fn write_list(mut self, stack: &Stack<'_>) {
        for (index, (_, field)) in (1..).zip(PARAMETERS) {
            stack.push_number((*field(&mut self)).into());
            stack.set_element(-2, index);
        }
    }
}

fn convert(
    stack: &Stack<'_>,
    push_result: fn(&Stack<'_>, Settings) -> Result<(), Exit>,
) -> Result<i32, Exit> {
    if stack.top() != 1 {
        return Err(stack.bad_argument(1, "expected 1 argument"));
    }
    push_result(stack, Settings::load(stack)).map(|()| 1)
}

fn configure(stack: &Stack<'_>, parameters: &[Parameter]) -> Result<i32, Exit> {
    let count = parameters.len() as i32;
    if stack.top() > count {
        return Err(stack.bad_argument(count + 1, "found too many arguments"));
    }
    stack.set_top(count);
    let mut settings = Settings::load(stack);
    for (at, &(domain, field)) in (1..).zip(parameters) {
        let setting = field(&mut settings);
        if stack.kind(at) != Kind::Nil {
            *setting = domain.read(stack, at)?;
        }
        match (domain, *setting) {
            (Domain::Integer { .. }, number) => stack.push_number(number.into()),
            (Domain::Switch { .. }, NULL) => stack.push_bytes("null"),
            (Domain::Switch { .. }, position) => stack.push_bool(position == ON),
        }
    }
    settings.store(stack);
    Ok(count)
}

impl Domain {
    fn read(self, stack: &Stack<'_>, at: i32) -> Result<u32, Exit> {
        match self {
            Self::Switch { .. } if stack.kind(at) == Kind::Boolean => Ok(stack.is_true(at).into()),
            Self::Switch { last } => {
                let name = stack.string_argument(at)?;
                let position =
                    (OFF..=last).find(|&position| name == POSITIONS[position as usize].as_bytes());
                position.ok_or_else(|| {
                    stack.bad_argument(at, &format!("invalid option '{}'", excerpt(name)))
                })
            }
            Self::Integer { min, max } => match stack.integer_argument(at)? {
                number if (min..=max).contains(&number) => Ok(number as u32),
                _ => {
                    Err(stack.bad_argument(1, &format!("expected integer between {min} and {max}")))
                }
            },
        }
    }
}
