//! Function libraries, as loaded by `FUNCTION LOAD`.
//!
//! Each VM runs the library's code separately, so the library's local variables cannot be relied on to persist between
//! calls.

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_redis::command::Reply;

use super::convert::{check_text_memory, push_strings};
use super::redis::raise;
use super::stack::{Exit, Kind, Stack, excerpt};
use super::vm::{self, ChunkId, RegistrySlot};
use super::{Flags, Host, Limits, StopReason, error_reply, shebang};

/// A function registered by a library.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Function {
    /// The name used in `FCALL`.
    pub name: String,
    /// The description shown by `FUNCTION LIST`.
    pub description: Option<Bytes>,
    /// The flags declared at registration.
    pub flags: Flags,
}

/// A function library that has loaded successfully.
#[derive(Debug)]
pub struct Library {
    id: ChunkId,
    name: String,
    code: Bytes,
    functions: Vec<Function>,
}

/// The functions registered so far by the library being loaded.
#[derive(Default)]
pub(super) struct Registrations {
    /// Bytes charged to the memory limit.
    bytes: usize,
    functions: Vec<Function>,
    /// Function names in lower case, because `FCALL` is case-insensitive.
    names: BTreeSet<String>,
}

impl Library {
    /// Runs a library's code to collect its functions. Uses up to half a second of CPU time.
    ///
    /// # Errors
    /// Returns the error reply for an invalid shebang, an error in the code, or a library without functions.
    pub fn load(code: &[u8]) -> Result<Self, Reply> {
        let (id, name) = (ChunkId::new(), shebang::library_name(code)?);
        let mut functions = Vec::new();
        let outcome = vm::enter(None, &Limits::for_loading(), |stack| {
            id.push(stack, || {
                register_all(stack, code).map(|registered| functions = registered)
            })
        });
        outcome.map_err(|reason| match reason {
            StopReason::Memory => error_reply("Error registering functions: ERR not enough memory"),
            _ => error_reply("Error registering functions: ERR FUNCTION LOAD timeout"),
        })??;
        if functions.is_empty() {
            return Err(error_reply("No functions registered"));
        }
        Ok(Self {
            id,
            name,
            code: Bytes::copy_from_slice(code),
            functions,
        })
    }

    /// The library name declared in the shebang.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The source code, including the shebang.
    pub fn code(&self) -> &Bytes {
        &self.code
    }

    /// The library's functions, in registration order.
    pub fn functions(&self) -> &[Function] {
        &self.functions
    }

    /// Runs the function at this index of [`Self::functions`], like [`Program::run`](super::Program::run).
    ///
    /// # Errors
    /// Fails if the host or a limit stopped the function.
    pub fn run(
        &self,
        function: usize,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
        limits: &Limits<'_>,
    ) -> Result<Reply, StopReason> {
        let (Ok(reply) | Err(reply)) = vm::enter(Some(host), limits, |stack| {
            let function = self.functions.get(function);
            let Function { name, .. } =
                function.ok_or_else(|| error_reply("Function not found"))?;
            let load = || register_all(stack, &self.code).map(drop);
            self.id.push(stack, load)?;
            stack.get_field(-1, name);
            push_strings(stack, keys);
            push_strings(stack, arguments);
            Ok(vm::call(stack, 2, name))
        })?;
        Ok(reply)
    }
}

/// Runs a library's code, and pushes a table that maps function names to callbacks.
fn register_all(stack: &Stack<'_>, code: &[u8]) -> Result<Vec<Function>, Reply> {
    let set_globals = |globals: RegistrySlot| {
        RegistrySlot::GlobalsMetatable.push(stack);
        globals.push(stack);
        stack.set_field(-2, "__index");
        stack.pop(1);
    };
    vm::compile(stack, shebang::source(code), "@user_function", "function")?;
    stack.push_table(0, 0);
    RegistrySlot::Callbacks.replace(stack);
    stack.shared.session.borrow_mut().registrations = Some(Registrations::default());
    set_globals(RegistrySlot::LoadingGlobals);
    let outcome = stack.call(0, 0, 0);
    set_globals(RegistrySlot::Globals);
    let registrations = stack.shared.session.borrow_mut().registrations.take();
    let registrations = registrations.unwrap_or_default();
    stack.shared.budget.record_resize(registrations.bytes, 0);
    outcome.map_err(|exit| {
        let text = vm::error_text(stack, exit);
        error_reply(format!("Error registering functions: {text}"))
    })?;
    RegistrySlot::Callbacks.push(stack);
    Ok(registrations.functions)
}

/// Implements `redis.register_function(name, callback)`, and its form with a table of named arguments.
pub(super) fn register_function(stack: &Stack<'_>) -> Result<i32, Exit> {
    let fail = |text| Err(raise(stack, text));
    let mut session = stack.shared.session.borrow_mut();
    let Some(registrations) = &mut session.registrations else {
        return fail("redis.register_function can only be called on FUNCTION LOAD command");
    };
    let function = match (stack.top(), stack.bytes(1)) {
        (1, _) if stack.kind(1) == Kind::Table => read_named_arguments(stack)?,
        (1, _) => {
            return fail(
                "calling redis.register_function with a single argument is only applicable to Lua table \
                 (representing named arguments).",
            );
        }
        (2, None) => return fail("first argument to redis.register_function must be a string"),
        (2, Some(name)) if stack.kind(2) == Kind::Function => Function {
            name: decode_function_name(stack, name)?,
            ..Function::default()
        },
        (2, _) => return fail("second argument to redis.register_function must be a function"),
        _ => return fail("wrong number of arguments to redis.register_function"),
    };
    shebang::check_name(&function.name).map_err(|text| raise(stack, text))?;
    let lower_name = function.name.to_ascii_lowercase();
    if !registrations.names.insert(lower_name) {
        return fail("Function already exists in the library");
    }
    // Charge double, because the function list and the name set may be only half full.
    let bytes = 2 * (size_of::<Function>() + size_of::<String>() + function.name.len())
        + function.description.as_ref().map_or(0, Bytes::len);
    registrations.bytes += bytes;
    stack.shared.budget.record_resize(0, bytes);
    RegistrySlot::Callbacks.push(stack);
    stack.push_copy(2);
    stack.set_field(-2, &function.name);
    registrations.functions.push(function);
    Ok(0)
}

fn decode_function_name(stack: &Stack<'_>, name: &[u8]) -> Result<String, Exit> {
    check_text_memory(stack, name, 0)?;
    Ok(String::from_utf8_lossy(name).into_owned())
}

/// Parses the table of named arguments at stack index 1, and stores the callback at index 2.
fn read_named_arguments(stack: &Stack<'_>) -> Result<Function, Exit> {
    let fail = |text| raise(stack, text);
    let type_error = |name, kind| {
        let text = format!("{name} argument given to redis.register_function must be a {kind}");
        raise(stack, &text)
    };
    let string = |name| stack.bytes(-1).ok_or_else(|| type_error(name, "string"));
    let (mut name, mut description, mut flags) = (None, None, Flags::default());
    stack.set_top(2);
    stack.for_each(1, || {
        let field = excerpt(stack.bytes(-2).unwrap_or_default()).to_ascii_lowercase();
        match field.as_bytes() {
            b"function_name" => name = Some(decode_function_name(stack, string("function_name")?)?),
            b"description" => {
                let text = string("description")?;
                stack.shared.budget.check_memory(text.len())?;
                description = Some(Bytes::copy_from_slice(text));
            }
            b"callback" if stack.kind(-1) == Kind::Function => stack.replace(2),
            b"callback" => return Err(type_error("callback", "function")),
            b"flags" => flags = read_flags(stack).map_err(|text| raise(stack, text))?,
            _ => return Err(fail("unknown argument given to redis.register_function")),
        }
        Ok(())
    })?;
    let name =
        name.ok_or_else(|| fail("redis.register_function must get a function name argument"))?;
    if stack.kind(2) == Kind::Nil {
        return Err(fail("redis.register_function must get a callback argument"));
    }
    Ok(Function {
        name,
        description,
        flags,
    })
}

fn read_flags(stack: &Stack<'_>) -> Result<Flags, &'static str> {
    if stack.kind(-1) != Kind::Table {
        return Err(
            "flags argument to redis.register_function must be a table representing function flags",
        );
    }
    let mut flags = Flags::default();
    for index in 1.. {
        if stack.get_element(-1, index) == Kind::Nil {
            break;
        }
        stack
            .bytes(-1)
            .and_then(|name| flags.set(excerpt(name).to_ascii_lowercase().as_bytes()))
            .ok_or("unknown flag given")?;
        stack.pop(1);
    }
    Ok(flags)
}
