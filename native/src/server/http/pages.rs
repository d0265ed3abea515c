//! The console's files, which www builds into the folder `console` of this crate.

use bytes::Bytes;
use http_body_util::Full;
use hyper::Response;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};

type File = (&'static str, &'static [u8]);

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("../../../console/", $name)))),*]
    };
}

const CONSOLE: &[File] = files! {
    "index.html" "index.css" "console.js" "theme.js" "mark.svg" "LICENSES.txt"
};

/// Everything comes from this node, and no other page may show it within itself.
const CONSOLE_MAY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The file of this path, if there is one.
pub fn answer(path: &str) -> Option<Response<Full<Bytes>>> {
    find(path).map(page)
}

/// Paths are looked up in a list, so that none can lead anywhere else.
fn find(path: &str) -> Option<&'static File> {
    let name = match path.strip_prefix('/')? {
        "" => "index.html",
        name => name,
    };
    CONSOLE.iter().find(|(known, _)| *known == name)
}

fn page(&(name, body): &File) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from_static(body)));
    let headers = response.headers_mut();
    for (header, value) in [
        (CONTENT_TYPE, kind_of(name)),
        // Names stay the same from version to version.
        (CACHE_CONTROL, "no-cache"),
        (CONTENT_SECURITY_POLICY, CONSOLE_MAY),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(header, HeaderValue::from_static(value));
    }
    response
}

fn kind_of(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, ending)| ending) {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("txt") => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    #[test]
    fn only_what_was_built_is_found() {
        let found = |path| find(path).map(|(name, _)| *name);
        assert_eq!(found("/"), Some("index.html"));
        assert_eq!(found("/console.js"), Some("console.js"));
        for path in ["", "//", "/assets", "/../Cargo.toml", "/nope"] {
            assert_eq!(found(path), None, "{path}");
        }
    }

    #[test]
    fn every_file_of_the_console_is_served() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
        for entry in fs::read_dir(folder).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(find(&format!("/{name}")).is_some(), "{name}");
        }
    }

    #[test]
    fn files_say_what_they_are_and_allow_nothing_from_elsewhere() {
        let header = |path, name| {
            let response = answer(path).unwrap();
            response.headers()[name].to_str().unwrap().to_owned()
        };
        assert!(header("/", CONTENT_TYPE).starts_with("text/html"));
        assert!(header("/console.js", CONTENT_TYPE).starts_with("text/javascript"));
        assert!(!header("/console.js", CONTENT_SECURITY_POLICY).contains("unsafe"));
    }
}
