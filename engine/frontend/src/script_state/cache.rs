//! This node's script cache, keyed by SHA-1 digest. It can be bounded because clients resend a script after NOSCRIPT.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use trilith_lua::Program;
use trilith_redis::command::Reply;

use crate::Platform;

/// The length of a SHA-1 digest in hexadecimal.
const DIGEST_BYTES: usize = 40;
const MAX_CACHE_BYTES: usize = 64 << 20;
/// The approximate memory that a cached script uses besides its source.
const SCRIPT_OVERHEAD_BYTES: usize = 256;
/// Longer scripts are hashed and compiled on another thread.
const MAX_INLINE_BYTES: usize = 64 << 10;

/// How a script entered the cache. Scripts from EVAL are evicted first, so that a client that generates a script per request
/// does not evict those from SCRIPT LOAD.
#[derive(Clone, Copy, Debug)]
pub enum CacheOrigin {
    /// EVAL.
    Eval,
    /// SCRIPT LOAD.
    Load,
}

/// A bounded cache of compiled scripts, keyed by digest.
#[derive(Debug, Default)]
pub struct Cache(RwLock<Programs>);

#[derive(Debug, Default)]
struct Programs {
    by_digest: BTreeMap<Box<[u8]>, Arc<Program>>,
    /// One queue for each [`CacheOrigin`], oldest first.
    by_age: [VecDeque<Arc<Program>>; 2],
    bytes: usize,
    evicted: u64,
}

impl Cache {
    /// Looks up a script by its digest, case-insensitively.
    pub(crate) fn get(&self, digest: &[u8]) -> Option<Arc<Program>> {
        let mut digest: [u8; DIGEST_BYTES] = digest.try_into().ok()?;
        digest.make_ascii_lowercase();
        self.0.read().by_digest.get(&digest[..]).cloned()
    }

    /// Returns the script with this source, compiling and caching it if it is new.
    pub async fn load<H: Platform>(
        &self,
        body: &Bytes,
        origin: CacheOrigin,
    ) -> Result<Arc<Program>, Reply> {
        let program = if body.len() > MAX_INLINE_BYTES {
            let body = body.clone();
            H::off_thread(move || Program::compile(&body)).await?
        } else if let Some(cached) = self.get(trilith_lua::sha1_hex(body).as_bytes()) {
            return Ok(cached);
        } else {
            Program::compile(body)?
        };
        Ok(self.0.write().insert(program, origin, MAX_CACHE_BYTES))
    }

    pub fn flush(&self) {
        let mut programs = self.0.write();
        *programs = Programs {
            evicted: programs.evicted,
            ..Programs::default()
        };
        drop(programs);
        trilith_lua::flush();
    }

    pub fn evicted(&self) -> u64 {
        self.0.read().evicted
    }

    /// The number of cached scripts, and their size in bytes.
    pub fn size(&self) -> (usize, usize) {
        let programs = self.0.read();
        (programs.by_digest.len(), programs.bytes)
    }
}

impl Programs {
    fn insert(&mut self, program: Program, origin: CacheOrigin, max_bytes: usize) -> Arc<Program> {
        if let Some(cached) = self.by_digest.get(program.sha().as_bytes()) {
            return Arc::clone(cached);
        }
        let bytes_of = |program: &Program| program.body().len() + SCRIPT_OVERHEAD_BYTES;
        self.bytes += bytes_of(&program);
        while self.bytes > max_bytes
            && let Some(oldest) = self.by_age.iter_mut().find_map(VecDeque::pop_front)
        {
            self.by_digest.remove(oldest.sha().as_bytes());
            self.bytes -= bytes_of(&oldest);
            self.evicted += 1;
        }
        let program = Arc::new(program);
        self.by_digest
            .insert(program.sha().as_bytes().into(), Arc::clone(&program));
        self.by_age[origin as usize].push_back(Arc::clone(&program));
        program
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_evals_evicts_no_script_that_was_loaded() {
        let cache = Cache::default();
        let insert = |number: usize, origin| {
            let program = Program::compile(format!("return {number}").as_bytes()).unwrap();
            let max_bytes = 4 * SCRIPT_OVERHEAD_BYTES;
            let program = cache.0.write().insert(program, origin, max_bytes);
            program.sha().to_uppercase()
        };
        let mut digests = vec![insert(0, CacheOrigin::Load)];
        digests.extend((1..5).map(|number| insert(number, CacheOrigin::Eval)));
        let is_cached = |digest: &String| cache.get(digest.as_bytes()).is_some();
        let is_cached: Vec<_> = digests.iter().map(is_cached).collect();
        assert_eq!(is_cached, [true, false, false, true, true]);
        cache.flush();
        assert_eq!(cache.evicted(), 2);
    }
}
