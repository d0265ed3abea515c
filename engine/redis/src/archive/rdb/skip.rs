//! Skips a value by its structure, without keeping any of it: one that Trilith does not hold, or that is not wanted.

use super::CHECKSUM_BYTES;
use super::kind::Layout;
use super::scan::{MAX_ELEMENT_BYTES, Scan, Stop};
use super::window::Window;
use trilith_store::record::MAX_VALUE_BYTES;
use trilith_store::storage::Reader;
use trilith_store::{ErrorKind, Result};

/// Bytes of an id in a stream, where it is not two numbers.
const RAW_ID_BYTES: u64 = 16;
/// Bytes of a time or of a floating-point number.
const WORD_BYTES: u64 = 8;
/// Bytes of the name of data that a module keeps with a key.
const META_NAME_BYTES: u64 = 4;

/// Skips the value behind a key.
pub(super) async fn value<R: Reader>(window: &mut Window<R>, layout: Layout) -> Result<()> {
    if layout.begins_with_deadline() {
        window.skip(WORD_BYTES).await?;
    }
    match layout {
        Layout::Packed(_) | Layout::PackedWithDeadlines { .. } | Layout::PackedByTemplate => {
            text(window).await
        }
        Layout::Numbered => {
            numbers(window, 1).await?;
            text(window).await
        }
        Layout::ByTemplate { fields, .. } => texts(window, fields).await,
        Layout::Stream(version) => stream(window, version).await,
        Layout::Module => module(window).await,
        Layout::Array => array(window).await,
        Layout::KeyMeta(classes) => {
            for _ in 0..classes {
                window.skip(META_NAME_BYTES).await?;
                module(window).await?;
            }
            Ok(())
        }
        Layout::OldFunctions => {
            // The library's name and its engine, a description if there is one, the code.
            texts(window, 2).await?;
            let has_description = number(window).await? != 0;
            texts(window, 1 + u64::from(has_description)).await
        }
        Layout::SlotImport => {
            text(window).await?;
            for _ in 0..number(window).await? {
                numbers(window, 2).await?;
            }
            Ok(())
        }
        Layout::ModuleAux => {
            // When the module is to get it: what kind of number, and the number.
            numbers(window, 2).await?;
            module(window).await
        }
        Layout::Strings(_)
        | Layout::Ziplists
        | Layout::MembersWithDeadlines
        | Layout::ScoresAsText
        | Layout::Scores
        | Layout::Nodes
        | Layout::FieldsAndDeadlines
        | Layout::Hashes
        | Layout::FieldsWithDeadlines { .. } => counted(window, layout).await,
    }
}

/// A count, and so many parts.
async fn counted<R: Reader>(window: &mut Window<R>, layout: Layout) -> Result<()> {
    for _ in 0..number(window).await? {
        match layout {
            Layout::Strings(count) => texts(window, count).await?,
            Layout::Ziplists => text(window).await?,
            Layout::Scores => {
                text(window).await?;
                window.skip(WORD_BYTES).await?;
            }
            Layout::ScoresAsText => {
                text(window).await?;
                score_as_text(window).await?;
            }
            Layout::FieldsWithDeadlines { .. } => {
                numbers(window, 1).await?;
                texts(window, 2).await?;
            }
            Layout::FieldsAndDeadlines => {
                texts(window, 2).await?;
                window.skip(WORD_BYTES).await?;
            }
            Layout::Hashes => {
                text(window).await?;
                for _ in 0..number(window).await? {
                    texts(window, 2).await?;
                }
            }
            // Nodes of a list, members with their deadlines.
            _ => {
                numbers(window, 1).await?;
                text(window).await?;
            }
        }
    }
    Ok(())
}

/// The length of the number as text; those from 253 on are not a number and the two infinities, without any.
async fn score_as_text<R: Reader>(window: &mut Window<R>) -> Result<()> {
    match taken(window, |scan| scan.byte()).await? {
        253..=255 => Ok(()),
        len => window.skip(len.into()).await,
    }
}

async fn array<R: Reader>(window: &mut Window<R>) -> Result<()> {
    let count = number(window).await?;
    if number(window).await? != 0 {
        // Where the next element goes.
        numbers(window, 1).await?;
    }
    for _ in 0..count {
        numbers(window, 1).await?;
        match number(window).await? {
            // A string, short or not.
            0 | 3 => text(window).await?,
            // A whole number, a fraction.
            1 | 2 => window.skip(WORD_BYTES).await?,
            _ => return Err(window.corrupt("unknown array element type")),
        }
    }
    Ok(())
}

async fn stream<R: Reader>(window: &mut Window<R>, version: u8) -> Result<()> {
    // Entries: an id and a listpack each.
    for _ in 0..number(window).await? {
        texts(window, 2).await?;
    }
    // Length and last id; then the first id, the highest deleted one, and how many were ever added.
    numbers(window, if version >= 2 { 8 } else { 3 }).await?;
    for _ in 0..number(window).await? {
        group(window, version).await?;
    }
    if version >= 4 {
        producers(window).await?;
    }
    Ok(())
}

/// What a stream records to recognise messages that are sent twice.
async fn producers<R: Reader>(window: &mut Window<R>) -> Result<()> {
    // For how long and how many are known.
    numbers(window, 2).await?;
    for _ in 0..number(window).await? {
        text(window).await?;
        // A message's name, and the id that it got.
        for _ in 0..number(window).await? {
            text(window).await?;
            numbers(window, 2).await?;
        }
    }
    // How many there were, and how many of them twice.
    numbers(window, 2).await
}

/// A group of consumers.
async fn group<R: Reader>(window: &mut Window<R>, version: u8) -> Result<()> {
    text(window).await?;
    // The last id, and how many entries were read.
    numbers(window, if version >= 2 { 3 } else { 2 }).await?;
    // Entries that were delivered and not yet acknowledged: an id, when, how often.
    for _ in 0..number(window).await? {
        window.skip(RAW_ID_BYTES + WORD_BYTES).await?;
        numbers(window, 1).await?;
    }
    for _ in 0..number(window).await? {
        text(window).await?;
        // When it was seen, and when it last did anything.
        let times = if version >= 3 { 2 } else { 1 };
        window.skip(times * WORD_BYTES).await?;
        for _ in 0..number(window).await? {
            window.skip(RAW_ID_BYTES).await?;
        }
    }
    if version >= 5 {
        // Entries that were returned, and belong to no consumer.
        for _ in 0..number(window).await? {
            window.skip(RAW_ID_BYTES).await?;
        }
    }
    Ok(())
}

/// Parts that begin with their type.
async fn module<R: Reader>(window: &mut Window<R>) -> Result<()> {
    loop {
        match number(window).await? {
            0 => return Ok(()),
            1 | 2 => numbers(window, 1).await?,
            3 => window.skip(4).await?,
            4 => window.skip(WORD_BYTES).await?,
            5 => text(window).await?,
            _ => return Err(window.corrupt("unknown opcode in a module value")),
        }
    }
}

async fn texts<R: Reader>(window: &mut Window<R>, count: u64) -> Result<()> {
    for _ in 0..count {
        text(window).await?;
    }
    Ok(())
}

async fn text<R: Reader>(window: &mut Window<R>) -> Result<()> {
    let len = taken(window, |scan| scan.text_len()).await?;
    window.skip(len).await
}

async fn numbers<R: Reader>(window: &mut Window<R>, count: u64) -> Result<()> {
    for _ in 0..count {
        number(window).await?;
    }
    Ok(())
}

async fn number<R: Reader>(window: &mut Window<R>) -> Result<u64> {
    taken(window, |scan| scan.number()).await
}

/// Takes the result of `read`, once its bytes are in memory.
pub(super) async fn taken<R: Reader, T>(
    window: &mut Window<R>,
    mut read: impl FnMut(&mut Scan<'_>) -> Result<T, Stop>,
) -> Result<T> {
    loop {
        let mut scan = Scan::new(window.rest(), window.left());
        match read(&mut scan) {
            Ok(found) => {
                let bytes = scan.at();
                window.take(bytes);
                return Ok(found);
            }
            Err(stop) => {
                let bytes = scan.committed();
                window.take(bytes);
                resolve(window, stop).await?;
            }
        }
    }
}

/// Reads on if only bytes are missing; else returns the error.
pub(super) async fn resolve<R: Reader>(window: &mut Window<R>, stop: Stop) -> Result<()> {
    match stop {
        Stop::Needs(bytes) => window.fill(bytes).await,
        Stop::Damage(detail) => Err(window.corrupt(detail)),
        Stop::TooLong(len) => {
            let detail =
                format!("string of {len} bytes exceeds the limit of {MAX_VALUE_BYTES} bytes");
            Err(window.error(ErrorKind::Invalid, detail))
        }
        Stop::LargeElement => {
            let detail = format!("stream entry exceeds the limit of {MAX_ELEMENT_BYTES} bytes");
            Err(window.error(ErrorKind::Invalid, detail))
        }
        Stop::Unknown(number) => Err(unknown(window, number).await?),
        Stop::Sealed => {
            let detail = "module value in the pre-4.0 Redis format cannot be read or skipped without the module";
            Err(window.error(ErrorKind::Invalid, detail))
        }
    }
}

/// The error for an item of unknown type. If the checksum at the end of the file is right, that is no damage, but the
/// file of another server or of a newer one.
async fn unknown<R: Reader>(window: &mut Window<R>, number: u8) -> Result<trilith_store::Error> {
    let damaged = window.corrupt(format!("invalid item type {number}"));
    let foreign = window.error(
        ErrorKind::Newer,
        format!("unsupported item type {number}; the file is intact but was written by a newer or different server"),
    );
    let Some(rest) = window.left().checked_sub(CHECKSUM_BYTES as u64) else {
        return Ok(damaged);
    };
    window.skip(rest).await?;
    let made = window.checksum();
    window.fill(CHECKSUM_BYTES).await?;
    let said = window.rest().first_chunk().copied().unwrap_or_default();
    let is_sound = made != 0 && made == u64::from_le_bytes(said);
    Ok(if is_sound { foreign } else { damaged })
}
