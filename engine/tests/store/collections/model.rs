//! Collections as vectors, and random commands with the replies that they must get.

use std::collections::BTreeMap;

use trilith::command::Type;
use trilith::random::Random;

pub const DATABASES: [u8; 3] = [0, 1, 15];

/// Two names in one slot, and one in another range.
const PREFIXES: [&str; 3] = ["{a}", "{a}other-", "{b}"];

/// A name, with a score, a hash's value or a stream's ID.
type Element = (u64, String);

/// A key always has the same type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub database: u8,
    prefix: &'static str,
    type_index: usize,
}

impl Key {
    pub fn all() -> impl Iterator<Item = Self> {
        let names = DATABASES
            .into_iter()
            .flat_map(|database| PREFIXES.map(|prefix| (database, prefix)));
        names.flat_map(|(database, prefix)| {
            (1..Type::ALL.len()).map(move |type_index| Self {
                database,
                prefix,
                type_index,
            })
        })
    }

    /// Mostly one of a few keys, so that those grow.
    fn any(random: &mut Random) -> Self {
        let among = if random.below(4) == 0 {
            Self::all().count()
        } else {
            Type::ALL.len() - 1
        };
        Self::all().nth(random.index(among)).unwrap()
    }

    pub fn of(self) -> Type {
        Type::ALL[self.type_index]
    }

    pub fn name(self) -> String {
        format!("{}{}", self.prefix, self.of().name())
    }
}

/// A command, in which `@` stands for the key, and the words of its reply.
pub struct Step {
    pub key: Key,
    pub line: String,
    pub reply: String,
}

#[derive(Clone, Default)]
pub struct Model {
    pub keys: BTreeMap<Key, Vec<Element>>,
    last_id: u64,
}

impl Model {
    /// The command that reads all of `key`.
    pub fn read(&self, key: Key) -> Step {
        let mut elements = self.keys.get(&key).cloned().unwrap_or_default();
        if matches!(key.of(), Type::Hash | Type::Set) {
            elements.sort_by(|one, other| one.1.cmp(&other.1));
        }
        let (line, form) = match key.of() {
            Type::Hash => ("HGETALL @", "$ #"),
            Type::Set => ("SMEMBERS @", "$"),
            Type::List => ("LRANGE @ 0 -1", "$"),
            Type::SortedSet => ("ZRANGE @ 0 -1 WITHSCORES", "$ #"),
            _ => ("XRANGE @ - +", "#-0 f $"),
        };
        Step {
            key,
            line: line.into(),
            reply: words(&elements, form),
        }
    }

    /// Draws a command and applies it.
    pub fn step(&mut self, random: &mut Random) -> Step {
        let mut key = Key::any(random);
        let (line, reply) = if random.below(20) == 0 {
            key = Key::all().nth(random.index(Key::all().count())).unwrap();
            self.whole_key(key, random)
        } else {
            let existed = self.keys.contains_key(&key);
            let elements = self.keys.entry(key).or_default();
            self.last_id += 1;
            let step = match key.of() {
                Type::Hash => map(elements, random, ["HSET", "HDEL", "HEXISTS"], "$ #"),
                Type::Set => map(elements, random, ["SADD", "SREM", "SISMEMBER"], "$"),
                Type::List => list(elements, random),
                Type::SortedSet => sorted_set(elements, random),
                _ => stream(elements, random, self.last_id),
            };
            if elements.is_empty() && !(existed && key.of() == Type::Stream) {
                self.keys.remove(&key);
            }
            step
        };
        Step { key, line, reply }
    }

    fn whole_key(&mut self, key: Key, random: &mut Random) -> (String, String) {
        let (database, prefix) = (DATABASES[random.index(3)], PREFIXES[random.index(3)]);
        let Some(elements) = self.keys.remove(&key) else {
            return ("EXISTS @".into(), "0".into());
        };
        let (copy, renamed, moved) = (
            Key {
                database,
                prefix,
                ..key
            },
            Key { prefix, ..key },
            Key { database, ..key },
        );
        let (line, reply, holders) = match random.below(12) {
            0..4 if copy != key => (
                format!("COPY @ {} DB {database} REPLACE", copy.name()),
                "1",
                vec![key, copy],
            ),
            4..6 => (format!("RENAME @ {}", renamed.name()), "OK", vec![renamed]),
            6..9 if moved != key && !self.keys.contains_key(&moved) => {
                (format!("MOVE @ {database}"), "1", vec![moved])
            }
            9 if key.database != 0 => {
                self.keys.retain(|other, _| other.database != key.database);
                ("FLUSHDB".into(), "OK", vec![])
            }
            10 => ("SET @ string PXAT 1".into(), "OK", vec![]),
            11 => ("DEL @".into(), "1", vec![]),
            _ => ("EXPIRE @ 1000000".into(), "1", vec![key]),
        };
        self.keys
            .extend(holders.into_iter().map(|holder| (holder, elements.clone())));
        (line, reply.into())
    }
}

/// Each element in `form`, in which `#` stands for its number and `$` for its name.
fn words<'a>(elements: impl IntoIterator<Item = &'a Element>, form: &str) -> String {
    let each = elements
        .into_iter()
        .map(|(number, name)| form.replace('#', &number.to_string()).replace('$', name));
    each.collect::<Vec<_>>().join(" ")
}

/// A few elements. Some are long enough for an overflow node, and for a separated value.
fn draw(random: &mut Random) -> Vec<Element> {
    let count = 1 + random.below(16);
    let element = |_| {
        let name = random.below(1500);
        let width = if name.is_multiple_of(50) {
            600
        } else {
            name as usize % 20
        };
        (random.below(100), format!("{name:x>width$}"))
    };
    (0..count).map(element).collect()
}

fn position(elements: &[Element], name: &str) -> Option<usize> {
    elements.iter().position(|element| element.1 == name)
}

fn map(
    elements: &mut Vec<Element>,
    random: &mut Random,
    [add, remove, has]: [&str; 3],
    form: &str,
) -> (String, String) {
    let (drawn, len) = (draw(random), elements.len());
    let choice = random.below(5);
    if choice == 0 {
        let found = position(elements, &drawn[0].1);
        let reply = if has == "ZRANK" {
            found
        } else {
            Some(found.is_some().into())
        };
        return (
            format!("{has} @ {}", drawn[0].1),
            reply.map(|number| number.to_string()).unwrap_or_default(),
        );
    }
    let adds = choice > 1;
    for element in &drawn {
        elements.retain(|other| other.1 != element.1);
        elements.extend(adds.then(|| element.clone()));
    }
    elements.sort();
    let (name, form) = if adds { (add, form) } else { (remove, "$") };
    (
        format!("{name} @ {}", words(&drawn, form)),
        elements.len().abs_diff(len).to_string(),
    )
}

fn sorted_set(elements: &mut Vec<Element>, random: &mut Random) -> (String, String) {
    let (len, score) = (elements.len(), random.below(100));
    match random.below(10) {
        0 => (
            "ZPOPMAX @ 3".into(),
            words(
                elements.split_off(len.saturating_sub(3)).iter().rev(),
                "$ #",
            ),
        ),
        1 => {
            elements.retain(|element| element.0 != score);
            (
                format!("ZREMRANGEBYSCORE @ {score} {score}"),
                (len - elements.len()).to_string(),
            )
        }
        2 => {
            let above = elements.iter().filter(|element| element.0 > score);
            (
                format!("ZRANGEBYSCORE @ ({score} +inf LIMIT 2 9"),
                words(above.skip(2).take(9), "$"),
            )
        }
        _ => map(elements, random, ["ZADD", "ZREM", "ZRANK"], "# $"),
    }
}

fn list(elements: &mut Vec<Element>, random: &mut Random) -> (String, String) {
    let (drawn, len, at) = (draw(random), elements.len(), random.index(elements.len()));
    let (new, old) = (&drawn[0].1, words(elements.get(at), "$"));
    match if len == 0 { 11 } else { random.below(12) } {
        0 => (
            "LPOP @ 5".into(),
            words(elements.drain(..len.min(5)).as_slice(), "$"),
        ),
        1 => {
            elements.rotate_right(1);
            ("RPOPLPUSH @ @".into(), elements[0].1.clone())
        }
        2 => {
            elements[at] = drawn[0].clone();
            (format!("LSET @ {at} {new}"), "OK".into())
        }
        3 => {
            elements.insert(position(elements, &old).unwrap(), drawn[0].clone());
            (
                format!("LINSERT @ BEFORE {old} {new}"),
                elements.len().to_string(),
            )
        }
        4 => {
            elements.retain(|element| element.1 != old);
            (
                format!("LREM @ 0 {old}"),
                (len - elements.len()).to_string(),
            )
        }
        5 => {
            elements.truncate(len.saturating_sub(6));
            ("LTRIM @ 0 -7".into(), "OK".into())
        }
        6 => (format!("LINDEX @ {at}"), old),
        7 | 8 => {
            elements.splice(..0, drawn.iter().rev().cloned());
            (
                format!("LPUSH @ {}", words(&drawn, "$")),
                elements.len().to_string(),
            )
        }
        _ => {
            elements.extend_from_slice(&drawn);
            (
                format!("RPUSH @ {}", words(&drawn, "$")),
                elements.len().to_string(),
            )
        }
    }
}

fn stream(elements: &mut Vec<Element>, random: &mut Random, new_id: u64) -> (String, String) {
    let (len, at) = (elements.len(), random.index(elements.len()));
    match if len == 0 { 11 } else { random.below(12) } {
        0 => (format!("XDEL @ {}", elements.remove(at).0), "1".into()),
        1 => (
            format!("XTRIM @ MAXLEN {}", len.saturating_sub(2)),
            elements.drain(..len.min(2)).len().to_string(),
        ),
        2 => {
            let reply = words(elements[..=at].iter().rev().take(4), "#-0 f $");
            (format!("XREVRANGE @ {} - COUNT 4", elements[at].0), reply)
        }
        _ => {
            elements.push((new_id, draw(random).remove(0).1));
            (
                words(elements.last(), "XADD @ #-0 f $"),
                format!("{new_id}-0"),
            )
        }
    }
}
