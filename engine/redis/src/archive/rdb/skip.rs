//! Skips a value of an unsupported type, or one that the caller does not read, by parsing only its structure.

use super::CHECKSUM_BYTES;
use super::kind::Layout;
use super::scan::{MAX_ELEMENT_BYTES, ParseError, Scanner};
use super::window::Window;
use trilith_store::record::MAX_VALUE_BYTES;
use trilith_store::storage::Reader;
use trilith_store::{Error, ErrorKind, Result};

/// The size of a stream ID in its raw form, as opposed to two encoded numbers.
const RAW_ID_BYTES: u64 = 16;
/// The size of a timestamp or a double.
const WORD_BYTES: u64 = 8;
/// The size of the name of a module's key metadata.
const META_NAME_BYTES: u64 = 4;

/// Skips the value that follows a key.
pub(super) async fn value<R: Reader>(window: &mut Window<R>, layout: Layout) -> Result<()> {
    if layout.begins_with_deadline() {
        window.skip(WORD_BYTES).await?;
    }
    match layout {
        Layout::Packed(_) | Layout::PackedWithDeadlines { .. } | Layout::PackedByTemplate => {
            skip_string(window).await
        }
        Layout::NumberAndString => {
            skip_numbers(window, 1).await?;
            skip_string(window).await
        }
        Layout::ByTemplate { fields, .. } => skip_strings(window, fields).await,
        Layout::Stream(version) => skip_stream(window, version).await,
        Layout::Module => skip_module_data(window).await,
        Layout::Array => skip_array(window).await,
        Layout::KeyMeta(classes) => {
            for _ in 0..classes {
                window.skip(META_NAME_BYTES).await?;
                skip_module_data(window).await?;
            }
            Ok(())
        }
        Layout::LegacyFunctions => {
            // The library name, the engine, an optional description, and the code.
            skip_strings(window, 2).await?;
            let has_description = read_number(window).await? != 0;
            skip_strings(window, 1 + u64::from(has_description)).await
        }
        Layout::SlotImport => {
            skip_string(window).await?;
            for _ in 0..read_number(window).await? {
                skip_numbers(window, 2).await?;
            }
            Ok(())
        }
        Layout::ModuleAux => {
            // The module's `when` field (load before or after the keys): its type, then its value.
            skip_numbers(window, 2).await?;
            skip_module_data(window).await
        }
        Layout::Strings(_)
        | Layout::Ziplists
        | Layout::MembersWithDeadlines
        | Layout::ScoresAsText
        | Layout::Scores
        | Layout::Quicklist
        | Layout::ValkeyFields
        | Layout::Hashes
        | Layout::FieldsWithDeadlines { .. } => skip_elements(window, layout).await,
    }
}

/// Skips a count and that many elements.
async fn skip_elements<R: Reader>(window: &mut Window<R>, layout: Layout) -> Result<()> {
    for _ in 0..read_number(window).await? {
        match layout {
            Layout::Strings(count) => skip_strings(window, count).await?,
            Layout::Ziplists => skip_string(window).await?,
            Layout::Scores => {
                skip_string(window).await?;
                window.skip(WORD_BYTES).await?;
            }
            Layout::ScoresAsText => {
                skip_string(window).await?;
                skip_text_score(window).await?;
            }
            Layout::FieldsWithDeadlines { .. } => {
                skip_numbers(window, 1).await?;
                skip_strings(window, 2).await?;
            }
            Layout::ValkeyFields => {
                skip_strings(window, 2).await?;
                window.skip(WORD_BYTES).await?;
            }
            Layout::Hashes => {
                skip_string(window).await?;
                for _ in 0..read_number(window).await? {
                    skip_strings(window, 2).await?;
                }
            }
            // Quicklist nodes, or set members with deadlines.
            _ => {
                skip_numbers(window, 1).await?;
                skip_string(window).await?;
            }
        }
    }
    Ok(())
}

/// Skips a score in text form: a length byte and the text. Lengths from 253 on denote NaN and the infinities, without text.
async fn skip_text_score<R: Reader>(window: &mut Window<R>) -> Result<()> {
    match parse_with_refill(window, |scan| scan.byte()).await? {
        253..=255 => Ok(()),
        len => window.skip(len.into()).await,
    }
}

async fn skip_array<R: Reader>(window: &mut Window<R>) -> Result<()> {
    let count = read_number(window).await?;
    if read_number(window).await? != 0 {
        // The insert position.
        skip_numbers(window, 1).await?;
    }
    for _ in 0..count {
        skip_numbers(window, 1).await?;
        match read_number(window).await? {
            // A string or a short string.
            0 | 3 => skip_string(window).await?,
            // An integer or a float.
            1 | 2 => window.skip(WORD_BYTES).await?,
            _ => return Err(window.corrupt("unknown array element type")),
        }
    }
    Ok(())
}

async fn skip_stream<R: Reader>(window: &mut Window<R>, version: u8) -> Result<()> {
    // Listpacks of entries, each preceded by its base ID.
    for _ in 0..read_number(window).await? {
        skip_strings(window, 2).await?;
    }
    // The length and last ID; from version 2 on also the first ID, the highest deleted ID and the count of added entries.
    skip_numbers(window, if version >= 2 { 8 } else { 3 }).await?;
    for _ in 0..read_number(window).await? {
        skip_group(window, version).await?;
    }
    if version >= 4 {
        skip_producers(window).await?;
    }
    Ok(())
}

/// Skips the state of idempotent producers, which a stream uses to detect duplicate messages.
async fn skip_producers<R: Reader>(window: &mut Window<R>) -> Result<()> {
    // The deduplication window's duration and capacity.
    skip_numbers(window, 2).await?;
    for _ in 0..read_number(window).await? {
        skip_string(window).await?;
        // A message's idempotency key, and its entry ID.
        for _ in 0..read_number(window).await? {
            skip_string(window).await?;
            skip_numbers(window, 2).await?;
        }
    }
    // The counts of messages and of duplicates.
    skip_numbers(window, 2).await
}

/// Skips a consumer group.
async fn skip_group<R: Reader>(window: &mut Window<R>, version: u8) -> Result<()> {
    skip_string(window).await?;
    // The last delivered ID; from version 2 on also the count of entries read.
    skip_numbers(window, if version >= 2 { 3 } else { 2 }).await?;
    // Pending entries: the ID, the delivery time and the delivery count.
    for _ in 0..read_number(window).await? {
        window.skip(RAW_ID_BYTES + WORD_BYTES).await?;
        skip_numbers(window, 1).await?;
    }
    for _ in 0..read_number(window).await? {
        skip_string(window).await?;
        // The consumer's last seen time; from version 3 on also its last active time.
        let times = if version >= 3 { 2 } else { 1 };
        window.skip(times * WORD_BYTES).await?;
        for _ in 0..read_number(window).await? {
            window.skip(RAW_ID_BYTES).await?;
        }
    }
    if version >= 5 {
        // Pending entries that were released and have no owner.
        for _ in 0..read_number(window).await? {
            window.skip(RAW_ID_BYTES).await?;
        }
    }
    Ok(())
}

/// Skips module data: a sequence of values, each preceded by its type.
async fn skip_module_data<R: Reader>(window: &mut Window<R>) -> Result<()> {
    loop {
        match read_number(window).await? {
            0 => return Ok(()),
            1 | 2 => skip_numbers(window, 1).await?,
            3 => window.skip(4).await?,
            4 => window.skip(WORD_BYTES).await?,
            5 => skip_string(window).await?,
            _ => return Err(window.corrupt("unknown opcode in a module value")),
        }
    }
}

async fn skip_strings<R: Reader>(window: &mut Window<R>, count: u64) -> Result<()> {
    for _ in 0..count {
        skip_string(window).await?;
    }
    Ok(())
}

async fn skip_string<R: Reader>(window: &mut Window<R>) -> Result<()> {
    let len = parse_with_refill(window, |scan| scan.stored_string_len()).await?;
    window.skip(len).await
}

async fn skip_numbers<R: Reader>(window: &mut Window<R>, count: u64) -> Result<()> {
    for _ in 0..count {
        read_number(window).await?;
    }
    Ok(())
}

async fn read_number<R: Reader>(window: &mut Window<R>) -> Result<u64> {
    parse_with_refill(window, |scan| scan.number()).await
}

/// Runs `read` on the window, refilling and retrying until it has enough input, and consumes the bytes that it parsed.
pub(super) async fn parse_with_refill<R: Reader, T>(
    window: &mut Window<R>,
    mut read: impl FnMut(&mut Scanner<'_>) -> Result<T, ParseError>,
) -> Result<T> {
    loop {
        let mut scan = Scanner::new(window.buffered(), window.remaining());
        match read(&mut scan) {
            Ok(value) => {
                window.consume(scan.offset());
                return Ok(value);
            }
            Err(error) => {
                window.consume(scan.committed());
                refill_or_fail(window, error).await?;
            }
        }
    }
}

/// Refills the window if the input was merely incomplete. Otherwise returns the corresponding error.
pub(super) async fn refill_or_fail<R: Reader>(
    window: &mut Window<R>,
    error: ParseError,
) -> Result<()> {
    match error {
        ParseError::Incomplete(bytes) => window.fill(bytes).await,
        ParseError::Corrupt(detail) => Err(window.corrupt(detail)),
        ParseError::StringTooLong(len) => {
            let detail =
                format!("string of {len} bytes exceeds the limit of {MAX_VALUE_BYTES} bytes");
            Err(window.error(ErrorKind::Invalid, detail))
        }
        ParseError::ElementTooLarge => {
            let detail = format!("stream entry exceeds the limit of {MAX_ELEMENT_BYTES} bytes");
            Err(window.error(ErrorKind::Invalid, detail))
        }
        ParseError::UnknownType(type_byte) => Err(unknown_type_error(window, type_byte).await?),
        ParseError::LegacyModule => {
            let detail = "module value in the pre-4.0 Redis format cannot be read or skipped without the module";
            Err(window.error(ErrorKind::Invalid, detail))
        }
    }
}

/// Builds the error for an unknown item type. If the file's checksum is valid, the file is not corrupt but was written by a
/// different or newer server.
async fn unknown_type_error<R: Reader>(window: &mut Window<R>, type_byte: u8) -> Result<Error> {
    let corrupt = window.corrupt(format!("invalid item type {type_byte}"));
    let unsupported = window.error(
        ErrorKind::Newer,
        format!("unsupported item type {type_byte}; the file is intact but was written by a newer or different server"),
    );
    let Some(rest) = window.remaining().checked_sub(CHECKSUM_BYTES as u64) else {
        return Ok(corrupt);
    };
    window.skip(rest).await?;
    let computed = window.checksum();
    window.fill(CHECKSUM_BYTES).await?;
    let stored = window.buffered().first_chunk().copied().unwrap_or_default();
    let is_intact = computed != 0 && computed == u64::from_le_bytes(stored);
    Ok(if is_intact { unsupported } else { corrupt })
}
