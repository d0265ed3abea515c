//! Certificates and keys in PEM.

use std::fmt;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::kept::Content;
use crate::failure::Failure;

/// What files are for: the error about wrong ones says so.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Purpose {
    /// What shows or believes them, as in `the key for the bus`.
    pub(crate) user: &'static str,
    /// The options that name them.
    pub(crate) remedy: &'static str,
}

impl Purpose {
    /// All certificates in a file, of which there has to be one.
    pub(crate) fn certificates(
        self,
        content: &Content,
    ) -> Result<Vec<CertificateDer<'static>>, Failure> {
        let found = CertificateDer::pem_slice_iter(&content.bytes).collect::<Result<Vec<_>, _>>();
        let found = found.map_err(|error| self.unusable("certificate", content, &error))?;
        if found.is_empty() {
            return Err(self.unusable("certificate", content, &"no PEM certificate found"));
        }
        Ok(found)
    }

    /// The key in a file.
    pub(crate) fn key(self, content: &Content) -> Result<PrivateKeyDer<'static>, Failure> {
        PrivateKeyDer::from_pem_slice(&content.bytes)
            .map_err(|error| self.unusable("key", content, &error))
    }

    /// The authorities whose certificates are in a file.
    pub(crate) fn authorities(self, content: &Content) -> Result<RootCertStore, Failure> {
        let mut roots = RootCertStore::empty();
        for root in self.certificates(content)? {
            let added = roots.add(root);
            added.map_err(|error| self.unusable("CA certificate", content, &error))?;
        }
        Ok(roots)
    }

    /// No part of what is in the file is shown.
    pub(crate) fn unusable(
        self,
        what: &str,
        content: &Content,
        error: &dyn fmt::Display,
    ) -> Failure {
        Failure::new(
            format!(
                "cannot load the {what} for {} from {}: {error}",
                self.user,
                content.file.display()
            ),
            self.remedy,
        )
    }
}
