//! One authority's key and certificate: their creation, their checks, and the files `ca.key` and `ca.crt`.
use super::{PkiError, damage::is_damaged};
use crate::keys::KeyFiles;
use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
};
use sampan_tls::{
    Certificate, Validity,
    files::{private_dir, read_small, write_private},
    lifetimes,
};
use std::{
    ops::Range,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use x509_parser::{parse_x509_certificate, pem::parse_x509_pem, prelude::FromDer};

/// Size limit of a certificate's file.
const MAX_FILE: u64 = 64 << 10;

pub struct Signer {
    pub issuer: Issuer<'static, rcgen::KeyPair>,
    pub pem: String,
    pub certificate: Arc<Certificate>,
}

impl Signer {
    /// Reads the files in a directory, or creates them.
    pub fn open(files: &KeyFiles, cluster: &str) -> Result<Self, PkiError> {
        let dir = files.dir();
        private_dir(dir).map_err(io_error(dir))?;
        let cert_path = dir.join("ca.crt");
        let key_path = dir.join("ca.key");
        let cert = read_small(&cert_path, MAX_FILE).map_err(io_error(&cert_path))?;
        let key = read_key(files, "ca.key")?;
        match (cert, key) {
            (Some(cert), Some(key)) => Self::load(cert, &key, &cert_path, &key_path),
            (Some(_), None) => Err(PkiError::Half {
                present: cert_path,
                missing: key_path,
            }),
            // The key is written first, so a key alone has signed nothing yet.
            (None, _) => {
                let authority = Self::make(cluster)?;
                authority.store(files)?;
                Ok(authority)
            }
        }
    }

    pub fn make(cluster: &str) -> Result<Self, PkiError> {
        let params = params(cluster);
        let key = new_key().map_err(not_made)?;
        let pem = params.self_signed(&key).map_err(not_made)?.pem();
        Ok(Signer {
            issuer: Issuer::new(params, key),
            certificate: Arc::new(Certificate::of_pem(&pem).map_err(not_made)?),
            pem,
        })
    }

    /// Creates another authority, and returns it with a second certificate of it, which this one has signed.
    pub fn successor(&self, cluster: &str) -> Result<(Self, String), PkiError> {
        let next = Self::make(cluster)?;
        let mut params = params(cluster);
        params.use_authority_key_identifier_extension = true;
        let cross_signed = params.signed_by(next.issuer.key(), &self.issuer).map_err(not_made)?;
        Ok((next, cross_signed.pem()))
    }

    /// Returns whether Go and OpenSSL accept a successor's cross-signed certificate. rustls ignores the limits of a root.
    pub fn can_cross_sign(&self) -> bool {
        parse_x509_certificate(self.certificate.der()).is_ok_and(|(_, own)| {
            let constraints = own.basic_constraints().ok().flatten();
            constraints.is_none_or(|found| found.value.path_len_constraint != Some(0))
        })
    }

    pub fn load(ca_pem: String, key: &str, cert_path: &Path, key_path: &Path) -> Result<Self, PkiError> {
        let damaged = |path: &Path, reason: &dyn std::fmt::Display| PkiError::Damaged {
            path: path.to_owned(),
            reason: reason.to_string(),
        };
        let key = rcgen::KeyPair::from_pem(key).map_err(|error| damaged(key_path, &error))?;
        let (_, pem) = parse_x509_pem(ca_pem.as_bytes()).map_err(|error| damaged(cert_path, &error))?;
        let certificate = pem.parse_x509().map_err(|error| damaged(cert_path, &error))?;

        // Checked first: a changed public key is no fault of the key's file.
        if is_damaged(&ca_pem) {
            return Err(damaged(cert_path, &"it has changed since it was signed"));
        }

        let (_, own) = x509_parser::x509::SubjectPublicKeyInfo::from_der(&key.subject_public_key_info())
            .map_err(|error| damaged(key_path, &error))
            .map(|(rest, info)| (rest.len(), info.subject_public_key.data.to_vec()))?;
        if certificate.public_key().subject_public_key.data[..] != own[..] {
            return Err(damaged(
                key_path,
                &format_args!("it is not the key of {}", cert_path.display()),
            ));
        }

        let certificate = Certificate::of_pem(&ca_pem).map_err(|error| damaged(cert_path, &error))?;
        check_validity(&certificate, cert_path, Timestamp::now())?;
        let issuer = Issuer::from_ca_cert_pem(&ca_pem, key).map_err(|error| damaged(cert_path, &error))?;
        Ok(Signer {
            issuer,
            pem: ca_pem,
            certificate: Arc::new(certificate),
        })
    }

    pub fn store(&self, files: &KeyFiles) -> Result<(), PkiError> {
        let [key, certificate] = ["ca.key", "ca.crt"].map(|name| files.dir().join(name));
        files.write("ca.key", &self.key_pem()).map_err(io_error(&key))?;
        write_private(&certificate, self.pem.as_bytes()).map_err(io_error(&certificate))
    }

    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }
}

/// Reads a file with the key of an authority.
pub fn read_key(files: &KeyFiles, name: &str) -> Result<Option<String>, PkiError> {
    let path = files.dir().join(name);
    files.read(name).map_err(|source| match source.kind() {
        std::io::ErrorKind::InvalidData => PkiError::Damaged {
            path,
            reason: source.to_string(),
        },
        _ => PkiError::Io { path, source },
    })
}

fn params(cluster: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, format!("sampan cluster {cluster}"));
    // A limit of the path's length would keep it from signing its successor.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    set_validity(&mut params, authority_validity(since_epoch()));
    params
}

fn not_made(error: impl std::fmt::Display) -> PkiError {
    PkiError::Issue {
        subject: "the authority".to_owned(),
        reason: error.to_string(),
    }
}

pub fn io_error(path: &Path) -> impl FnOnce(std::io::Error) -> PkiError {
    let path = path.to_owned();
    |source| PkiError::Io { path, source }
}

pub fn new_key() -> Result<rcgen::KeyPair, rcgen::Error> {
    rcgen::KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

pub fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns the validity of a new authority. Nothing renews it, so it must cover the right time even if `now` is wrong.
fn authority_validity(now: Duration) -> Range<Duration> {
    let start = now.saturating_sub(lifetimes::BACKDATED).min(lifetimes::EARLIEST);
    start..now.max(lifetimes::EARLIEST) + lifetimes::AUTHORITY
}

/// Sets the validity, in times since the Unix epoch.
pub fn set_validity(params: &mut CertificateParams, valid: Range<Duration>) {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    (params.not_before, params.not_after) = (epoch + valid.start, epoch + valid.end);
}

fn check_validity(authority: &Certificate, path: &Path, now: Timestamp) -> Result<(), PkiError> {
    let path = path.to_owned();
    let from = authority.not_before;
    let until = authority.not_after;
    match authority.validity(now) {
        Validity::Good => Ok(()),
        Validity::NotYet => Err(PkiError::ClockBehind { path, now, from }),
        Validity::Over => Err(PkiError::Expired { path, now, until }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_made_under_a_wrong_clock_is_valid_under_the_right_one() {
        let years = |count: u64| Duration::from_secs(count * 365 * 24 * 3600);
        for clock in [years(0), years(57), years(100)] {
            let valid = authority_validity(clock);
            assert!(valid.contains(&clock) && valid.contains(&years(57)), "{valid:?}");
        }
    }

    #[test]
    fn a_clock_outside_of_the_validity_is_named() {
        let authority = Signer::make("one").unwrap();
        let error = |now: &str| {
            let checked = check_validity(&authority.certificate, Path::new("ca.crt"), now.parse().unwrap());
            checked.unwrap_err().to_string()
        };
        let (behind, ahead) = (error("1970-01-02T00:00:00Z"), error("2200-01-01T00:00:00Z"));
        assert!(
            behind.contains("clock says 1970-01-02") && behind.ends_with("set the clock"),
            "{behind}"
        );
        assert!(ahead.contains("clock says 2200-01-01"), "{ahead}");
    }
}
