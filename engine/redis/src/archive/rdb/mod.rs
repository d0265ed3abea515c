//! RDB, Redis's snapshot file: written as version 9 to 12, read from version 1 to 17, and both in Valkey 9's dialect.
//!
//! A file to be read may hold anything that Redis wrote: long strings are returned in parts, collections in
//! [pieces](Piece), and values of other types are named and skipped ([`Item::Unsupported`]). docs/internals/archive.md shows how a file
//! is written.
//!
//! ```
//! # futures_lite::future::block_on(async {
//! use trilith_redis::archive::rdb::{EncodeOptions, Item, Reader, Sizes, Writer};
//! use trilith_store::{MemoryStorage, Object, Storage};
//!
//! let storage = MemoryStorage::new();
//! let sizes = Sizes { keys: 1, keys_with_deadline: 0 };
//! let mut file =
//!     Writer::create(storage.clone(), "dump.rdb", EncodeOptions::default(), &[], sizes).await?;
//! file.entry(b"key", b"value", 0).await?;
//! assert_eq!(file.finish().await?.keys, 1);
//!
//! let object = Object::Archive("dump.rdb".into());
//! let mut file = Reader::open(storage.open(object.clone()).await?, object).await?;
//! while let Some(item) = file.next().await? {
//!     if let Item::Entry { key, value, .. } = item {
//!         assert_eq!((key, value), (&b"key"[..], &b"value"[..]));
//!     }
//! }
//! # Ok::<(), trilith_store::Error>(()) }).unwrap();
//! ```

mod decode;
mod dump;
mod encode;
#[doc(hidden)]
pub mod fuzz;
mod item;
mod kind;
mod libraries;
pub(crate) mod listpack;
mod long_string;
mod packed;
mod piece;
mod read;
mod scan;
mod skip;
pub mod stream;
#[cfg(test)]
mod tests;
mod version;
mod window;
mod write;

pub use dump::{Dumped, DumpedPieces, DumpedString, NotRestored, dump_string, read_dump, sealed};
pub(crate) use dump::{
    dump_version, may_have_newer_encoding, read_checked_dump, with_oldest_version,
};
pub use encode::{EncodeOptions, Encoder};
pub(crate) use encode::{Strings, put_length, put_lzf_head, put_select, put_string, value_type};
pub use item::{Ending, Item};
pub use kind::ValueKind;
pub use libraries::{dump_libraries, library_items, read_libraries};
pub(crate) use piece::PieceSize;
pub use piece::{ElementDeadline, Field, MAX_FIELD_DEADLINE_MS, Piece, field_deadline_commands};
pub use read::{Pieces, Reader};
pub use version::is_rdb;
pub use write::{Writer, Written};

/// How many keys a database holds, according to the file. A hint: readers allocate by it and do not rely on it
/// otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// All keys.
    pub keys: u64,
    /// Those that expire.
    pub keys_with_deadline: u64,
}

/// The versions that are written.
pub const VERSIONS_WRITTEN: [u16; 5] = [9, 10, 11, REDIS_8_VERSION, VALKEY_9_VERSION];
/// The version that is written for Redis 8.
pub const REDIS_8_VERSION: u16 = 12;
/// The version that is written for Valkey 9.
pub const VALKEY_9_VERSION: u16 = 80;
/// From this version on a checksum stands at the end.
const VERSION_CHECKED: u16 = 5;

const MAGIC: &[u8; 5] = b"REDIS";
/// The magic and four digits.
const HEADER_BYTES: usize = 9;
const CHECKSUM_BYTES: usize = 8;

/// The first byte of an item that is not a value.
mod opcode {
    /// Redis Enterprise's: when the key that follows was last used.
    pub(super) const ENTERPRISE_USED: u8 = 107;
    /// Redis Enterprise's: the slot of what follows.
    pub(super) const ENTERPRISE_SLOT: u8 = 121;
    /// Redis's: the key that follows is never evicted.
    pub(super) const KEPT: u8 = 241;
    /// Redis's: names of fields that hashes have in common.
    pub(super) const TEMPLATE: u8 = 242;
    /// Redis's: data that modules keep with the key that follows. Valkey's [`SLOT_IMPORT`] has the same number.
    pub(super) const KEY_META: u8 = 243;
    /// Valkey's: slots that were being imported.
    pub(super) const SLOT_IMPORT: u8 = 243;
    pub(super) const SLOT_INFO: u8 = 244;
    pub(super) const FUNCTIONS: u8 = 245;
    /// Functions, as Redis 7.0's release candidates wrote them.
    pub(super) const OLD_FUNCTIONS: u8 = 246;
    pub(super) const MODULE_AUX: u8 = 247;
    pub(super) const IDLE: u8 = 248;
    pub(super) const FREQUENCY: u8 = 249;
    pub(super) const AUX: u8 = 250;
    pub(super) const SIZES: u8 = 251;
    pub(super) const DEADLINE_MS: u8 = 252;
    pub(super) const DEADLINE_S: u8 = 253;
    pub(super) const SELECT: u8 = 254;
    pub(super) const END: u8 = 255;
}

/// The first byte of a length determines its encoding.
mod length {
    /// The two highest bits: six bits of length follow in the same byte.
    pub(super) const BITS_6: u8 = 0;
    /// The two highest bits: fourteen bits, the higher ones in the same byte.
    pub(super) const BITS_14: u8 = 1;
    /// The whole byte: four bytes follow, big-endian.
    pub(super) const BITS_32: u8 = 0x80;
    /// The whole byte: eight bytes follow, big-endian.
    pub(super) const BITS_64: u8 = 0x81;
    /// The whole byte: no length, but a string that is a number of one byte.
    pub(super) const INT_8: u8 = 0xc0;
    /// The same of two bytes, little-endian.
    pub(super) const INT_16: u8 = 0xc1;
    /// The same of four bytes, little-endian.
    pub(super) const INT_32: u8 = 0xc2;
    /// The whole byte: a compressed string: its length in the file, its length, its bytes.
    pub(super) const LZF: u8 = 0xc3;
}
