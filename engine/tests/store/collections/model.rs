//! A model of collections as vectors, and a generator of random commands with their expected replies.

use std::collections::BTreeMap;

use trilith_redis::command::Type;
use trilith_store::random::Random;

pub const DATABASES: [u8; 3] = [0, 1, 15];

/// Key prefixes: two in the same slot, and one in another range.
const PREFIXES: [&str; 3] = ["{a}", "{a}other-", "{b}"];

/// A number (a score, a hash field's value or a stream ID) and an element name.
type Element = (u64, String);

/// A command line and its expected reply: see [`Operation`].
type Exchange = (String, String);

/// A model key. Each key always has the same type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub database: u8,
    prefix: &'static str,
    type_index: usize,
}

impl Key {
    pub fn all() -> impl Iterator<Item = Self> {
        let in_database = |database| PREFIXES.map(|prefix| (database, prefix));
        let names = DATABASES.into_iter().flat_map(in_database);
        names.flat_map(|(database, prefix)| {
            (1..Type::ALL.len()).map(move |type_index| Self {
                database,
                prefix,
                type_index,
            })
        })
    }

    /// Picks a random key, usually from a small subset so that those collections grow.
    fn sample(random: &mut Random) -> Self {
        let candidates = match random.below(4) {
            0 => Self::all().count(),
            _ => Type::ALL.len() - 1,
        };
        Self::all().nth(random.index(candidates)).unwrap()
    }

    pub fn key_type(self) -> Type {
        Type::ALL[self.type_index]
    }

    pub fn name(self) -> String {
        format!("{}{}", self.prefix, self.key_type().name())
    }
}

/// A command line, in which `@` stands for the key, and its expected reply as flattened text.
pub struct Operation {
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
    /// Returns the operation that reads all elements of `key`.
    pub fn read(&self, key: Key) -> Operation {
        let mut elements = self.keys.get(&key).cloned().unwrap_or_default();
        if matches!(key.key_type(), Type::Hash | Type::Set) {
            elements.sort_by(|one, other| one.1.cmp(&other.1));
        }
        let (line, template) = match key.key_type() {
            Type::Hash => ("HGETALL @", "$ #"),
            Type::Set => ("SMEMBERS @", "$"),
            Type::List => ("LRANGE @ 0 -1", "$"),
            Type::SortedSet => ("ZRANGE @ 0 -1 WITHSCORES", "$ #"),
            _ => ("XRANGE @ - +", "#-0 f $"),
        };
        Operation {
            key,
            line: line.into(),
            reply: format_elements(&elements, template),
        }
    }

    /// Generates a random operation and applies it to the model.
    pub fn next_operation(&mut self, random: &mut Random) -> Operation {
        let mut key = Key::sample(random);
        let (line, reply) = if random.below(20) == 0 {
            key = Key::all().nth(random.index(Key::all().count())).unwrap();
            self.key_command(key, random)
        } else {
            let existed = self.keys.contains_key(&key);
            let elements = self.keys.entry(key).or_default();
            self.last_id += 1;
            let exchange = match key.key_type() {
                Type::Hash => map_command(elements, random, ["HSET", "HDEL", "HEXISTS"], "$ #"),
                Type::Set => map_command(elements, random, ["SADD", "SREM", "SISMEMBER"], "$"),
                Type::List => list_command(elements, random),
                Type::SortedSet => sorted_set_command(elements, random),
                _ => stream_command(elements, random, self.last_id),
            };
            if elements.is_empty() && !(existed && key.key_type() == Type::Stream) {
                self.keys.remove(&key);
            }
            exchange
        };
        Operation { key, line, reply }
    }

    fn key_command(&mut self, key: Key, random: &mut Random) -> Exchange {
        let (database, prefix) = (DATABASES[random.index(3)], PREFIXES[random.index(3)]);
        let Some(elements) = self.keys.remove(&key) else {
            return ("EXISTS @".into(), "0".into());
        };
        let (renamed, moved) = (Key { prefix, ..key }, Key { database, ..key });
        let copy = Key { prefix, ..moved };
        let (line, reply, targets) = match random.below(12) {
            0..4 if copy != key => {
                let line = format!("COPY @ {} DB {database} REPLACE", copy.name());
                (line, "1", vec![key, copy])
            }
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
        for target in targets {
            self.keys.insert(target, elements.clone());
        }
        (line, reply.into())
    }
}

/// Formats each element with `template`, in which `#` stands for its number and `$` for its name.
fn format_elements<'a>(elements: impl IntoIterator<Item = &'a Element>, template: &str) -> String {
    let format = |(number, name): &Element| {
        let text = template.replace('#', &number.to_string());
        text.replace('$', name)
    };
    Vec::from_iter(elements.into_iter().map(format)).join(" ")
}

/// Generates 1 to 16 elements. Some are long enough to need an overflow chunk and a value file.
fn random_elements(random: &mut Random) -> Vec<Element> {
    let count = 1 + random.below(16);
    let element = |_| {
        let name = random.below(1500);
        let is_long = name.is_multiple_of(50);
        let width = if is_long { 600 } else { name as usize % 20 };
        (random.below(100), format!("{name:x>width$}"))
    };
    (0..count).map(element).collect()
}

fn position(elements: &[Element], name: &str) -> Option<usize> {
    elements.iter().position(|element| element.1 == name)
}

fn map_command(
    elements: &mut Vec<Element>,
    random: &mut Random,
    [add, remove, lookup]: [&str; 3],
    template: &str,
) -> Exchange {
    let (sampled, len) = (random_elements(random), elements.len());
    let choice = random.below(5);
    if choice == 0 {
        let found = position(elements, &sampled[0].1);
        let reply = match lookup {
            "ZRANK" => found,
            _ => Some(found.is_some().into()),
        };
        let reply = reply.map(|number| number.to_string()).unwrap_or_default();
        return (format!("{lookup} @ {}", sampled[0].1), reply);
    }
    let is_add = choice > 1;
    for element in &sampled {
        elements.retain(|other| other.1 != element.1);
        elements.extend(is_add.then(|| element.clone()));
    }
    elements.sort();
    let line = match is_add {
        true => format!("{add} @ {}", format_elements(&sampled, template)),
        false => format!("{remove} @ {}", format_elements(&sampled, "$")),
    };
    (line, elements.len().abs_diff(len).to_string())
}

fn sorted_set_command(elements: &mut Vec<Element>, random: &mut Random) -> Exchange {
    let (len, score) = (elements.len(), random.below(100));
    match random.below(10) {
        0 => {
            let popped = elements.split_off(len.saturating_sub(3));
            let reply = format_elements(popped.iter().rev(), "$ #");
            ("ZPOPMAX @ 3".into(), reply)
        }
        1 => {
            elements.retain(|element| element.0 != score);
            let line = format!("ZREMRANGEBYSCORE @ {score} {score}");
            (line, (len - elements.len()).to_string())
        }
        2 => {
            let above = elements.iter().filter(|element| element.0 > score);
            let line = format!("ZRANGEBYSCORE @ ({score} +inf LIMIT 2 9");
            (line, format_elements(above.skip(2).take(9), "$"))
        }
        _ => map_command(elements, random, ["ZADD", "ZREM", "ZRANK"], "# $"),
    }
}

fn list_command(elements: &mut Vec<Element>, random: &mut Random) -> Exchange {
    let sampled = random_elements(random);
    let (len, at) = (elements.len(), random.index(elements.len()));
    let (new, old) = (&sampled[0].1, format_elements(elements.get(at), "$"));
    match if len == 0 { 11 } else { random.below(12) } {
        0 => (
            "LPOP @ 5".into(),
            format_elements(elements.drain(..len.min(5)).as_slice(), "$"),
        ),
        1 => {
            elements.rotate_right(1);
            ("RPOPLPUSH @ @".into(), elements[0].1.clone())
        }
        2 => {
            elements[at] = sampled[0].clone();
            (format!("LSET @ {at} {new}"), "OK".into())
        }
        3 => {
            elements.insert(position(elements, &old).unwrap(), sampled[0].clone());
            let line = format!("LINSERT @ BEFORE {old} {new}");
            (line, elements.len().to_string())
        }
        4 => {
            elements.retain(|element| element.1 != old);
            let removed = len - elements.len();
            (format!("LREM @ 0 {old}"), removed.to_string())
        }
        5 => {
            elements.truncate(len.saturating_sub(6));
            ("LTRIM @ 0 -7".into(), "OK".into())
        }
        6 => (format!("LINDEX @ {at}"), old),
        7 | 8 => {
            elements.splice(..0, sampled.iter().rev().cloned());
            let line = format!("LPUSH @ {}", format_elements(&sampled, "$"));
            (line, elements.len().to_string())
        }
        _ => {
            elements.extend_from_slice(&sampled);
            let line = format!("RPUSH @ {}", format_elements(&sampled, "$"));
            (line, elements.len().to_string())
        }
    }
}

fn stream_command(elements: &mut Vec<Element>, random: &mut Random, new_id: u64) -> Exchange {
    let (len, at) = (elements.len(), random.index(elements.len()));
    match if len == 0 { 11 } else { random.below(12) } {
        0 => (format!("XDEL @ {}", elements.remove(at).0), "1".into()),
        1 => (
            format!("XTRIM @ MAXLEN {}", len.saturating_sub(2)),
            elements.drain(..len.min(2)).len().to_string(),
        ),
        2 => {
            let reply = format_elements(elements[..=at].iter().rev().take(4), "#-0 f $");
            (format!("XREVRANGE @ {} - COUNT 4", elements[at].0), reply)
        }
        _ => {
            elements.push((new_id, random_elements(random).remove(0).1));
            let line = format_elements(elements.last(), "XADD @ #-0 f $");
            (line, format!("{new_id}-0"))
        }
    }
}
