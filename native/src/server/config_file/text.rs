//! The text of a file of settings, whatever an editor has saved it as, and the way back.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use crate::files::durable::rename_durably;

const MARK: char = '\u{feff}';

/// How text was made bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// As Windows saves it: with a byte order mark.
    MarkedUtf8,
    Utf16Le,
    Utf16Be,
}

/// A text and how it was encoded.
#[derive(Debug)]
pub struct Text {
    /// Without a byte order mark.
    pub text: String,
    encoding: Encoding,
}

impl Text {
    /// Reads a file.
    pub fn read(path: &Path) -> io::Result<Self> {
        let bytes = fs::read(path)?;
        let wrong = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        let units = |bytes: &[u8], unit: fn([u8; 2]) -> u16| -> io::Result<String> {
            let pairs = bytes.chunks(2);
            let units: Option<Vec<u16>> = pairs
                .map(|pair| Some(unit(pair.try_into().ok()?)))
                .collect();
            let text = units.and_then(|units| String::from_utf16(&units).ok());
            text.ok_or_else(|| wrong("invalid UTF-16; save the file as UTF-8".to_owned()))
        };
        let (text, encoding) = match &bytes[..] {
            [0xff, 0xfe, rest @ ..] => (units(rest, u16::from_le_bytes)?, Encoding::Utf16Le),
            [0xfe, 0xff, rest @ ..] => (units(rest, u16::from_be_bytes)?, Encoding::Utf16Be),
            _ => {
                let text = String::from_utf8(bytes).map_err(|error| {
                    let good = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                    let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
                    wrong(format!("line {line} is not UTF-8; save the file as UTF-8"))
                })?;
                match text.strip_prefix(MARK) {
                    Some(text) => (text.to_owned(), Encoding::MarkedUtf8),
                    None => (text, Encoding::Utf8),
                }
            }
        };
        Ok(Self { text, encoding })
    }

    /// Makes a file that only its owner can read.
    pub fn begin(path: &Path, text: &str) -> io::Result<()> {
        crate::sys::create_private(path)?.write_all(text.as_bytes())
    }

    /// Puts the text in the place of the file, all of it or nothing. The file keeps its mode and owner, and a link to
    /// it stays one.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let path = fs::canonicalize(path)?;
        let mut new = path.clone().into_os_string();
        new.push(".new");
        let new = Path::new(&new);
        // It may hold a password, and gets its mode only once it is whole.
        let mut file = crate::sys::create_private(new)?;
        let written = file
            .write_all(&self.bytes())
            .and_then(|()| keep_owner(&file, &path))
            .and_then(|()| file.set_permissions(fs::metadata(&path)?.permissions()))
            .and_then(|()| file.sync_all())
            .and_then(|()| rename_durably(new, &path));
        if written.is_err() {
            // What went wrong is told; the remains are not worth another message.
            let _ = fs::remove_file(new);
        }
        written
    }

    fn bytes(&self) -> Vec<u8> {
        let marked = || format!("{MARK}{}", self.text);
        match self.encoding {
            Encoding::Utf8 => self.text.clone().into_bytes(),
            Encoding::MarkedUtf8 => marked().into_bytes(),
            Encoding::Utf16Le => marked().encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Encoding::Utf16Be => marked().encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

/// Gives a file the owner of another one, where that may be done.
#[cfg(unix)]
fn keep_owner(file: &File, of: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, fchown};
    let (own, wanted) = (file.metadata()?, fs::metadata(of)?);
    if (own.uid(), own.gid()) == (wanted.uid(), wanted.gid()) {
        return Ok(());
    }
    match fchown(file, Some(wanted.uid()), Some(wanted.gid())) {
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
        // Only root gives files away.
        _ => Ok(()),
    }
}

#[cfg(not(unix))]
fn keep_owner(_file: &File, _of: &Path) -> io::Result<()> {
    Ok(())
}

/// The line of a place in a text, from 1 on.
pub fn line_of(text: &str, at: usize) -> usize {
    let before = text.as_bytes().get(..at).unwrap_or(text.as_bytes());
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_goes_back_to_the_bytes_that_it_was() {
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
            let text = Text::read(&path).unwrap();
            assert_eq!(text.text, "port = 1\r\n");
            text.write(&path).unwrap();
            assert_eq!(fs::read(&path).unwrap(), bytes);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_line() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("trilith.toml");
        fs::write(&path, b"port = 1\n# Gr\xf6sse\n").unwrap();
        let error = Text::read(&path).unwrap_err().to_string();
        assert!(error.contains("line 2 is not UTF-8"), "{error}");
        fs::write(&path, b"\xff\xfep").unwrap();
        assert!(Text::read(&path).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn the_file_keeps_its_mode_and_a_link_stays_one() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("real"), directory.path().join("link"));
        fs::write(&path, "a").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink("real", &link).unwrap();
        let mut text = Text::read(&link).unwrap();
        text.text = "b".to_owned();
        text.write(&link).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "b");
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
