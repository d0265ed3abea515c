//! RDB, Redis's snapshot format. Versions 9 to 12 are written, 1 to 17 are read, and Valkey 9's dialect is both written and
//! read.
//!
//! The reader accepts any file that Redis wrote. It returns long strings in parts and collections in [pieces](Piece), and
//! reports and skips values of other types ([`Item::Unsupported`]). docs/internals/archive.md describes the file format.
//!
//! ```
//! # futures_lite::future::block_on(async {
//! use trilith_redis::archive::rdb::{EncodeOptions, Item, KeyCounts, Reader, Writer};
//! use trilith_store::{MemoryStorage, Object, Storage};
//!
//! let storage = MemoryStorage::new();
//! let sizes = KeyCounts { keys: 1, keys_with_deadline: 0 };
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

pub use dump::{
    DumpError, DumpedPieces, DumpedString, DumpedValue, dump_string, read_dump, with_footer,
};
pub(crate) use dump::{
    dump_version, may_have_newer_encoding, read_checked_dump, with_oldest_version,
};
pub use encode::{EncodeOptions, Encoder};
pub(crate) use encode::{
    StringEncoder, put_length, put_lzf_header, put_select, put_string, value_type,
};
pub use item::{FileEnd, Item};
pub use kind::ValueKind;
pub use libraries::{dump_libraries, library_items, read_libraries};
pub(crate) use piece::PieceSize;
pub use piece::{ElementDeadline, Field, MAX_FIELD_DEADLINE_MS, Piece, field_deadline_commands};
pub use read::{Pieces, Reader};
pub use version::is_rdb;
pub use write::{WriteSummary, Writer};

/// The key counts that a file declares for a database. Only a hint: readers use it to preallocate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// The total number of keys.
    pub keys: u64,
    /// The number of keys with a TTL.
    pub keys_with_deadline: u64,
}

/// The RDB versions that the encoder supports.
pub const WRITABLE_VERSIONS: [u16; 5] = [9, 10, 11, REDIS_8_VERSION, VALKEY_9_VERSION];
/// The RDB version written for Redis 8.
pub const REDIS_8_VERSION: u16 = 12;
/// The RDB version written for Valkey 9.
pub const VALKEY_9_VERSION: u16 = 80;
/// The first version whose files end with a checksum.
const MIN_CHECKSUM_VERSION: u16 = 5;

const MAGIC: &[u8; 5] = b"REDIS";
/// The magic string and a four-digit version.
const HEADER_BYTES: usize = 9;
const CHECKSUM_BYTES: usize = 8;

/// Opcodes: the first byte of an item that is not a value.
mod opcode {
    /// Redis Enterprise: the last access time of the next key.
    pub(super) const ENTERPRISE_LAST_ACCESS: u8 = 107;
    /// Redis Enterprise: the hash slot of the following data.
    pub(super) const ENTERPRISE_SLOT: u8 = 121;
    /// Redis: the next key is never evicted.
    pub(super) const NO_EVICT: u8 = 241;
    /// Redis: a hash template, which lists field names shared by several hashes.
    pub(super) const TEMPLATE: u8 = 242;
    /// Redis: module metadata for the next key. Valkey's [`SLOT_IMPORT`] has the same opcode.
    pub(super) const KEY_META: u8 = 243;
    /// Valkey: a slot import in progress.
    pub(super) const SLOT_IMPORT: u8 = 243;
    pub(super) const SLOT_INFO: u8 = 244;
    pub(super) const FUNCTIONS: u8 = 245;
    /// Functions in the format of Redis 7.0's release candidates.
    pub(super) const LEGACY_FUNCTIONS: u8 = 246;
    pub(super) const MODULE_AUX: u8 = 247;
    pub(super) const IDLE: u8 = 248;
    pub(super) const FREQUENCY: u8 = 249;
    pub(super) const AUX: u8 = 250;
    pub(super) const RESIZE_DB: u8 = 251;
    pub(super) const DEADLINE_MS: u8 = 252;
    pub(super) const DEADLINE_S: u8 = 253;
    pub(super) const SELECT: u8 = 254;
    pub(super) const END: u8 = 255;
}

/// The first byte of a length determines its encoding.
mod length {
    /// In the top two bits: a 6-bit length in the same byte.
    pub(super) const BITS_6: u8 = 0;
    /// In the top two bits: a 14-bit length, whose high bits are in the same byte.
    pub(super) const BITS_14: u8 = 1;
    /// A 32-bit big-endian length follows.
    pub(super) const BITS_32: u8 = 0x80;
    /// A 64-bit big-endian length follows.
    pub(super) const BITS_64: u8 = 0x81;
    /// A string encoded as an 8-bit integer follows.
    pub(super) const INT_8: u8 = 0xc0;
    /// A string encoded as a 16-bit little-endian integer follows.
    pub(super) const INT_16: u8 = 0xc1;
    /// A string encoded as a 32-bit little-endian integer follows.
    pub(super) const INT_32: u8 = 0xc2;
    /// An LZF-compressed string follows: compressed length, uncompressed length, data.
    pub(super) const LZF: u8 = 0xc3;
}
