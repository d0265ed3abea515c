//! `cjson`: JSON, and the functions that configure it.
//!
//! In Redis a setting lasts until the server stops. Here it lasts for one run of a script, because the next run may be
//! in another interpreter.

mod decode;
mod encode;
mod tokens;

use std::cell::Cell;
use std::rc::Rc;

use mlua::{IntoLua, Lua, MultiValue, Result, Table, Value};

use super::DEPTH_MAX;
use super::call::{Call, define};

/// The positions of a switch, by number. Only one switch has the third.
const POSITIONS: [&str; 3] = ["off", "on", "null"];
const OFF: u32 = 0;
const ON: u32 = 1;
const NULL: u32 = 2;

#[derive(Clone, Copy)]
struct Settings {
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
};

type Shared = Rc<Cell<Settings>>;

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

/// The functions that set and answer settings, one for each argument.
#[rustfmt::skip]
const CONFIGURATION: [(&str, &[Parameter]); 7] = [
    ("encode_sparse_array", &[
        (SWITCH, |all| &mut all.converts_sparse),
        (NATURAL, |all| &mut all.sparse_ratio),
        (NATURAL, |all| &mut all.sparse_safe_len),
    ]),
    ("encode_max_depth", &[(POSITIVE, |all| &mut all.encode_depth_max)]),
    ("decode_max_depth", &[(POSITIVE, |all| &mut all.decode_depth_max)]),
    ("encode_number_precision", &[(Domain::Integer { min: 1, max: 14 }, |all| &mut all.digits)]),
    ("encode_keep_buffer", &[(SWITCH, |all| &mut all.keeps_buffer)]),
    ("encode_invalid_numbers", &[(Domain::Switch { last: NULL }, |all| &mut all.encodes_invalid_numbers)]),
    ("decode_invalid_numbers", &[(SWITCH, |all| &mut all.decodes_invalid_numbers)]),
];

pub fn library(lua: &Lua) -> Result<Table> {
    let settings = Shared::new(DEFAULTS.into());
    lua.set_app_data(settings.clone());
    instance(lua, &settings)
}

/// Undoes what an earlier script has configured.
pub fn reset(lua: &Lua) {
    if let Some(settings) = lua.app_data_ref::<Shared>() {
        settings.set(DEFAULTS);
    }
}

/// A copy of the library with settings of its own.
fn instance(lua: &Lua, settings: &Shared) -> Result<Table> {
    let library = lua.create_table_from([("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    library.raw_set("null", Value::NULL)?;
    define(lua, &library, "new", |call| {
        instance(call.lua, &Shared::new(DEFAULTS.into()))
    })?;
    for (name, convert) in ["encode", "decode"]
        .into_iter()
        .zip([encode::encode, decode::decode])
    {
        let settings = settings.clone();
        define(lua, &library, name, move |call| {
            match call.arguments.len() {
                1 => convert(call, settings.get()),
                _ => Err(call.bad_argument(1, "expected 1 argument")),
            }
        })?;
    }
    for (name, parameters) in CONFIGURATION {
        let settings = settings.clone();
        define(lua, &library, name, move |call| {
            configure(call, parameters, &settings)
        })?;
    }
    Ok(library)
}

fn configure(call: &Call<'_>, parameters: &[Parameter], shared: &Shared) -> Result<MultiValue> {
    if call.arguments.len() > parameters.len() {
        return Err(call.bad_argument(parameters.len() + 1, "found too many arguments"));
    }
    let (mut settings, mut results) = (shared.get(), MultiValue::new());
    for (at, &(domain, field)) in (1..).zip(parameters) {
        let setting = field(&mut settings);
        if !call.value(at).is_nil() {
            *setting = domain.read(call, at)?;
        }
        results.push_back(match (domain, *setting) {
            (Domain::Integer { .. }, number) => Value::Number(number.into()),
            (Domain::Switch { .. }, NULL) => "null".into_lua(call.lua)?,
            (Domain::Switch { .. }, position) => Value::Boolean(position == ON),
        });
    }
    shared.set(settings);
    Ok(results)
}

impl Domain {
    fn read(self, call: &Call<'_>, at: usize) -> Result<u32> {
        match (self, call.value(at)) {
            (Self::Switch { .. }, &Value::Boolean(is_on)) => Ok(is_on.into()),
            (Self::Switch { last }, _) => {
                let name = call.string(at)?;
                let position = (OFF..=last).find(|&position| name == POSITIONS[position as usize]);
                position.ok_or_else(|| {
                    call.bad_argument(at, format_args!("invalid option '{}'", name.display()))
                })
            }
            (Self::Integer { min, max }, _) => {
                match call.number(at)? as i32 {
                    number if (min..=max).contains(&number) => Ok(number as u32),
                    _ => Err(call
                        .bad_argument(1, format_args!("expected integer between {min} and {max}"))),
                }
            }
        }
    }
}
