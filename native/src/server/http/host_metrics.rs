//! Prometheus metrics for resources that a node depends on but does not manage: free disk space and certificate expiry.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode, Tag, Tagged};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::server::shared::Shared;

/// The maximum time that an unresponsive disk delays `/metrics`.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the metrics, or an empty string if the files cannot be read in time.
pub async fn metrics(shared: &Arc<Shared>) -> String {
    let shared = Arc::clone(shared);
    let task = tokio::task::spawn_blocking(move || render(&shared));
    match tokio::time::timeout(TIMEOUT, task).await {
        Ok(Ok(page)) => page,
        _ => String::new(),
    }
}

fn render(shared: &Shared) -> String {
    let config = &shared.extension.config;
    let mut page = String::new();
    if let Ok(Some(bytes)) = crate::embedded::sys::free_bytes(&config.data) {
        let name = "trilith_disk_free_bytes";
        // Writing to a String cannot fail.
        let _ = writeln!(
            page,
            "# HELP {name} Free space on the file system of the data directory, in bytes.\n\
             # TYPE {name} gauge\n{name} {bytes}"
        );
    }
    let files = [
        ("tls-cert-file", &config.tls.tls_cert_file),
        ("tls-ca-cert-file", &config.tls.tls_ca_cert_file),
        ("bus-tls-cert", &config.membership.bus_tls_cert),
        ("bus-tls-ca", &config.membership.bus_tls_ca),
    ];
    let expiry =
        |(setting, file): (_, &Option<PathBuf>)| Some((setting, expiry_s(file.as_ref()?)?));
    let expiries: Vec<_> = files.into_iter().filter_map(expiry).collect();
    if !expiries.is_empty() {
        let name = "trilith_certificate_expiry_time_seconds";
        let _ = writeln!(
            page,
            "# HELP {name} Earliest expiry of the certificates in each configured file, as a Unix timestamp.\n\
             # TYPE {name} gauge"
        );
        for (setting, expiry_s) in expiries {
            let _ = writeln!(page, "{name}{{setting=\"{setting}\"}} {expiry_s}");
        }
    }
    page
}

/// Returns the earliest expiry of the certificates in a file, in Unix seconds. Reads the file each time, because the node
/// also reloads changed certificates. Skips invalid files, which the reload logs.
fn expiry_s(file: &Path) -> Option<u64> {
    let certificates = CertificateDer::pem_file_iter(file).ok()?;
    let expiries = certificates.filter_map(|certificate| not_after(&certificate.ok()?));
    expiries.min().map(|time| time.as_secs())
}

/// The end of a certificate's validity (RFC 5280, section 4.1).
fn not_after(certificate: &[u8]) -> Option<Duration> {
    // The first sequences in `TBSCertificate` are the signature algorithm, the issuer and the validity.
    let parts = Vec::<AnyRef<'_>>::from_der(certificate).ok()?;
    let mut fields: Vec<AnyRef<'_>> = parts.first()?.decode_as().ok()?;
    fields.retain(|field| field.tag() == Tag::Sequence);
    let validity: Vec<AnyRef<'_>> = fields.get(2)?.decode_as().ok()?;
    let time = validity.get(1)?;
    Some(match time.tag() {
        Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
        _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;

    fn certificate(year: i32) -> String {
        let mut params = rcgen::CertificateParams::new(vec!["node".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().pem()
    }

    #[test]
    fn the_earliest_certificate_expiry_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.crt");
        std::fs::write(&file, certificate(2040) + &certificate(2030)).unwrap();
        let mut config = config(&[]);
        config.data = directory.path().to_owned();
        config.tls.tls_cert_file = Some(file);
        config.membership.bus_tls_ca = Some(directory.path().join("missing"));
        let page = render(&crate::server::shared::new_shared(config, 0));
        let expiries = Vec::from_iter(page.lines().filter(|line| line.contains("setting=")));
        // 2030-01-01.
        let expected =
            "trilith_certificate_expiry_time_seconds{setting=\"tls-cert-file\"} 1893456000";
        assert_eq!(expiries, [expected], "{page}");
    }

    #[test]
    fn utc_time_and_generalized_time_are_parsed() {
        // From 2050 on, years have four digits.
        for (year, expiry_s) in [(2049, 2_493_072_000), (2050, 2_524_608_000)] {
            let der = CertificateDer::from_pem_slice(certificate(year).as_bytes()).unwrap();
            assert_eq!(not_after(&der), Some(Duration::from_secs(expiry_s)));
            assert_eq!(not_after(&der[..der.len() - 1]), None);
        }
    }

    #[test]
    fn free_space_is_measured_on_the_data_directory() {
        let directory = tempfile::tempdir().unwrap();
        let free = |data: &Path| {
            let mut config = config(&[]);
            config.data = data.to_owned();
            let page = render(&crate::server::shared::new_shared(config, 0));
            let mut lines = page.lines();
            let line = lines.find_map(|line| line.strip_prefix("trilith_disk_free_bytes "));
            line.map(|bytes| bytes.parse::<u64>().unwrap())
        };
        assert!(free(directory.path()).is_some_and(|bytes| bytes > 0));
        assert_eq!(free(&directory.path().join("missing")), None);
    }
}
