//! Commands that need no more than a row of the [`table`](super::table) and two functions of their family: one reads
//! the arguments, the other runs the command.
//!
//! A [`Call`] keeps its arguments as they came, in a log entry too. They are read before it is logged, to refuse wrong
//! ones, and again when it is applied.

use std::fmt;

use bytes::Bytes;

use super::args::Args;
use super::lookup::find;
use super::positions::Movable;
use super::spec::{Flag, Handler, Spec};
use super::state::Stop;
use super::{Reply, State};
use trilith_store::Result;

/// A command as a client gave it.
#[derive(Clone)]
pub struct Call {
    spec: &'static Spec,
    /// The words after the name; their number fits the arity.
    arguments: Vec<Bytes>,
    /// All its keys if some are movable, as those need not be adjacent.
    gathered_keys: Box<[Bytes]>,
    is_write: bool,
}

/// The functions that read and run a row's command. `call!` makes it.
#[derive(Clone, Copy, Debug)]
pub struct Functions {
    pub(super) check: fn(&mut Args<'_>) -> Result<(), Reply>,
    pub(super) run: Run,
}

type Run = fn(&mut Args<'_>, &mut State<'_>) -> Result<Reply, Stop>;

/// The handler of a command: `call!(read, run)`, where `read` parses [`Args`], and `run` takes the result and a
/// [`State`].
macro_rules! call {
    ($read:path, $run:path) => {
        $crate::command::spec::Handler::Call($crate::command::call::Functions {
            check: |arguments| $read(arguments).map(drop),
            run: |arguments, state| $run($read(arguments)?, state),
        })
    };
}
pub(super) use call;

impl Call {
    /// A command, if its arguments can be read.
    ///
    /// # Errors
    /// They cannot: the reply to send.
    pub(super) fn new(
        spec: &'static Spec,
        functions: Functions,
        arguments: Vec<Bytes>,
    ) -> Result<Self, Reply> {
        (functions.check)(&mut Args::shared(spec.name, &arguments))?;
        Ok(Self::unchecked(spec, arguments))
    }

    fn unchecked(spec: &'static Spec, arguments: Vec<Bytes>) -> Self {
        let gathered_keys = match spec.movable {
            Some(_) => {
                let movable = spec.movable_keys(&arguments).map(|at| &arguments[at]);
                fixed_keys(spec, &arguments)
                    .iter()
                    .chain(movable)
                    .cloned()
                    .collect()
            }
            None => Box::default(),
        };
        let mut call = Self {
            spec,
            arguments,
            gathered_keys,
            is_write: false,
        };
        let may_store = matches!(spec.movable, Some(Movable::Sort | Movable::GeoStore(_)));
        call.is_write = call.is(Flag::Write) && (!may_store || call.gathered_keys.len() > 1);
        call
    }

    /// A command from a log: wrong arguments are found when it is run. `None` if their number is wrong.
    pub(super) fn logged(spec: &'static Spec, arguments: Vec<Bytes>) -> Option<Self> {
        let fits = spec.accepts(arguments.len() + 1);
        fits.then(|| Self::unchecked(spec, arguments))
    }

    /// As [`Call::logged`], by name. `None` also if the table has no call of that name.
    pub(super) fn named(name: &str, arguments: Vec<Bytes>) -> Option<Self> {
        let spec = find(name.as_bytes()).filter(|spec| matches!(spec.handler, Handler::Call(_)));
        Self::logged(spec?, arguments)
    }

    /// Its name, in lower case.
    pub fn name(&self) -> &'static str {
        self.spec.name
    }

    /// Its row of the table.
    pub fn spec(&self) -> &'static Spec {
        self.spec
    }

    /// The oldest semantics of programs that know it with these options.
    #[inline]
    pub(super) fn semantics(&self) -> u8 {
        match self.spec.has_newer_option {
            Some(has) if has(&mut Args::shared(self.spec.name, &self.arguments)) => 4,
            _ => self.spec.semantics,
        }
    }

    /// The words after its name.
    pub fn arguments(&self) -> &[Bytes] {
        &self.arguments
    }

    /// Whether it has a flag, or its subcommand has.
    pub fn is(&self, flag: Flag) -> bool {
        match (self.spec.flags, self.arguments.first()) {
            ([], Some(name)) => self
                .spec
                .subcommand(name)
                .is_some_and(|row| row.flags.contains(&flag)),
            (flags, _) => flags.contains(&flag),
        }
    }

    /// Whether it may change anything. SORT and GEORADIUS only do with a destination.
    #[inline]
    pub fn is_write(&self) -> bool {
        self.is_write
    }

    /// Whether it reads keys that it does not name, which may be in any slot: SORT with a pattern.
    pub fn reads_unnamed_keys(&self) -> bool {
        self.spec.pattern_option(&self.arguments).is_some()
    }

    /// Words from the first key to the last, and the distance between keys.
    pub(super) fn keys(&self) -> (&[Bytes], usize) {
        match self.spec.movable {
            Some(_) => (&self.gathered_keys, 1),
            None => (
                fixed_keys(self.spec, &self.arguments),
                self.spec.keys.step.max(1),
            ),
        }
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
    // The name is word 0.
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
    use super::super::positions::TWO_KEYS;
    use super::super::spec::{Group, ROW};
    use super::super::testing::{Store, show, words};
    use super::super::{Command, Parsed, events};
    use super::*;

    /// A command for these tests only: everything about it is here.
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

    fn exchange([one, other]: [Bytes; 2], state: &mut State<'_>) -> Result<Reply, Stop> {
        let (Some(first), Some(second)) = (state.get(&one)?, state.get(&other)?) else {
            return Ok(Reply::Int(0));
        };
        state.put(&one, second)?;
        state.put(&other, first)?;
        Ok(Reply::Int(1))
    }

    #[test]
    fn a_row_and_two_functions_are_a_command() {
        let Ok(Parsed::Store(command)) = EXCHANGE.parse(&mut words("Exchange a b")) else {
            panic!("not read");
        };
        let mut store = Store::at(1_000_000);
        store.run("MSET a 1 b 2");
        let (reply, changes) = store
            .keyspace
            .run_within(&command, store.now_ms, store.quota);
        assert_eq!(show(&reply), ":1");
        assert_eq!(store.run("MGET a b"), "[$2 $1]");
        assert!(command.is_write());
        assert_eq!(command.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(command.words(), ["EXCHANGE", "a", "b"]);
        assert_eq!(EXCHANGE.categories(), ["keyspace", "write", "fast"]);
        assert!(EXCHANGE.key_uses()[0].writes);
        let told: Vec<_> = events::changes(&changes.events)
            .map(|event| (event.class, event.name))
            .collect();
        assert_eq!(told, [('g', "exchanged"); 2]);
        assert_eq!(
            EXCHANGE.parse(&mut words("EXCHANGE a a")),
            Err(Reply::error("ERR exchanging a key with itself"))
        );
    }

    #[test]
    fn a_log_has_the_words_and_every_node_reads_them() {
        let Ok(Parsed::Store(command)) = super::super::parse(&mut words("SetRange k 3 v")) else {
            panic!("not read");
        };
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        assert_eq!(bytes, b"\x02\x17\x04\x08setrange\x01k\x013\x01v");
        assert_eq!(Command::decode(&bytes).unwrap(), command);
    }
}
