//! The `redis` table of the scripting API.

use trilith_redis::command::{Protocol, Reply};
use trilith_redis::double;
use trilith_redis::resp::REDIS_VERSION;

use super::convert::{push_reply, push_wrapped, status_text, wrap_in_table};
use super::stack::{Exit, Kind, Stack};
use super::vm::Session;
use super::{StopReason, sha1_hex};

/// Command arguments are split off buffers of this size, so that most calls do not allocate.
const ARG_BUFFER_BYTES: usize = 1024;

const INVALID_ARGS_ERROR: &str = "ERR wrong number or type of arguments";

/// Pushes the `redis` table. `sandbox.lua` adds the constants.
pub(super) fn push_table(stack: &Stack<'_>) {
    stack.push_table(0, 0);
    stack.define(&[
        ("call", |stack| call(stack, true)),
        ("pcall", |stack| call(stack, false)),
        ("acl_check_cmd", acl_check_cmd),
        ("error_reply", error_reply),
        ("status_reply", status_reply),
        ("log", log),
        ("setresp", setresp),
        ("set_repl", set_repl),
        ("sha1hex", sha1hex),
    ]);
    stack.push_bytes(REDIS_VERSION);
    stack.set_field(-2, "REDIS_VERSION");
}

/// Raises an error reply, whose message is not prefixed with a source position.
pub(super) fn raise(stack: &Stack<'_>, text: &str) -> Exit {
    push_wrapped(stack, "err", format!("ERR {text}"));
    Exit::Raise
}

/// Copies the Lua arguments into `session.args`.
fn read_args(stack: &Stack<'_>, session: &mut Session) -> Result<(), Exit> {
    let (args, buffer) = (&mut session.args, &mut session.arg_buffer);
    args.clear();
    let (mut digits, mut total) = (Vec::new(), 0);
    for at in 1..=stack.top() {
        let arg = match stack.kind(at) {
            Kind::String => stack.bytes(at).unwrap_or_default(),
            Kind::Number => {
                // Lua's own conversion keeps only 14 digits. Adding zero turns -0 into the integer 0.
                digits.clear();
                double::format(&mut digits, stack.number(at).unwrap_or_default() + 0.0);
                &digits
            }
            _ => {
                let text = "Lua redis lib command arguments must be strings or integers";
                return Err(raise(stack, text));
            }
        };
        total += arg.len();
        stack.shared.budget.check_memory(total)?;
        if buffer.capacity() < arg.len() {
            *buffer = bytes::BytesMut::with_capacity(arg.len().max(ARG_BUFFER_BYTES));
        }
        buffer.extend_from_slice(arg);
        args.push(buffer.split().freeze());
    }
    if args.is_empty() {
        let text = "Please specify at least one argument for this redis lib call";
        return Err(raise(stack, text));
    }
    Ok(())
}

fn call(stack: &Stack<'_>, raises_errors: bool) -> Result<i32, Exit> {
    let (reply, protocol) = {
        let session = &mut *stack.shared.session.borrow_mut();
        let reply = read_args(stack, session).and_then(|()| {
            // A command can take arbitrarily long, so the hook's instruction count does not bound the time here.
            stack.shared.check_limits()?;
            let reply = stack.shared.with_host(|host| host.call(&mut session.args));
            Ok(reply.ok_or(StopReason::Host)??)
        });
        session.args.clear();
        (reply, session.protocol)
    };
    let reply = match reply {
        Err(Exit::Raise) if !raises_errors => return Ok(1),
        reply => reply?,
    };
    stack.set_top(0);
    push_reply(stack, &reply, protocol)?;
    match reply {
        Reply::Error(_) if raises_errors => Err(Exit::Raise),
        _ => Ok(1),
    }
}

fn acl_check_cmd(stack: &Stack<'_>) -> Result<i32, Exit> {
    let session = &mut *stack.shared.session.borrow_mut();
    stack.shared.check_limits()?;
    let result = read_args(stack, session);
    let args = std::mem::take(&mut session.args);
    result?;
    let Some(Some(is_allowed)) = stack.shared.with_host(|host| host.may_call(&args)) else {
        let text = "Invalid command passed to redis.acl_check_cmd()";
        return Err(raise(stack, text));
    };
    stack.push_bool(is_allowed);
    Ok(1)
}

fn has_one_string(stack: &Stack<'_>) -> bool {
    stack.top() == 1 && stack.kind(1) == Kind::String
}

/// Implements `redis.error_reply`. The message's first word is the error code; a one-word message gets the code `ERR`.
fn error_reply(stack: &Stack<'_>) -> Result<i32, Exit> {
    let text = match has_one_string(stack) {
        true => status_text(stack, stack.bytes(1).unwrap_or_default(), 0)?,
        false => INVALID_ARGS_ERROR.to_owned(),
    };
    let text = text.strip_prefix('-').unwrap_or(&text);
    let (code, message) = text.split_once(' ').unwrap_or(("ERR", text));
    let message = message.trim_matches(['\r', '\n']);
    push_wrapped(stack, "err", format!("{code} {message}"));
    Ok(1)
}

fn status_reply(stack: &Stack<'_>) -> Result<i32, Exit> {
    match has_one_string(stack) {
        true => wrap_in_table(stack, "ok"),
        false => push_wrapped(stack, "err", INVALID_ARGS_ERROR),
    }
    Ok(1)
}

fn log(stack: &Stack<'_>) -> Result<i32, Exit> {
    let level = match stack.number(1).map(|level| level as i64) {
        _ if stack.top() < 2 => {
            return Err(raise(stack, "redis.log() requires two arguments or more."));
        }
        None => return Err(raise(stack, "First argument must be a number (log level).")),
        Some(level @ 0..=3) => level as u8,
        Some(_) => return Err(raise(stack, "Invalid log level.")),
    };
    let parts: Vec<_> = (2..=stack.top()).filter_map(|at| stack.bytes(at)).collect();
    let lengths = parts.iter().map(|part| part.len() + 1);
    let bytes = lengths.fold(0, usize::saturating_add);
    stack.shared.budget.check_memory(bytes)?;
    stack.shared.check_limits()?;
    stack
        .shared
        .with_host(|host| host.log(level, &parts.join(&b' ')));
    Ok(0)
}

fn setresp(stack: &Stack<'_>) -> Result<i32, Exit> {
    let protocol = match stack.number(1).unwrap_or_default() as i64 {
        _ if stack.top() != 1 => {
            return Err(raise(stack, "redis.setresp() requires one argument."));
        }
        2 => Protocol::Resp2,
        3 => Protocol::Resp3,
        _ => return Err(raise(stack, "RESP version must be 2 or 3.")),
    };
    stack.shared.session.borrow_mut().protocol = protocol;
    Ok(0)
}

/// Validates its argument but has no effect, because all replicas must hold the same data.
fn set_repl(stack: &Stack<'_>) -> Result<i32, Exit> {
    match stack.number(1).unwrap_or_default() as i64 {
        _ if stack.top() != 1 => Err(raise(stack, "redis.set_repl() requires one argument.")),
        0..=3 => Ok(0),
        _ => Err(raise(
            stack,
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
    }
}

fn sha1hex(stack: &Stack<'_>) -> Result<i32, Exit> {
    if stack.top() != 1 {
        return Err(raise(stack, "wrong number of arguments"));
    }
    stack.push_bytes(sha1_hex(stack.bytes(1).unwrap_or_default()));
    Ok(1)
}
