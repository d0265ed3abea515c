//! Reads a configuration file in UTF-8 or UTF-16, and writes it back in the same encoding.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use crate::embedded::files::durable::rename_durably;

const BOM: char = '\u{feff}';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// UTF-8 with a byte order mark, as Windows saves it.
    Utf8WithBom,
    Utf16Le,
    Utf16Be,
}

/// The decoded contents of a text file, and its original encoding.
#[derive(Debug)]
pub struct TextFile {
    /// The contents, without a byte order mark.
    pub text: String,
    encoding: Encoding,
}

impl TextFile {
    pub fn read(path: &Path) -> io::Result<Self> {
        let bytes = fs::read(path)?;
        let invalid_data = |message: String| io::Error::new(io::ErrorKind::InvalidData, message);
        let decode_utf16 = |bytes: &[u8], to_unit: fn([u8; 2]) -> u16| -> io::Result<String> {
            let unit = |pair: &[u8]| Some(to_unit(pair.try_into().ok()?));
            let units: Option<Vec<u16>> = bytes.chunks(2).map(unit).collect();
            let text = units.and_then(|units| String::from_utf16(&units).ok());
            text.ok_or_else(|| invalid_data("invalid UTF-16; save the file as UTF-8".to_owned()))
        };
        let (text, encoding) = match &bytes[..] {
            [0xff, 0xfe, rest @ ..] => (decode_utf16(rest, u16::from_le_bytes)?, Encoding::Utf16Le),
            [0xfe, 0xff, rest @ ..] => (decode_utf16(rest, u16::from_be_bytes)?, Encoding::Utf16Be),
            _ => {
                let text = String::from_utf8(bytes).map_err(|error| {
                    let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                    let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
                    invalid_data(format!("line {line} is not UTF-8; save the file as UTF-8"))
                })?;
                match text.strip_prefix(BOM) {
                    Some(text) => (text.to_owned(), Encoding::Utf8WithBom),
                    None => (text, Encoding::Utf8),
                }
            }
        };
        Ok(Self { text, encoding })
    }

    /// Creates a file that only its owner can read.
    pub fn create(path: &Path, text: &str) -> io::Result<()> {
        crate::embedded::sys::create_private(path)?.write_all(text.as_bytes())
    }

    /// Replaces the file atomically. Preserves its mode and owner, and follows a symbolic link rather than replacing it.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let path = fs::canonicalize(path)?;
        let mut temp_path = path.clone().into_os_string();
        temp_path.push(".new");
        let temp_path = Path::new(&temp_path);
        // The text may contain a password, so the file is private until it is complete.
        let mut file = crate::embedded::sys::create_private(temp_path)?;
        let written = file
            .write_all(&self.encode())
            .and_then(|()| keep_owner(&file, &path))
            .and_then(|()| file.set_permissions(fs::metadata(&path)?.permissions()))
            .and_then(|()| file.sync_all())
            .and_then(|()| rename_durably(temp_path, &path));
        if written.is_err() {
            // Best effort: the caller gets the original error.
            let _ = fs::remove_file(temp_path);
        }
        written
    }

    fn encode(&self) -> Vec<u8> {
        let with_bom = || format!("{BOM}{}", self.text);
        let utf16 =
            |to_bytes: fn(u16) -> [u8; 2]| with_bom().encode_utf16().flat_map(to_bytes).collect();
        match self.encoding {
            Encoding::Utf8 => self.text.clone().into_bytes(),
            Encoding::Utf8WithBom => with_bom().into_bytes(),
            Encoding::Utf16Le => utf16(u16::to_le_bytes),
            Encoding::Utf16Be => utf16(u16::to_be_bytes),
        }
    }
}

/// Gives `file` the owner and group of `original`, if permitted.
#[cfg(unix)]
fn keep_owner(file: &File, original: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, fchown};
    let (current, wanted) = (file.metadata()?, fs::metadata(original)?);
    if (current.uid(), current.gid()) == (wanted.uid(), wanted.gid()) {
        return Ok(());
    }
    match fchown(file, Some(wanted.uid()), Some(wanted.gid())) {
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
        // Only root can change a file's owner.
        _ => Ok(()),
    }
}

#[cfg(not(unix))]
fn keep_owner(_file: &File, _original: &Path) -> io::Result<()> {
    Ok(())
}

/// Returns the line number, starting at 1, of a byte offset in `text`.
pub fn line_of(text: &str, at: usize) -> usize {
    let before = text.as_bytes().get(..at).unwrap_or(text.as_bytes());
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("trilith.toml");
        let utf16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}port = 1\r\n".encode_utf16().flat_map(unit);
        for bytes in [
            b"port = 1\r\n".to_vec(),
            b"\xef\xbb\xbfport = 1\r\n".to_vec(),
            utf16(u16::to_le_bytes).collect(),
            utf16(u16::to_be_bytes).collect(),
        ] {
            fs::write(&path, &bytes).unwrap();
            let text = TextFile::read(&path).unwrap();
            assert_eq!(text.text, "port = 1\r\n");
            text.write(&path).unwrap();
            assert_eq!(fs::read(&path).unwrap(), bytes);
        }
    }

    #[test]
    fn other_encodings_are_rejected_with_the_line_number() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("trilith.toml");
        fs::write(&path, b"port = 1\n# Gr\xf6sse\n").unwrap();
        let error = TextFile::read(&path).unwrap_err().to_string();
        assert!(error.contains("line 2 is not UTF-8"), "{error}");
        fs::write(&path, b"\xff\xfep").unwrap();
        assert!(TextFile::read(&path).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn write_preserves_the_mode_and_symlinks() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("real"), directory.path().join("link"));
        fs::write(&path, "a").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink("real", &link).unwrap();
        let mut text = TextFile::read(&link).unwrap();
        text.text = "b".to_owned();
        text.write(&link).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "b");
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
