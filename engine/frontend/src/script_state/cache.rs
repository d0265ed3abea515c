//! This node's scripts, by their digests. The cache is bounded: clients send a script again after NOSCRIPT.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_redis::command::Reply;

use trilith_lua::{self as script, Program};

use crate::Platform;

/// The length of a SHA-1 digest in hexadecimal.
const DIGEST_BYTES: usize = 40;
/// What the cache may take.
const CACHE_BYTES_MAX: usize = 64 << 20;
/// What a script takes besides its text, about.
const SCRIPT_BYTES: usize = 256;
/// Longer scripts are hashed and compiled on another thread.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// The command that has first brought a script, in the order of eviction: programs that build a new text for every EVAL
/// must not push out what others have loaded.
#[derive(Clone, Copy, Debug)]
pub enum SentBy {
    /// EVAL.
    Eval,
    /// SCRIPT LOAD.
    Load,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Cache(RwLock<Programs>);

#[derive(Debug, Default)]
struct Programs {
    by_digest: BTreeMap<Box<[u8]>, Arc<Program>>,
    /// For each [`SentBy`], the oldest first.
    by_age: [VecDeque<Arc<Program>>; 2],
    bytes: usize,
    evicted: u64,
}

impl Cache {
    /// The script of a digest in any letter case.
    pub(crate) fn get(&self, digest: &[u8]) -> Option<Arc<Program>> {
        let mut digest: [u8; DIGEST_BYTES] = digest.try_into().ok()?;
        digest.make_ascii_lowercase();
        self.0.read().by_digest.get(&digest[..]).cloned()
    }

    /// The script of a text, which is compiled and cached if it is new.
    pub async fn load<H: Platform>(&self, body: &Bytes, by: SentBy) -> Result<Arc<Program>, Reply> {
        let program = if body.len() > INLINE_BYTES_MAX {
            let body = body.clone();
            H::off_thread(move || Program::compile(&body)).await?
        } else if let Some(known) = self.get(script::sha1_hex(body).as_bytes()) {
            return Ok(known);
        } else {
            Program::compile(body)?
        };
        Ok(self.0.write().insert(program, by, CACHE_BYTES_MAX))
    }

    /// Removes all scripts.
    pub fn flush(&self) {
        let mut programs = self.0.write();
        *programs = Programs {
            evicted: programs.evicted,
            ..Programs::default()
        };
        drop(programs);
        script::flush();
    }

    /// How many scripts were removed to make room.
    pub fn evicted(&self) -> u64 {
        self.0.read().evicted
    }

    /// How many scripts there are, and their bytes.
    pub fn size(&self) -> (usize, usize) {
        let programs = self.0.read();
        (programs.by_digest.len(), programs.bytes)
    }
}

impl Programs {
    fn insert(&mut self, program: Program, by: SentBy, bytes_max: usize) -> Arc<Program> {
        if let Some(known) = self.by_digest.get(program.sha().as_bytes()) {
            return Arc::clone(known);
        }
        let bytes_of = |program: &Program| program.body().len() + SCRIPT_BYTES;
        self.bytes += bytes_of(&program);
        while self.bytes > bytes_max
            && let Some(oldest) = self.by_age.iter_mut().find_map(VecDeque::pop_front)
        {
            self.by_digest.remove(oldest.sha().as_bytes());
            self.bytes -= bytes_of(&oldest);
            self.evicted += 1;
        }
        let program = Arc::new(program);
        self.by_digest
            .insert(program.sha().as_bytes().into(), Arc::clone(&program));
        self.by_age[by as usize].push_back(Arc::clone(&program));
        program
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_evals_evicts_no_script_that_was_loaded() {
        let cache = Cache::default();
        let insert = |number: usize, by| {
            let program = Program::compile(format!("return {number}").as_bytes()).unwrap();
            cache
                .0
                .write()
                .insert(program, by, 4 * SCRIPT_BYTES)
                .sha()
                .to_uppercase()
        };
        let mut digests = vec![insert(0, SentBy::Load)];
        digests.extend((1..5).map(|number| insert(number, SentBy::Eval)));
        let kept: Vec<_> = digests
            .iter()
            .map(|digest| cache.get(digest.as_bytes()).is_some())
            .collect();
        assert_eq!(kept, [true, false, false, true, true]);
        cache.flush();
        assert_eq!(cache.evicted(), 2);
    }
}
