//! The console's static files, which `www` builds into this crate's `console` directory.

use bytes::Bytes;
use http_body_util::Full;
use hyper::Response;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};

type Asset = (&'static str, &'static [u8]);

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("../../../console/", $name)))),*]
    };
}

const ASSETS: &[Asset] = files! {
    "index.html" "index.css" "console.js" "theme.js" "mark.svg" "LICENSES.txt"
};

/// The content security policy: all resources come from this node, and no other page may frame the console.
const CONSOLE_CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Returns the response for the static file at `path`, if there is one.
pub fn serve(path: &str) -> Option<Response<Full<Bytes>>> {
    find(path).map(asset_response)
}

/// Looks up `path` in the fixed list of files, which rules out path traversal.
fn find(path: &str) -> Option<&'static Asset> {
    let name = match path.strip_prefix('/')? {
        "" => "index.html",
        name => name,
    };
    ASSETS.iter().find(|(known, _)| *known == name)
}

fn asset_response(&(name, body): &Asset) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from_static(body)));
    let headers = response.headers_mut();
    for (header, value) in [
        (CONTENT_TYPE, content_type(name)),
        // File names do not change between versions, so browsers must revalidate.
        (CACHE_CONTROL, "no-cache"),
        (CONTENT_SECURITY_POLICY, CONSOLE_CSP),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(header, HeaderValue::from_static(value));
    }
    response
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, extension)| extension) {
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
    fn only_embedded_files_are_found() {
        let found = |path| find(path).map(|(name, _)| *name);
        assert_eq!(found("/"), Some("index.html"));
        assert_eq!(found("/console.js"), Some("console.js"));
        for path in ["", "//", "/assets", "/../Cargo.toml", "/nope"] {
            assert_eq!(found(path), None, "{path}");
        }
    }

    #[test]
    fn every_file_of_the_console_is_served() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
        for entry in fs::read_dir(directory).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(find(&format!("/{name}")).is_some(), "{name}");
        }
    }

    #[test]
    fn responses_have_a_content_type_and_a_strict_csp() {
        let header = |path, name| {
            let response = serve(path).unwrap();
            response.headers()[name].to_str().unwrap().to_owned()
        };
        assert!(header("/", CONTENT_TYPE).starts_with("text/html"));
        assert!(header("/console.js", CONTENT_TYPE).starts_with("text/javascript"));
        assert!(!header("/console.js", CONTENT_SECURITY_POLICY).contains("unsafe"));
    }
}
