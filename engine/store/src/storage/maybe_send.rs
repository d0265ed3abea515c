//! `Send` and `Sync` bounds that apply only on targets with threads.

#[cfg(not(target_family = "wasm"))]
mod native {
    /// Equivalent to `Send`, except on WebAssembly, where every type implements it.
    pub trait MaybeSend: Send {}
    impl<T: Send + ?Sized> MaybeSend for T {}

    /// Equivalent to `Sync`, except on WebAssembly, where every type implements it.
    pub trait MaybeSync: Sync {}
    impl<T: Sync + ?Sized> MaybeSync for T {}
}

#[cfg(target_family = "wasm")]
mod native {
    /// Implemented by every type on WebAssembly, where futures hold JavaScript values. Elsewhere it requires `Send`.
    pub trait MaybeSend {}
    impl<T: ?Sized> MaybeSend for T {}

    /// Implemented by every type on WebAssembly. Elsewhere it requires `Sync`.
    pub trait MaybeSync {}
    impl<T: ?Sized> MaybeSync for T {}
}

pub use native::{MaybeSend, MaybeSync};
