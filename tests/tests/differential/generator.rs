//! Random commands about a few keys: mostly right, some wrong.
//!
//! They are made from [templates](crate::differential::template). The same commands must leave the same state on both servers, so a
//! template that relies on its exact words has a `;`, which protects it from being corrupted.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::LazyLock;

use trilith::random::Random;

use crate::differential::template::Template;
use crate::differential::{collections, keys, large, scripts, sorted_sets, streams, strings};

pub type Words = Vec<Vec<u8>>;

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
        assert!(
            rules.insert(name, Template::parse(text)).is_none(),
            "two rules are named {name}"
        );
    }
    rules
});

/// Beyond the limits of Redis's compact encodings, of a node, and of a packed collection.
const LONG_WORD_BYTES: [usize; 6] = [64, 65, 130, 300, 1_100, 4_200];
const PAYLOADS_KEPT: usize = 64;

/// Makes commands from a seed.
pub struct Generator {
    families: Rc<[Vec<(usize, Template)>]>,
    random: Random,
    serial: u64,
    /// The family that half of the commands are from, so that its collections grow.
    focus: usize,
    payloads: VecDeque<Vec<u8>>,
}

/// The commands of one template while they are made.
#[derive(Default)]
struct Expansion {
    ended: Vec<Words>,
    words: Words,
    bound: BTreeMap<&'static str, Words>,
}

impl Generator {
    pub fn new(seed: u64, families: &[Family]) -> Self {
        let parse = |&(weight, text)| (weight, Template::parse(text));
        Self {
            families: families
                .iter()
                .map(|family| family.iter().map(parse).collect())
                .collect(),
            random: Random::new(seed),
            serial: 0,
            focus: 0,
            payloads: [b"rubbish".to_vec()].into(),
        }
    }

    pub fn focus_on_next_family(&mut self) {
        self.focus = (self.focus + 1) % self.families.len();
    }

    /// Keeps a reply to DUMP for later commands.
    pub fn keep_payload(&mut self, payload: &[u8]) {
        self.payloads.push_front(payload.to_vec());
        self.payloads.truncate(PAYLOADS_KEPT);
    }

    /// The next few commands. They leave no transaction open.
    pub fn commands(&mut self) -> Vec<Words> {
        if self.random.below(40) > 0 {
            return self.of_any_template();
        }
        let mut commands = self.of_template(&RULES["begin"]);
        for _ in 0..self.random.below(6) {
            commands.extend(self.of_any_template());
        }
        commands.extend(self.of_template(&RULES["end"]));
        commands
    }

    fn of_any_template(&mut self) -> Vec<Words> {
        let families = Rc::clone(&self.families);
        let family = match self.random.coin_flip() {
            true => &families[self.focus],
            false => self.pick(&families),
        };
        let mut weighted = family
            .iter()
            .flat_map(|(weight, template)| std::iter::repeat_n(template, *weight));
        let chosen = self
            .random
            .index(family.iter().map(|(weight, _)| weight).sum());
        self.of_template(weighted.nth(chosen).unwrap())
    }

    fn of_template(&mut self, template: &Template) -> Vec<Words> {
        self.serial += 1;
        let mut out = Expansion::default();
        self.expand(template, &mut out);
        if out.ended.is_empty() && self.random.below(25) == 0 {
            self.corrupt(&mut out.words);
        }
        if !out.words.is_empty() {
            out.ended.push(out.words);
        }
        out.ended
    }

    /// A word too many or too few, or a wrong one.
    fn corrupt(&mut self, words: &mut Words) {
        match self.random.below(3) {
            0 => words.push(
                (*self.pick(&["x", "NX", "GET", "1", "BIT", "COUNT", "LIMIT", "WITHSCORES"]))
                    .into(),
            ),
            1 if words.len() > 1 => drop(words.pop()),
            _ if words.len() > 2 => {
                let at = 2 + self.random.index(words.len() - 2);
                words[at] = (*self.pick(&["", "x", "-5", "GET", "LEN", "1.5"])).into();
            }
            _ => {}
        }
    }

    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.random.index(items.len())]
    }

    fn expand(&mut self, template: &Template, out: &mut Expansion) {
        let start = out.words.len();
        match template {
            Template::Word(word) => out.words.push(word.clone()),
            Template::Sequence(parts) => parts.iter().for_each(|part| self.expand(part, out)),
            Template::Choice(alternatives) => {
                let chosen = self.pick(alternatives);
                self.expand(chosen, out);
            }
            Template::Repeated(part) => {
                (0..=self.random.below(4)).for_each(|_| self.expand(part, out))
            }
            Template::Joined(parts) => {
                parts.iter().for_each(|part| self.expand(part, out));
                let word = out.words.split_off(start).concat();
                out.words.push(word);
            }
            Template::Rule(name) => self.expand(RULES.get(name).expect(name), out),
            Template::Bound(name) if out.bound.contains_key(name) => {
                out.words.extend_from_slice(&out.bound[name])
            }
            Template::Bound(name) => {
                self.expand(&Template::Rule(name), out);
                out.bound.insert(name, out.words[start..].to_vec());
            }
            Template::Integer(min, max) => {
                let number = min + self.random.below(max.abs_diff(*min) + 1) as i64;
                out.words.push(number.to_string().into());
            }
            Template::Builtin(name) => out.words.push(self.builtin(name)),
            Template::End => out.ended.push(std::mem::take(&mut out.words)),
        }
    }

    fn builtin(&mut self, name: &str) -> Vec<u8> {
        match name {
            "serial" => self.serial.to_string().into(),
            "recent" => self
                .serial
                .saturating_sub(self.random.below(40))
                .to_string()
                .into(),
            "long" => vec![b'l'; *self.pick(&LONG_WORD_BYTES)],
            "payload" => self.payloads[self.random.index(self.payloads.len())].clone(),
            _ => panic!("there is no #{name}"),
        }
    }
}
