//! Generates random requests from `templates.txt`.
//!
//! | Placeholder | Replaced by |
//! |---|---|
//! | `@`, `%` | Two different keys of the template's type |
//! | `$set`, `$list` | A key of that type |
//! | `[text]` | The text `$len` times, with `#` counting up from `$from` |
//! | `$dump` | The payload of `DUMP %`, which the client inserts |
//! | Other words after `$` | Random values |

use trilith_store::random::Random;

/// Sorted sets, sets, hashes, lists, streams and strings.
pub(super) const TYPES: [char; 6] = ['z', 's', 'h', 'l', 'x', 'b'];

/// Keywords of templates whose replies the model cannot predict. Most depend on the time, the entry's seed or other
/// databases. DELREF, if split over several log entries, also drops references to stream entries deleted earlier.
const UNPREDICTABLE: [&str; 4] = ["DELREF", "$ttl", "SPOP", "$db"];

/// The names of some keys of each type.
#[derive(Clone)]
pub(super) struct Keys {
    /// A key is a prefix followed by its type.
    pub(super) prefixes: Vec<String>,
    /// Whether a single client owns the keys, and predicts every reply.
    pub(super) is_private: bool,
}

impl Keys {
    pub(super) fn all(&self) -> Vec<String> {
        let keys_with_prefix = |prefix| TYPES.map(|key_type| format!("{prefix}{key_type}"));
        self.prefixes.iter().flat_map(keys_with_prefix).collect()
    }

    /// Returns one or more commands on keys of a type.
    pub(super) fn random_commands(&self, key_type: char, random: &mut Random) -> Vec<String> {
        let template = self.choose_template(key_type, random);
        let count = self.prefixes.len();
        let first = random.index(count);
        let second = (first + 1 + random.index(count - 1)) % count;
        let key = |index: usize, key_type: char| format!("{}{key_type}", self.prefixes[index]);
        let line = fill(template, random)
            .replace("$dump", "dump:%")
            .replace('@', &key(first, key_type))
            .replace('%', &key(second, key_type))
            .replace("$set", &key(second, 's'))
            .replace("$list", &key(second, 'l'));
        line.split("; ").map(String::from).collect()
    }

    fn choose_template(&self, key_type: char, random: &mut Random) -> &'static str {
        let mut weighted = Vec::new();
        for (types, weight, template) in templates() {
            let is_predictable = || !UNPREDICTABLE.iter().any(|word| template.contains(word));
            if types.contains(key_type) && (!self.is_private || is_predictable()) {
                weighted.extend(std::iter::repeat_n(template, weight));
            }
        }
        weighted[random.index(weighted.len())]
    }
}

fn templates() -> impl Iterator<Item = (&'static str, usize, &'static str)> {
    let lines = include_str!("templates.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| {
        let (types, rest) = line.split_once(' ').unwrap();
        let (weight, template) = rest.split_once(' ').unwrap();
        (types, weight.parse().unwrap(), template)
    })
}

/// Replaces the placeholders that are not keys.
fn fill(template: &str, random: &mut Random) -> String {
    let max_len = [4, 120, 120][random.index(3)];
    let (from, len) = (random.below(150), 1 + random.below(max_len));
    let mut line = template.to_owned();
    if let [before, text, after] = template.split(['[', ']']).collect::<Vec<_>>()[..] {
        let items = (from..from + len).map(|number| text.replace('#', &number.to_string()));
        line = format!("{before}{}{after}", Vec::from_iter(items).join(" "));
    }
    // Some values expire while a large result is being written, and some outlive the run unless the clocks are stepped.
    let ttl_ms = [20, 200, 1_000, 10_000_000][random.index(4)];
    let numbers = [
        ("$from", from),
        ("$len", len),
        ("$few", random.below(4)),
        ("$db", random.below(3)),
        ("$offset", random.below(12_000)),
        ("$ttl", ttl_ms / 10 + random.below(ttl_ms)),
    ];
    for (name, number) in numbers {
        line = line.replace(name, &number.to_string());
    }
    let text = format!("{:x}.", random.next()).repeat(6 * len as usize);
    let operator = ["UNION", "UNION", "INTER", "DIFF"][random.index(4)];
    line.replace("$op", operator).replace("$text", &text)
}
