//! Parsing of certificates and keys in PEM format.

use std::fmt::Display;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::reload::FileContent;
use crate::server::failure::Failure;

/// Parses PEM files, and adds their purpose and a remedy to errors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PemLoader {
    /// The component that uses the files, such as `the cluster bus`.
    pub(crate) component: &'static str,
    /// Advice for errors, which names the options that set the files.
    pub(crate) remedy: &'static str,
}

impl PemLoader {
    /// Parses all certificates in a file. Fails if there are none.
    pub(crate) fn certificates(
        self,
        file: &FileContent,
    ) -> Result<Vec<CertificateDer<'static>>, Failure> {
        let found = CertificateDer::pem_slice_iter(&file.bytes).collect::<Result<Vec<_>, _>>();
        let found = found.map_err(|error| self.load_error("certificate", file, &error))?;
        if found.is_empty() {
            return Err(self.load_error("certificate", file, &"no PEM certificate found"));
        }
        Ok(found)
    }

    pub(crate) fn key(self, file: &FileContent) -> Result<PrivateKeyDer<'static>, Failure> {
        PrivateKeyDer::from_pem_slice(&file.bytes)
            .map_err(|error| self.load_error("key", file, &error))
    }

    /// Parses the CA certificates in a file into a root store.
    pub(crate) fn root_store(self, file: &FileContent) -> Result<RootCertStore, Failure> {
        let mut roots = RootCertStore::empty();
        for root in self.certificates(file)? {
            let added = roots.add(root);
            added.map_err(|error| self.load_error("CA certificate", file, &error))?;
        }
        Ok(roots)
    }

    /// Builds the error for an invalid file, without revealing any of its contents.
    pub(crate) fn load_error(self, kind: &str, file: &FileContent, error: &dyn Display) -> Failure {
        let (component, path) = (self.component, file.path.display());
        let message = format!("cannot load the {kind} for {component} from {path}: {error}");
        Failure::new(message, self.remedy)
    }
}
