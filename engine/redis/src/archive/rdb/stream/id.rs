//! Stream entry IDs.

use bytes::Bytes;

/// The ID of an entry, written `ms-sequence`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id {
    /// Milliseconds since 1970, unless the client chose the ID.
    pub ms: u64,
    /// Orders the entries of one millisecond.
    pub sequence: u64,
}

impl Id {
    /// 0-0, which no entry has.
    pub const MIN: Self = Self::new(0, 0);
    /// The highest ID.
    pub const MAX: Self = Self::new(u64::MAX, u64::MAX);

    /// Creates the ID `ms-sequence`.
    pub const fn new(ms: u64, sequence: u64) -> Self {
        Self { ms, sequence }
    }

    /// The next higher ID.
    pub fn successor(self) -> Option<Self> {
        self.to_u128().checked_add(1).map(Self::from_u128)
    }

    /// The next lower ID.
    pub fn predecessor(self) -> Option<Self> {
        self.to_u128().checked_sub(1).map(Self::from_u128)
    }

    /// Encodes both parts big-endian, so that byte order matches ID order.
    pub fn to_bytes(self) -> [u8; 16] {
        self.to_u128().to_be_bytes()
    }

    /// The inverse of [`to_bytes`](Self::to_bytes).
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Self::from_u128(u128::from_be_bytes(bytes))
    }

    /// Formats the ID as `ms-sequence`, as in commands and replies.
    pub fn text(self) -> Bytes {
        let (mut ms, mut sequence) = (itoa::Buffer::new(), itoa::Buffer::new());
        let parts = [ms.format(self.ms), "-", sequence.format(self.sequence)];
        parts.concat().into()
    }

    fn to_u128(self) -> u128 {
        (u128::from(self.ms) << 64) | u128::from(self.sequence)
    }

    fn from_u128(number: u128) -> Self {
        Self::new((number >> 64) as u64, number as u64)
    }
}
