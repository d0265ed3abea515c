//! Commands that need only a row in the command [`table`](super::table) and two functions: one parses the arguments, and
//! the other runs the command.
//!
//! A [`Call`] keeps its raw arguments, also in a log entry. They are parsed before it is logged, to reject invalid ones,
//! and again when it is applied.

use std::fmt;

use bytes::Bytes;

use super::metadata::key_positions::MovableKeys;
use super::metadata::spec::{Flag, Handler, Spec};
use super::parse::args::Args;
use super::parse::lookup::find;
use super::{Reply, State, Stop};

/// A table-driven command with its raw arguments.
#[derive(Clone)]
pub struct Call {
    spec: &'static Spec,
    /// The arguments after the command name. Their number matches the arity.
    arguments: Vec<Bytes>,
    /// All the command's keys if some are movable, because those need not be adjacent.
    gathered_keys: Box<[Bytes]>,
    is_write: bool,
}

/// The functions that validate and run a command in the table. Created by `call!`.
#[derive(Clone, Copy, Debug)]
pub struct CallFns {
    pub(super) check: fn(&mut Args<'_>) -> Result<(), Reply>,
    pub(super) run: RunFn,
}

type RunFn = fn(&mut Args<'_>, &mut State<'_>) -> Result<Reply, Stop>;

/// The handler of a command: `call!(read, run)`, where `read` parses [`Args`], and `run` takes the result and a
/// [`State`].
macro_rules! call {
    ($read:path, $run:path) => {
        $crate::command::metadata::spec::Handler::Call($crate::command::call::CallFns {
            check: |arguments| $read(arguments).map(drop),
            run: |arguments, state| $run($read(arguments)?, state),
        })
    };
}
pub(super) use call;

impl Call {
    /// Validates the arguments, and creates a call.
    ///
    /// # Errors
    /// The error reply, if the arguments are invalid.
    pub(super) fn new(
        spec: &'static Spec,
        functions: CallFns,
        arguments: Vec<Bytes>,
    ) -> Result<Self, Reply> {
        (functions.check)(&mut Args::shared(spec.name, &arguments))?;
        Ok(Self::unchecked(spec, arguments))
    }

    fn unchecked(spec: &'static Spec, arguments: Vec<Bytes>) -> Self {
        let gathered_keys = match spec.movable {
            Some(_) => {
                let movable = spec.movable_keys(&arguments).map(|at| &arguments[at]);
                let fixed = fixed_keys(spec, &arguments);
                fixed.iter().chain(movable).cloned().collect()
            }
            None => Box::default(),
        };
        let mut call = Self {
            spec,
            arguments,
            gathered_keys,
            is_write: false,
        };
        let may_store = matches!(
            spec.movable,
            Some(MovableKeys::Sort | MovableKeys::GeoStore(_))
        );
        call.is_write = call.has_flag(Flag::Write) && (!may_store || call.gathered_keys.len() > 1);
        call
    }

    /// Creates a call from a log entry; the arguments are validated only when it runs. `None` if they do not match the
    /// arity.
    pub(super) fn from_log(spec: &'static Spec, arguments: Vec<Bytes>) -> Option<Self> {
        let fits = spec.accepts(arguments.len() + 1);
        fits.then(|| Self::unchecked(spec, arguments))
    }

    /// Like [`Call::from_log`], by command name. Also `None` if the table has no call with that name.
    pub(super) fn from_name(name: &str, arguments: Vec<Bytes>) -> Option<Self> {
        let spec = find(name.as_bytes()).filter(|spec| matches!(spec.handler, Handler::Call(_)));
        Self::from_log(spec?, arguments)
    }

    /// The command's name, in lower case.
    pub fn name(&self) -> &'static str {
        self.spec.name
    }

    /// The command's row in the table.
    pub fn spec(&self) -> &'static Spec {
        self.spec
    }

    /// The oldest semantics that supports the command with these options.
    #[inline]
    pub(super) fn semantics(&self) -> u8 {
        let mut args = Args::shared(self.spec.name, &self.arguments);
        match self.spec.has_newer_option {
            Some(has_newer_option) if has_newer_option(&mut args) => 4,
            _ => self.spec.semantics,
        }
    }

    /// The arguments after the command name.
    pub fn arguments(&self) -> &[Bytes] {
        &self.arguments
    }

    /// Whether the command, or its subcommand, has `flag`.
    pub fn has_flag(&self, flag: Flag) -> bool {
        match (self.spec.flags, self.arguments.first()) {
            ([], Some(name)) => self
                .spec
                .subcommand(name)
                .is_some_and(|row| row.flags.contains(&flag)),
            (flags, _) => flags.contains(&flag),
        }
    }

    /// Whether the command may modify data. SORT and GEORADIUS do so only if they have a destination.
    #[inline]
    pub fn is_write(&self) -> bool {
        self.is_write
    }

    /// Whether the command reads keys that it does not name, which may be in any slot: SORT with a pattern.
    pub fn reads_unnamed_keys(&self) -> bool {
        self.spec.pattern_option(&self.arguments).is_some()
    }

    /// The arguments from the first key to the last, and the stride between keys.
    pub(super) fn keys(&self) -> (&[Bytes], usize) {
        if self.spec.movable.is_some() {
            return (&self.gathered_keys, 1);
        }
        let step = self.spec.keys.step.max(1);
        (fixed_keys(self.spec, &self.arguments), step)
    }

    pub(super) fn run(&self, state: &mut State<'_>) -> Result<Reply, Stop> {
        let Handler::Call(functions) = self.spec.handler else {
            return Ok(Reply::SYNTAX);
        };
        (functions.run)(&mut Args::shared(self.spec.name, &self.arguments), state)
    }
}

/// The arguments from the first key at a fixed position to the last.
fn fixed_keys<'a>(spec: &Spec, arguments: &'a [Bytes]) -> &'a [Bytes] {
    let positions = spec.keys.range(arguments.len() + 1);
    // Position 0 is the command name.
    let indexes = positions.start.saturating_sub(1)..positions.end.saturating_sub(1);
    arguments.get(indexes).unwrap_or_default()
}

impl PartialEq for Call {
    fn eq(&self, other: &Self) -> bool {
        self.spec.name == other.spec.name && self.arguments == other.arguments
    }
}

impl Eq for Call {}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple(self.spec.name)
            .field(&self.arguments)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::keyspace::events;
    use crate::command::metadata::key_positions::TWO_KEYS;
    use crate::command::metadata::spec::{Group, ROW};
    use crate::command::testing::{Store, encoded, format_reply, parse, split_args};
    use crate::command::{Command, Parsed};

    /// A test-only command, defined entirely here.
    static EXCHANGE: Spec = Spec {
        name: "exchange",
        arity: 3,
        group: Group::Generic,
        flags: &[Flag::Write, Flag::Fast],
        keys: TWO_KEYS,
        handler: call!(read_exchange, exchange),
        event: Some(('g', "exchanged")),
        ..ROW
    };

    fn read_exchange(args: &mut Args<'_>) -> Result<[Bytes; 2], Reply> {
        let keys = [args.take(), args.take()];
        match keys[0] == keys[1] {
            true => Err(Reply::error("ERR exchanging a key with itself")),
            false => Ok(keys),
        }
    }

    fn exchange([a, b]: [Bytes; 2], state: &mut State<'_>) -> Result<Reply, Stop> {
        let (Some(first), Some(second)) = (state.get(&a)?, state.get(&b)?) else {
            return Ok(Reply::Int(0));
        };
        state.put(&a, second)?;
        state.put(&b, first)?;
        Ok(Reply::Int(1))
    }

    #[test]
    fn a_table_row_and_two_functions_define_a_command() {
        let Ok(Parsed::Store(command)) = EXCHANGE.parse(&mut split_args("Exchange a b")) else {
            panic!("parsing failed");
        };
        let mut store = Store::at(1_000_000);
        store.run("MSET a 1 b 2");
        let (reply, changes) = store
            .keyspace
            .run_with_quota(&command, store.now_ms, store.quota);
        assert_eq!(format_reply(&reply), ":1");
        assert_eq!(store.run("MGET a b"), "[$2 $1]");
        assert!(command.is_write());
        assert_eq!(command.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(command.to_args(), ["EXCHANGE", "a", "b"]);
        assert_eq!(EXCHANGE.categories(), ["keyspace", "write", "fast"]);
        assert!(EXCHANGE.key_accesses()[0].writes);
        let emitted: Vec<_> = events::changes(&changes.events)
            .map(|event| (event.class, event.name))
            .collect();
        assert_eq!(emitted, [('g', "exchanged"); 2]);
        assert_eq!(
            EXCHANGE.parse(&mut split_args("EXCHANGE a a")),
            Err(Reply::error("ERR exchanging a key with itself"))
        );
    }

    #[test]
    fn a_call_is_logged_as_its_arguments_and_round_trips() {
        let command = parse("SetRange k 3 v").unwrap();
        let bytes = encoded(&command);
        assert_eq!(bytes, b"\x02\x17\x04\x08setrange\x01k\x013\x01v");
        assert_eq!(Command::decode(&bytes).unwrap(), command);
    }
}
