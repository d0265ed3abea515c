//! A baseline for the disk: appends key and value to one file with write(2), and optionally calls fdatasync. It cannot
//! read, so only write workloads use it.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;

use trilith_server::tools::bench::{Sync, Target, TargetOptions};

use crate::error_text;

pub struct RawFile {
    file: File,
    sync: Sync,
}

impl RawFile {
    pub fn open(path: &Path, options: &TargetOptions) -> Result<Self, String> {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(path.join("bare.log"))
            .map_err(error_text)?;
        Ok(Self {
            file,
            sync: options.sync,
        })
    }

    fn append(&self, key: &[u8], value: &[u8]) -> std::io::Result<()> {
        let mut record = [0; 4096];
        let len = key.len() + value.len();
        if len <= record.len() {
            record[..key.len()].copy_from_slice(key);
            record[key.len()..len].copy_from_slice(value);
            (&self.file).write_all(&record[..len])?;
        } else {
            (&self.file).write_all(&[key, value].concat())?;
        }
        if self.sync == Sync::Always {
            self.file.sync_data()?;
        }
        Ok(())
    }
}

impl Target for RawFile {
    fn name(&self) -> &str {
        "bare"
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<(), String> {
        self.append(key, value).map_err(error_text)
    }

    fn get(&self, _: &[u8], _: &mut dyn FnMut(&[u8])) -> Result<bool, String> {
        Err("a bare file cannot look anything up".into())
    }

    fn delete(&self, key: &[u8]) -> Result<(), String> {
        self.put(key, b"")
    }

    fn scan(
        &self,
        _: Option<&[u8]>,
        _: u64,
        _: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64, String> {
        Err("a bare file has no order".into())
    }

    fn quiesce(&self) -> Result<(), String> {
        self.file.sync_data().map_err(error_text)
    }
}
