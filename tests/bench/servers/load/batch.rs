//! Requests that are encoded once, with fields of fixed width that get new values before each send.
//!
//! Replaying recorded requests would be as cheap, but a repeated HSET, SADD or ZADD changes nothing. Updating a batch
//! must never allocate: the load generator shares the processors with the servers.
//!
//! | Placeholder | Value |
//! |---|---|
//! | `<item>` | The number of the iteration's item |
//! | `<group>`, `<index>` | That number divided by 16, and the remainder: a small collection and its element |
//! | `<other-item>`, `<other-group>`, `<other-index>` | The same for another, random item |
//! | `<random>` | A random number of nine digits |
//! | `<now>` | A clock that advances by one with each iteration |
//! | `<window-start>` | That clock, as many iterations ago as there are items |
//! | `<text:N>` | N random hexadecimal digits |
//! | `<items>`, `<sha>` | Constants: the number of items, and the digest of the workload's script |

use std::io;
use std::ops::Range;

use trilith_store::random::Random;

/// Items are numbered with nine digits.
pub const MAX_ITEMS: u64 = 1_000_000_000;

const GROUP_ITEMS: u64 = 16;

/// The clock starts here so that it has twelve digits throughout.
const CLOCK_START: u64 = 500_000_000_000;

/// The size of the text that values are cut from. It exceeds LZ4's window, so few values compress against each other.
const TEXT_BYTES: usize = 256 << 10;

/// The order in which iterations choose their items.
#[derive(Clone, Copy)]
pub enum ItemOrder {
    Sequential,
    Random,
}

/// Generates the values of the placeholders. Every server gets the same sequence.
pub struct Values {
    items: u64,
    iterations: u64,
    random: Random,
    text: Vec<u8>,
}

impl Values {
    /// Creates the generator for a data set of `items` items, which must be at least 1.
    pub fn new(items: u64) -> Self {
        let mut random = Random::new(1);
        let text = (0..TEXT_BYTES).map(|_| b"0123456789abcdef"[random.index(16)]);
        Self {
            text: text.collect(),
            items,
            iterations: 0,
            random,
        }
    }

    fn next_item(&mut self, order: ItemOrder) -> u64 {
        self.iterations += 1;
        match order {
            ItemOrder::Sequential => (self.iterations - 1) % self.items,
            ItemOrder::Random => self.random.below(self.items),
        }
    }

    fn write(&mut self, field: Field, item: u64, out: &mut [u8]) {
        let mut number = match field {
            Field::Item => item,
            Field::Group => item / GROUP_ITEMS,
            Field::Index => item % GROUP_ITEMS,
            Field::OtherItem => self.random.below(self.items),
            Field::OtherGroup => self.random.below(self.items) / GROUP_ITEMS,
            Field::OtherIndex => self.random.below(GROUP_ITEMS),
            Field::Random => 100_000_000 + self.random.below(900_000_000),
            Field::Now => CLOCK_START + self.iterations,
            Field::WindowStart => CLOCK_START + self.iterations - self.items,
            Field::Text => {
                let start = self.random.index(TEXT_BYTES - out.len());
                out.copy_from_slice(&self.text[start..start + out.len()]);
                return;
            }
        };
        for digit in out.iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
    }
}

#[derive(Clone, Copy)]
enum Field {
    Item,
    Group,
    Index,
    OtherItem,
    OtherGroup,
    OtherIndex,
    Random,
    Now,
    WindowStart,
    Text,
}

impl Field {
    /// Parses a placeholder without its `<`, and returns its field and width.
    fn parse(placeholder: &str) -> Option<(Self, usize)> {
        Some(match placeholder.strip_suffix('>')? {
            "item" => (Self::Item, 9),
            "group" => (Self::Group, 8),
            "index" => (Self::Index, 2),
            "other-item" => (Self::OtherItem, 9),
            "other-group" => (Self::OtherGroup, 8),
            "other-index" => (Self::OtherIndex, 2),
            "random" => (Self::Random, 9),
            "now" => (Self::Now, 12),
            "window-start" => (Self::WindowStart, 12),
            name => (Self::Text, name.strip_prefix("text:")?.parse().ok()?),
        })
    }
}

/// The encoded requests of one round trip: several iterations of the same commands.
pub struct RequestBatch {
    bytes: Vec<u8>,
    iteration_bytes: usize,
    /// Each field and its byte range, relative to the start of an iteration.
    fields: Vec<(Field, Range<usize>)>,
    commands: u64,
}

impl RequestBatch {
    /// Encodes `iterations` repetitions of `commands`. Arguments are separated by spaces, and may end with one placeholder.
    pub fn new(commands: &[&str], iterations: usize, items: u64, sha: &str) -> io::Result<Self> {
        let (mut iteration, mut fields) = (Vec::new(), Vec::new());
        for command in commands {
            let command = command.replace("<items>", &items.to_string());
            let command = command.replace("<sha>", sha);
            iteration.extend(format!("*{}\r\n", command.split(' ').count()).bytes());
            for arg in command.split(' ') {
                let Some((prefix, placeholder)) = arg.split_once('<') else {
                    iteration.extend(format!("${}\r\n{arg}\r\n", arg.len()).bytes());
                    continue;
                };
                let (field, width) = Field::parse(placeholder)
                    .ok_or_else(|| io::Error::other(format!("unknown placeholder in {arg:?}")))?;
                iteration.extend(format!("${}\r\n{prefix}", prefix.len() + width).bytes());
                fields.push((field, iteration.len()..iteration.len() + width));
                iteration.resize(iteration.len() + width, b'0');
                iteration.extend(b"\r\n");
            }
        }
        Ok(Self {
            bytes: iteration.repeat(iterations),
            iteration_bytes: iteration.len(),
            fields,
            commands: (commands.len() * iterations) as u64,
        })
    }

    pub fn commands(&self) -> u64 {
        self.commands
    }

    /// Gives every field a new value, and returns the requests.
    pub fn update(&mut self, values: &mut Values, order: ItemOrder) -> &[u8] {
        for iteration in self.bytes.chunks_exact_mut(self.iteration_bytes) {
            let item = values.next_item(order);
            for (field, range) in &self.fields {
                values.write(*field, item, &mut iteration[range.clone()]);
            }
        }
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use trilith_tests::client::encode;

    use super::*;

    #[test]
    fn commands_of_one_iteration_share_an_item() {
        let commands = ["HGET h:<group> <index>", "SET k:<item> <items>"];
        let mut batch = RequestBatch::new(&commands, 2, 18, "").unwrap();
        let mut values = Values::new(18);
        for _ in 0..8 {
            batch.update(&mut values, ItemOrder::Sequential);
        }
        let expected = [
            encode(&["HGET", "h:00000001", "00"]),
            encode(&["SET", "k:000000016", "18"]),
            encode(&["HGET", "h:00000001", "01"]),
            encode(&["SET", "k:000000017", "18"]),
        ];
        let requests = batch.update(&mut values, ItemOrder::Sequential);
        assert_eq!(requests, expected.concat());
        assert_eq!(batch.commands(), 4);
    }

    #[test]
    fn a_write_to_the_same_item_has_a_new_value() {
        for command in ["SET k <text:20>", "SET k <random>", "SET k <now>"] {
            let mut batch = RequestBatch::new(&[command], 1, 1, "").unwrap();
            let mut values = Values::new(1);
            let first = batch.update(&mut values, ItemOrder::Random).to_vec();
            assert_ne!(batch.update(&mut values, ItemOrder::Random), first);
        }
    }
}
