//! Reads an archive's files without the store.

use std::collections::BTreeMap;

use futures_lite::future::block_on;

use trilith_redis::archive::aof::{AnnotationKind, Item, Manifest, Reader, names};
use trilith_redis::archive::rdb;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, Object, Storage};

/// The value and deadline of each key.
pub type Model = BTreeMap<Vec<u8>, (Vec<u8>, u64)>;

#[derive(Debug, Default)]
pub struct AofContents {
    /// The state that results from loading the files.
    pub model: Model,
    /// The commands of the incremental files.
    pub commands: Vec<Vec<Vec<u8>>>,
    /// The timestamp annotations, in seconds and in file order.
    pub timestamps_s: Vec<u64>,
    pub has_gap: bool,
    /// Whether the manifest is missing.
    pub is_missing: bool,
    pub manifest: Manifest,
}

/// Reads the current AOF, and asserts that it is intact.
pub fn read(storage: &FaultyStorage) -> AofContents {
    read_files(storage, false)
}

/// Reads the current AOF, whose last file may end in a torn or corrupt tail.
pub fn read_allowing_torn_tail(storage: &FaultyStorage) -> AofContents {
    read_files(storage, true)
}

fn read_files(storage: &FaultyStorage, may_be_torn: bool) -> AofContents {
    // Read a copy, as a process crash would leave it, so that the running process is not disturbed.
    let storage = storage.after_crash(CrashMode::ProcessKilled);
    let Some(text) = storage.bytes_of(&names::manifest()) else {
        return AofContents {
            is_missing: true,
            ..AofContents::default()
        };
    };
    let manifest = Manifest::decode(&text).unwrap();
    let mut contents = AofContents::default();
    if let Some(base) = &manifest.base {
        contents.model = snapshot(&storage, &names::in_directory(&base.name));
    }
    let last = manifest.incrementals.last().map(|file| file.seq);
    for file in &manifest.incrementals {
        let is_last = Some(file.seq) == last;
        let may_be_torn = may_be_torn && is_last;
        contents.read_commands(&storage, &names::in_directory(&file.name), may_be_torn);
    }
    contents.manifest = manifest;
    contents
}

/// Reads the keys of `dump.rdb`.
pub fn read_dump_rdb(storage: &FaultyStorage) -> Model {
    snapshot(storage, &Object::Archive("dump.rdb".into()))
}

fn snapshot(storage: &FaultyStorage, object: &Object) -> Model {
    block_on(async {
        let reader = storage.open(object.clone()).await.unwrap();
        let mut reader = rdb::Reader::open(reader, object.clone()).await.unwrap();
        let mut model = Model::default();
        while let Some(item) = reader.next().await.unwrap() {
            if let rdb::Item::Entry {
                key,
                value,
                deadline_ms,
                ..
            } = item
            {
                let before = model.insert(key.to_vec(), (value.to_vec(), deadline_ms));
                assert_eq!(before, None, "duplicate key");
            }
        }
        model
    })
}

impl AofContents {
    fn read_commands(&mut self, storage: &FaultyStorage, object: &Object, may_be_torn: bool) {
        let reader = block_on(storage.open(object.clone())).unwrap();
        let mut reader = Reader::new(reader, object.clone());
        loop {
            let item = match block_on(reader.next()) {
                Ok(Some(item)) => item,
                Ok(None) => break,
                Err(_) if may_be_torn => return,
                Err(error) => panic!("{error}"),
            };
            match item {
                Item::Command(command) => {
                    let args = command.args.iter().map(|arg| arg.to_vec()).collect();
                    self.run(args);
                }
                Item::Annotation { kind, .. } => match kind {
                    AnnotationKind::Timestamp(second) => self.timestamps_s.push(second),
                    AnnotationKind::Gap(_) => self.has_gap = true,
                    _ => {}
                },
            }
        }
        let is_torn = reader.end_state().torn_tail.is_some();
        assert!(may_be_torn || !is_torn, "{object} is torn");
    }

    fn run(&mut self, args: Vec<Vec<u8>>) {
        let text = |arg: &[u8]| String::from_utf8(arg.to_vec()).unwrap();
        match (&args[0][..], &args[1..]) {
            (b"SET", [key, value]) => {
                self.model.insert(key.clone(), (value.clone(), 0));
            }
            (b"SET", [key, value, option, deadline_ms]) if option == b"PXAT" => {
                let deadline_ms = text(deadline_ms).parse().unwrap();
                self.model.insert(key.clone(), (value.clone(), deadline_ms));
            }
            (b"APPEND", [key, value]) => {
                self.model.entry(key.clone()).or_default().0.extend(value);
            }
            (b"DEL", [key]) => {
                self.model.remove(key);
            }
            (b"FLUSHALL", []) => self.model.clear(),
            _ => panic!("{args:?}"),
        }
        self.commands.push(args);
    }
}
