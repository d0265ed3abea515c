//! The names that methods of the stable API had in 0.2.0 and earlier. They only forward, and must never be removed.

use crate::db::{Layer, LsmLayout};
use crate::storage::faulty::CrashMode;
use crate::{
    Db, Durability, Error, FaultyStorage, MaybeSend, MaybeSync, Result, Runtime, Scan, Storage,
};

#[doc(hidden)]
impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    pub fn anatomy(&self) -> LsmLayout {
        self.layout()
    }

    pub fn outgrows_cache(&self) -> bool {
        self.exceeds_block_cache()
    }

    #[inline]
    pub fn get_now(&self, key: &[u8], out: &mut Vec<u8>) -> Result<Option<bool>> {
        self.try_get(key, out)
    }
}

#[doc(hidden)]
impl<S: Storage, R: Runtime, L> Scan<S, R, L> {
    pub async fn next_until(&mut self) -> Result<Option<(&[u8], &[u8], u64)>> {
        self.next_with_deadline().await
    }
}

#[doc(hidden)]
impl Error {
    pub fn doing(&self) -> &'static str {
        self.operation()
    }
}

#[doc(hidden)]
impl FaultyStorage {
    pub fn survivor(&self, mode: CrashMode) -> Self {
        self.after_crash(mode)
    }

    pub fn keep_no_log(&self) {
        self.disable_log();
    }

    pub fn set_pace<W: Future<Output = ()> + MaybeSend + 'static>(
        &self,
        delay: impl Fn(Durability) -> W + MaybeSend + MaybeSync + 'static,
    ) {
        self.set_latency(delay);
    }
}
