//! Files of random strings, written and read by the codec under test.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use futures_lite::future::block_on;
use trilith::storage::Reader as _;
use trilith::{Durability, MemoryStorage, Object, Storage, Writer as _};
use trilith_redis::archive::rdb::{EncodeOptions, Item, KeyCounts, Reader, Writer};
use trilith_store::random::Random;

use crate::archive::keys::Pairs;

/// The decoded content of an RDB file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RdbContent {
    /// The strings of database 0.
    pub strings: Pairs,
    pub other_db_strings: BTreeMap<(u64, Vec<u8>), Vec<u8>>,
    /// The type of each non-string value, by database and key.
    pub collections: BTreeMap<(u64, Vec<u8>), String>,
    pub aux: BTreeMap<String, Vec<u8>>,
    pub functions: usize,
    pub has_checksum: bool,
}

impl RdbContent {
    /// Returns a short description for failure messages.
    pub fn summary(&self) -> String {
        format!(
            "{} strings, elsewhere {:?}, others {:?}, {} functions",
            self.strings.len(),
            self.other_db_strings,
            self.collections,
            self.functions
        )
    }
}

/// Generates varied keys and values: short and long, text, integers of every width, and compressible and incompressible
/// bytes.
pub fn random_dump(seed: u64, keys: usize) -> Pairs {
    let mut random = Random::new(seed);
    let mut dump = Pairs::new();
    while dump.len() < keys {
        let number = dump.len() as u64;
        let deadline_ms = match random.below(3) {
            0 => 4_000_000_000_000 + random.below(1 << 40),
            _ => 0,
        };
        let key = random_key(&mut random, number);
        dump.insert(key, (random_value(&mut random), deadline_ms));
    }
    dump
}

fn random_key(random: &mut Random, number: u64) -> Vec<u8> {
    match random.below(5) {
        0 => format!("key:{number}").into(),
        1 => random_integer(random),
        2 => {
            let len = random.below(40);
            random_bytes(random, len)
        }
        3 => [b"\r\n\0$-1\r\n".as_slice(), &number.to_le_bytes()].concat(),
        _ => format!("a rather long key of many words, words, words {number}").into(),
    }
}

fn random_value(random: &mut Random) -> Vec<u8> {
    match random.below(1000) {
        0 => random_bytes(random, 200_000),
        1 => b"long and compressible, ".repeat(random.below(9000) as usize),
        2..100 => Vec::new(),
        100..400 => random_integer(random),
        400..600 => {
            let len = random.below(300);
            random_bytes(random, len)
        }
        600..800 => random_text(random),
        _ => vec![b'a' + random.below(26) as u8; random.below(1000) as usize],
    }
}

/// Generates an integer of random width, sometimes with a leading `0` or `+`.
fn random_integer(random: &mut Random) -> Vec<u8> {
    let number = random.next() as i64 >> random.below(64);
    match random.below(8) {
        0 => format!("0{number}").into(),
        1 => format!("+{number}").into(),
        _ => number.to_string().into(),
    }
}

fn random_bytes(random: &mut Random, len: u64) -> Vec<u8> {
    (0..len).map(|_| random.next() as u8).collect()
}

fn random_text(random: &mut Random) -> Vec<u8> {
    let words = ["name", "value", "user", "session", "expires", "the"];
    (0..random.below(60))
        .map(|_| format!("{}={};", words[random.below(6) as usize], random.below(300)))
        .collect::<String>()
        .into()
}

/// Writes `dump` as an RDB file.
pub fn write(file: &Path, options: EncodeOptions, dump: &Pairs) -> io::Result<()> {
    let written = block_on(async {
        let storage = MemoryStorage::new();
        let expiring = dump.values().filter(|(_, deadline_ms)| *deadline_ms > 0);
        let sizes = KeyCounts {
            keys: dump.len() as u64,
            keys_with_deadline: expiring.count() as u64,
        };
        let aux: [(&str, &[u8]); 2] = [("ctime", b"1700000000"), ("trilith-at", b"1=2,3=4")];
        let mut out = Writer::create(storage.clone(), "dump.rdb", options, &aux, sizes).await?;
        for (key, (value, deadline_ms)) in dump {
            out.entry(key, value, *deadline_ms).await?;
        }
        out.finish().await?;
        let reader = storage.open(object()).await?;
        reader.read_at(0, reader.len() as u32).await
    });
    std::fs::write(file, written.map_err(io::Error::other)?)
}

fn object() -> Object {
    Object::Archive("dump.rdb".into())
}

/// Decodes an RDB file.
pub fn read(file: &Path) -> io::Result<RdbContent> {
    let bytes = std::fs::read(file)?;
    block_on(read_bytes(&bytes)).map_err(io::Error::other)
}

async fn read_bytes(bytes: &[u8]) -> trilith::Result<RdbContent> {
    let storage = MemoryStorage::new();
    let mut writer = storage.create(object()).await?;
    let len = writer.append(bytes)?;
    writer.settle(len, Durability::Written).await?;
    let file = Reader::open(storage.open(object()).await?, object()).await?;
    let mut file = file.with_whole_strings();
    let mut content = RdbContent::default();
    while let Some(item) = file.next().await? {
        content.add(item);
    }
    let ending = file.file_end().expect("the file was read to its end");
    assert_eq!(ending.offset, len);
    content.has_checksum = ending.has_checksum;
    Ok(content)
}

impl RdbContent {
    fn add(&mut self, item: Item<'_>) {
        match item {
            Item::Entry {
                database: 0,
                key,
                value,
                deadline_ms,
                ..
            } => {
                let before = self.strings.insert(key.into(), (value.into(), deadline_ms));
                assert_eq!(before, None, "duplicate key");
            }
            Item::Entry {
                database,
                key,
                value,
                ..
            } => {
                let location = (database, key.into());
                self.other_db_strings.insert(location, value.into());
            }
            Item::Collection {
                database,
                key,
                kind,
                ..
            }
            | Item::Unsupported {
                database,
                key,
                kind,
                ..
            } => {
                let location = (database, key.to_vec());
                self.collections.insert(location, kind.to_string());
            }
            Item::Aux { name, value } => {
                let name = String::from_utf8_lossy(name).into_owned();
                self.aux.insert(name, value.into());
            }
            Item::Library { .. } | Item::LegacyFunctions { .. } => self.functions += 1,
            Item::LongString { .. } => panic!("strings are read whole"),
            Item::Select(_) | Item::KeyCounts(_) | Item::Module { .. } | Item::Other { .. } => {}
        }
    }
}
