//! `cjson`: JSON encoding and decoding, and their settings.
//!
//! In Redis a setting lasts until the server stops. Here it lasts for one run of a script, because the next run may use
//! another interpreter.

mod decode;
mod encode;
mod tokens;

use super::{MAX_DEPTH, push_library_table};
use crate::stack::{Exit, Kind, NativeFn, Stack, excerpt};

/// Names of a switch setting's values, indexed by value. Only `encode_invalid_numbers` accepts `null`.
const SWITCH_NAMES: [&str; 3] = ["off", "on", "null"];
const OFF: u32 = 0;
const ON: u32 = 1;
const NULL: u32 = 2;

/// Metatable field that marks a table as an array, even if it is empty.
const ARRAY_MARKER: &str = "__is_cjson_array";

#[derive(Clone, Copy)]
pub struct Settings {
    /// Whether an excessively sparse array is encoded as an object instead of raising an error.
    converts_sparse: u32,
    sparse_ratio: u32,
    sparse_safe_len: u32,
    encode_max_depth: u32,
    decode_max_depth: u32,
    number_precision: u32,
    /// Accepted for compatibility; has no effect.
    keeps_buffer: u32,
    encodes_invalid_numbers: u32,
    decodes_invalid_numbers: u32,
    /// Whether decoded arrays get a metatable with [`ARRAY_MARKER`].
    marks_arrays: u32,
}

const DEFAULTS: Settings = Settings {
    converts_sparse: OFF,
    sparse_ratio: 2,
    sparse_safe_len: 10,
    encode_max_depth: MAX_DEPTH,
    decode_max_depth: MAX_DEPTH,
    number_precision: 14,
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

/// The valid values of a setting.
#[derive(Clone, Copy)]
enum Domain {
    Switch { max_value: u32 },
    Integer { min: i32, max: i32 },
}

const SWITCH: Domain = Domain::Switch { max_value: ON };
const NON_NEGATIVE: Domain = Domain::Integer {
    min: 0,
    max: i32::MAX,
};
const POSITIVE: Domain = Domain::Integer {
    min: 1,
    max: i32::MAX,
};

type Parameter = (Domain, fn(&mut Settings) -> &mut u32);

/// The parameters of all configuration functions, each with its domain and its field in `Settings`.
#[rustfmt::skip]
const PARAMETERS: [Parameter; 10] = [
    (SWITCH, |settings| &mut settings.converts_sparse),
    (NON_NEGATIVE, |settings| &mut settings.sparse_ratio),
    (NON_NEGATIVE, |settings| &mut settings.sparse_safe_len),
    (POSITIVE, |settings| &mut settings.encode_max_depth),
    (POSITIVE, |settings| &mut settings.decode_max_depth),
    (Domain::Integer { min: 1, max: 14 }, |settings| &mut settings.number_precision),
    (SWITCH, |settings| &mut settings.keeps_buffer),
    (Domain::Switch { max_value: NULL }, |settings| &mut settings.encodes_invalid_numbers),
    (SWITCH, |settings| &mut settings.decodes_invalid_numbers),
    (SWITCH, |settings| &mut settings.marks_arrays),
];

#[rustfmt::skip]
const FUNCTIONS: &[(&str, NativeFn)] = &[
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

/// Replaces the context on top of the stack with a new `cjson` instance. The context is nil for the global instance, whose
/// settings are in the session, and otherwise an array of the values of [`PARAMETERS`].
fn push_instance(stack: &Stack<'_>) {
    let context = stack.top();
    push_library_table(stack, "cjson", "2.1.0");
    stack.push_null();
    stack.set_field(-2, "null");
    stack.define_with_context(context, FUNCTIONS);
    stack.replace(context);
}

fn new(stack: &Stack<'_>) -> Result<i32, Exit> {
    stack.push_table(PARAMETERS.len(), 0);
    DEFAULTS.write_to_table(stack);
    push_instance(stack);
    Ok(1)
}

impl Settings {
    /// Loads the settings of the `cjson` instance that the running function belongs to.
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
            Kind::Table => self.write_to_table(stack),
            _ => stack.shared.session.borrow_mut().json = self,
        }
        stack.pop(1);
    }

    /// Writes the settings to the table on top of the stack, in the order of [`PARAMETERS`].
    fn write_to_table(mut self, stack: &Stack<'_>) {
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
            (Domain::Switch { .. }, value) => stack.push_bool(value == ON),
        }
    }
    settings.store(stack);
    Ok(count)
}

impl Domain {
    fn read(self, stack: &Stack<'_>, at: i32) -> Result<u32, Exit> {
        match self {
            Self::Switch { .. } if stack.kind(at) == Kind::Boolean => Ok(stack.is_true(at).into()),
            Self::Switch { max_value } => {
                let name = stack.string_argument(at)?;
                let value = (OFF..=max_value)
                    .find(|&value| name == SWITCH_NAMES[value as usize].as_bytes());
                value.ok_or_else(|| {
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
