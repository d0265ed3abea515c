//! Generates random commands on a few keys: mostly valid, some invalid.
//!
//! Commands are expanded from [templates](crate::differential::template). They must leave the same state on both servers,
//! so a template that relies on its exact arguments contains a `;`, which exempts it from corruption.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::LazyLock;

use trilith_store::random::Random;

use crate::differential::template::Template;
use crate::differential::{collections, keys, large, scripts, sorted_sets, streams, strings};

pub type Args = Vec<Vec<u8>>;

/// Templates with their weights.
pub type Family = &'static [(usize, &'static str)];

pub const REDIS_FAMILIES: &[Family] = &[
    keys::TEMPLATES,
    strings::TEMPLATES,
    strings::HYPERLOGLOG,
    collections::HASHES,
    collections::SETS,
    collections::LISTS,
    collections::SORT,
    sorted_sets::TEMPLATES,
    sorted_sets::GEO,
    streams::TEMPLATES,
    scripts::TEMPLATES,
    large::TEMPLATES,
];

static RULES: LazyLock<BTreeMap<&str, Template>> = LazyLock::new(|| {
    let mut rules = BTreeMap::new();
    for (name, text) in [
        keys::RULES,
        strings::RULES,
        collections::RULES,
        sorted_sets::RULES,
        streams::RULES,
        scripts::RULES,
        large::RULES,
    ]
    .concat()
    {
        let previous = rules.insert(name, Template::parse(text));
        assert!(previous.is_none(), "two rules are named {name}");
    }
    rules
});

/// Argument lengths around the limits of Redis's compact encodings, of a chunk, and of a packed collection.
const LONG_ARG_BYTES: [usize; 6] = [64, 65, 130, 300, 1_100, 4_200];
const MAX_PAYLOADS: usize = 64;

/// Generates commands deterministically from a seed.
pub struct Generator {
    families: Rc<[Vec<(usize, Template)>]>,
    rng: Random,
    serial: u64,
    /// The index of the family that supplies half of the commands, so that its collections grow.
    focused_family: usize,
    payloads: VecDeque<Vec<u8>>,
}

/// The state of a template's expansion into commands.
#[derive(Default)]
struct Expansion {
    completed: Vec<Args>,
    args: Args,
    bindings: BTreeMap<&'static str, Args>,
}

impl Generator {
    pub fn new(seed: u64, families: &[Family]) -> Self {
        let parse = |&(weight, text)| (weight, Template::parse(text));
        let parse_all = |family: &Family| family.iter().map(parse).collect();
        Self {
            families: families.iter().map(parse_all).collect(),
            rng: Random::new(seed),
            serial: 0,
            focused_family: 0,
            payloads: [b"rubbish".to_vec()].into(),
        }
    }

    pub fn focus_on_next_family(&mut self) {
        self.focused_family = (self.focused_family + 1) % self.families.len();
    }

    /// Records a DUMP reply for use in later commands.
    pub fn record_payload(&mut self, payload: &[u8]) {
        self.payloads.push_front(payload.to_vec());
        self.payloads.truncate(MAX_PAYLOADS);
    }

    /// Generates the next few commands. They leave no transaction open.
    pub fn commands(&mut self) -> Vec<Args> {
        if self.rng.below(40) > 0 {
            return self.expand_random();
        }
        let mut commands = self.expand_commands(&RULES["begin"]);
        for _ in 0..self.rng.below(6) {
            commands.extend(self.expand_random());
        }
        commands.extend(self.expand_commands(&RULES["end"]));
        commands
    }

    fn expand_random(&mut self) -> Vec<Args> {
        let families = Rc::clone(&self.families);
        let family = match self.rng.coin_flip() {
            true => &families[self.focused_family],
            false => self.pick(&families),
        };
        let mut weighted = family
            .iter()
            .flat_map(|(weight, template)| std::iter::repeat_n(template, *weight));
        let total = family.iter().map(|(weight, _)| weight).sum();
        let chosen = self.rng.index(total);
        self.expand_commands(weighted.nth(chosen).unwrap())
    }

    fn expand_commands(&mut self, template: &Template) -> Vec<Args> {
        self.serial += 1;
        let mut out = Expansion::default();
        self.expand(template, &mut out);
        if out.completed.is_empty() && self.rng.below(25) == 0 {
            self.corrupt(&mut out.args);
        }
        if !out.args.is_empty() {
            out.completed.push(out.args);
        }
        out.completed
    }

    /// Appends, removes or replaces one argument.
    fn corrupt(&mut self, args: &mut Args) {
        match self.rng.below(3) {
            0 => args.push(
                (*self.pick(&["x", "NX", "GET", "1", "BIT", "COUNT", "LIMIT", "WITHSCORES"]))
                    .into(),
            ),
            1 if args.len() > 1 => drop(args.pop()),
            _ if args.len() > 2 => {
                let at = 2 + self.rng.index(args.len() - 2);
                args[at] = (*self.pick(&["", "x", "-5", "GET", "LEN", "1.5"])).into();
            }
            _ => {}
        }
    }

    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.rng.index(items.len())]
    }

    fn expand(&mut self, template: &Template, out: &mut Expansion) {
        let start = out.args.len();
        match template {
            Template::Literal(arg) => out.args.push(arg.clone()),
            Template::Sequence(parts) => parts.iter().for_each(|part| self.expand(part, out)),
            Template::Choice(alternatives) => {
                let chosen = self.pick(alternatives);
                self.expand(chosen, out);
            }
            Template::Repeated(part) => {
                (0..=self.rng.below(4)).for_each(|_| self.expand(part, out))
            }
            Template::Concat(parts) => {
                parts.iter().for_each(|part| self.expand(part, out));
                let arg = out.args.split_off(start).concat();
                out.args.push(arg);
            }
            Template::Rule(name) => self.expand(RULES.get(name).expect(name), out),
            Template::Variable(name) if out.bindings.contains_key(name) => {
                out.args.extend_from_slice(&out.bindings[name])
            }
            Template::Variable(name) => {
                self.expand(&Template::Rule(name), out);
                out.bindings.insert(name, out.args[start..].to_vec());
            }
            Template::Integer(min, max) => {
                let number = min + self.rng.below(max.abs_diff(*min) + 1) as i64;
                out.args.push(number.to_string().into());
            }
            Template::Builtin(name) => out.args.push(self.builtin(name)),
            Template::End => out.completed.push(std::mem::take(&mut out.args)),
        }
    }

    fn builtin(&mut self, name: &str) -> Vec<u8> {
        match name {
            "serial" => self.serial.to_string().into(),
            "recent" => {
                let recent = self.serial.saturating_sub(self.rng.below(40));
                recent.to_string().into()
            }
            "long" => vec![b'l'; *self.pick(&LONG_ARG_BYTES)],
            "payload" => self.payloads[self.rng.index(self.payloads.len())].clone(),
            _ => panic!("there is no #{name}"),
        }
    }
}
