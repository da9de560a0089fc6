//! The cluster's certificate authority: the certificates that it issues.
//!
//! Only the authority's own key is on disk. The server issues itself a new certificate at each start, so there is no second
//! key to protect, and new names of the host take effect. Clients trust the authority, so they do not notice.
//!
//! Keeps the invariant C2 of `docs/internals/security.md`.
use super::{
    error::PkiError,
    generation::Generation,
    identity::{AUTHENTICATED, Identity, MASTERS, NODE_PREFIX, NODES, REQUEST_COMMENT, SERVER_PREFIX},
    pem::pem_of,
    request::{self, RequestError, SigningRequest},
    signer::{Signer, io_error, new_key, set_validity, since_epoch},
    signers::{Signers, Step},
};
use crate::keys::KeyFiles;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, SanType, SigningKey, SubjectPublicKeyInfo,
};
use sampan_replica::peers::member_host;
use sampan_tls::{Certificate, KeyPair, Lifetimes, Lineage, files::private_dir, lifetimes};
use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};
use tokio::sync::watch;

/// Begins the users of [`Authority::issue_recovery`], each of which makes only a few calls.
pub const RECOVERY_PREFIX: &str = "system:recovery:";

/// Suffix of the servers' names in TLS; node names must not end in it.
const RESERVED: &str = ".sampan";

/// The extension "Netscape comment".
const COMMENT: &[u64] = &[2, 16, 840, 1, 113_730, 1, 13];

/// Requested certificates are valid from this long before their issue, as in Kubernetes. Clients renew them after a share of
/// the whole validity.
const REQUEST_BACKDATED: Duration = Duration::from_secs(5 * 60);

/// A cluster's certificate authority. A rotation replaces its keys while it is in use.
pub struct Authority {
    signers: watch::Sender<Signers>,
    lifetimes: Lifetimes,
    files: KeyFiles,
    pub generation: Generation,
}

/// Content of a certificate to issue.
struct LeafUsage {
    signer: Arc<Signer>,
    user: String,
    /// Empty: no group.
    group: String,
    names: BTreeSet<String>,
    usages: &'static [ExtendedKeyUsagePurpose],
    life: Duration,
    lineage: Lineage,
}

const CLIENT: &[ExtendedKeyUsagePurpose] = &[ExtendedKeyUsagePurpose::ClientAuth];
const BOTH: &[ExtendedKeyUsagePurpose] = &[ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];

impl Authority {
    /// Returns this authority with other lifetimes for its certificates.
    #[must_use]
    pub fn with_lifetimes(self, lifetimes: Lifetimes) -> Self {
        Authority { lifetimes, ..self }
    }

    /// The authority's own certificate, parsed. During a rotation it is the old one.
    pub fn certificate(&self) -> Arc<Certificate> {
        self.signers().current.certificate.clone()
    }

    /// As [`Authority::open_in`], for a directory that has its own encryption key, or none.
    ///
    /// # Errors
    /// As [`Authority::open_in`].
    pub fn open(dir: &Path, cluster: &str) -> Result<Self, PkiError> {
        Self::open_in(&KeyFiles::open(dir, None).map_err(io_error(dir))?, cluster)
    }

    /// Opens the authority in a server's directory, or creates it there.
    ///
    /// # Errors
    /// I/O, or files that are damaged or do not match.
    pub fn open_in(files: &KeyFiles, cluster: &str) -> Result<Self, PkiError> {
        let authority = Self::of(Signers::open(files, cluster)?, files.clone());
        authority.generation.raise(Generation::read(files.dir()));
        Ok(authority)
    }

    /// Creates an authority without storing it.
    ///
    /// # Errors
    /// If this machine provides no randomness.
    pub fn make(cluster: &str) -> Result<Self, PkiError> {
        Ok(Self::of(Signer::make(cluster)?.into(), KeyFiles::default()))
    }

    fn of(signers: Signers, files: KeyFiles) -> Self {
        Authority {
            signers: watch::Sender::new(signers),
            lifetimes: Lifetimes::default(),
            files,
            generation: Generation::default(),
        }
    }

    /// The files of this authority, and of the keys that the servers share.
    pub fn files(&self) -> &KeyFiles {
        &self.files
    }

    pub(crate) fn signers(&self) -> Signers {
        self.signers.borrow().clone()
    }

    pub(crate) fn set_signers(&self, signers: Signers) {
        self.signers.send_replace(signers);
    }

    /// Returns a future that ends at the first step of a rotation after this call.
    pub fn changed(&self) -> impl Future<Output = ()> {
        let mut changes = self.signers.subscribe();
        async move { changes.changed().await.unwrap_or_default() }
    }

    /// Returns whether a client's certificate is of the authority that issues them now.
    pub fn is_issuer_of(&self, client: &Certificate) -> bool {
        client.is_issued_by(&self.signers().at(Step::Issuing).certificate)
    }

    /// The certificates that all peers trust, in PEM: two during a rotation.
    pub fn ca_pem(&self) -> String {
        Vec::from_iter(self.signers().all().map(|signer| signer.pem.as_str())).join("\n")
    }

    /// Issues a client's certificate: `common_name` is the user, `organisation` the group.
    ///
    /// # Errors
    /// If the names are not valid in a certificate.
    pub fn issue_client(&self, common_name: &str, organisation: &str) -> Result<KeyPair, PkiError> {
        self.issue(&self.client(common_name, organisation))
    }

    /// Issues an administrator's certificate.
    ///
    /// # Errors
    /// As [`Authority::issue_client`].
    pub fn issue_admin(&self) -> Result<KeyPair, PkiError> {
        self.issue_client("admin", MASTERS)
    }

    /// Issues an administrator's certificate for the calls of a server that has no state. Its user is new, and so not revoked.
    ///
    /// # Errors
    /// As [`Authority::issue_client`].
    pub fn issue_recovery(&self) -> Result<KeyPair, PkiError> {
        self.issue_client(&format!("{RECOVERY_PREFIX}{:016x}", rand::random::<u64>()), MASTERS)
    }

    /// Issues a node agent's certificate, as a client of the control plane and as the server of its node. It is valid for
    /// the node's name, which the control plane verifies, and for the addresses.
    ///
    /// # Errors
    /// As [`Authority::issue_client`].
    pub fn issue_node(&self, name: &str, addresses: &[String]) -> Result<KeyPair, PkiError> {
        self.issue(&self.node(name, addresses)?)
    }

    /// Issues a server's certificate: as a server, valid for all its names, and as a client of other servers and of nodes.
    ///
    /// # Errors
    /// As [`Authority::issue_client`].
    pub fn issue_server(&self, name: &str, names: &BTreeSet<String>) -> Result<KeyPair, PkiError> {
        let names = names
            .iter()
            .cloned()
            .chain([member_host(name), sampan_api::SERVERS_HOST.to_owned()])
            .collect();
        self.issue(&LeafUsage {
            signer: self.signers().at(Step::Switching),
            user: format!("{SERVER_PREFIX}{name}"),
            group: MASTERS.to_owned(),
            names,
            usages: BOTH,
            life: self.lifetimes.server,
            lineage: self.generation.new_lineage(),
        })
    }

    /// Signs a node's certificate for a key that this authority never sees. Of the PKCS #10 request only the public key is
    /// used, and the signature, which proves that the caller has the private key.
    ///
    /// # Errors
    /// If the request cannot be read, or its signature is wrong.
    pub fn sign_node(&self, name: &str, addresses: &[String], csr_pem: &str) -> Result<String, PkiError> {
        self.sign(&self.node(name, addresses)?, csr_pem)
    }

    /// As [`Authority::sign_node`], in the lineage of the node's earlier certificate.
    ///
    /// # Errors
    /// As [`Authority::sign_node`].
    pub fn renew_node(
        &self,
        name: &str,
        lineage: Lineage,
        addresses: &[String],
        csr_pem: &str,
    ) -> Result<String, PkiError> {
        let leaf = self.node(name, addresses)?;
        self.sign(&LeafUsage { lineage, ..leaf }, csr_pem)
    }

    /// Signs a certificate of a node that only the overlay accepts. A revocation of the node's lineage covers it.
    ///
    /// # Errors
    /// If the request is invalid.
    pub fn sign_for_overlay(&self, name: &str, lineage: Lineage, csr_pem: &str) -> Result<String, PkiError> {
        let leaf = self.node(name, &[])?;
        self.sign_with(&LeafUsage { lineage, ..leaf }, Some(sampan_tls::OVERLAY_URI), csr_pem)
    }

    /// Signs a client's certificate in the lineage of `who`, as [`Authority::renew_node`] does for a node.
    ///
    /// # Errors
    /// As [`Authority::sign_node`].
    pub fn sign_client(&self, who: &Identity, csr_pem: &str) -> Result<String, PkiError> {
        let groups = who.groups.iter().map(String::as_str);
        let groups = Vec::from_iter(groups.filter(|group| *group != AUTHENTICATED));
        let group = match &groups[..] {
            [] => "",
            [group] => group,
            several => {
                return Err(PkiError::Issue {
                    subject: who.user.clone(),
                    reason: format!(
                        "it has {} groups, but certificates issued here can only have one",
                        several.len()
                    ),
                });
            }
        };
        let leaf = self.client(&who.user, group);
        let lineage = who.lineage;
        self.sign(&LeafUsage { lineage, ..leaf }, csr_pem)
    }

    /// Signs a client's certificate with the subject and the key of a CertificateSigningRequest. It lives no longer than a
    /// context's certificate. `enciphers` adds the key usage `keyEncipherment`.
    ///
    /// # Errors
    /// As [`SigningRequest::check_for_client`].
    pub fn sign_request(
        &self,
        request: &SigningRequest,
        uid: &str,
        life: Option<Duration>,
        enciphers: bool,
    ) -> Result<String, PkiError> {
        request.check_for_client()?;
        let key = SubjectPublicKeyInfo::from_der(&request.public_key).map_err(|_| RequestError::Algorithm)?;
        let mut leaf = self.client("the request", "");
        leaf.life = leaf.life.min(life.unwrap_or(Duration::MAX));

        let mut params = self.params(&leaf).map_err(|error| leaf.failed(&error))?;
        params.not_before += lifetimes::BACKDATED.saturating_sub(REQUEST_BACKDATED);
        params.serial_number = Some(rand::random::<u128>().to_be_bytes().to_vec().into());
        params.is_ca = IsCa::ExplicitNoCa;
        params
            .key_usages
            .extend(enciphers.then_some(KeyUsagePurpose::KeyEncipherment));
        let comment = request::ia5_string(&format!("{REQUEST_COMMENT}{uid}"));
        params.custom_extensions = vec![CustomExtension::from_oid_content(COMMENT, comment)];

        let draft = params
            .signed_by(&key, &leaf.signer.issuer)
            .map_err(|error| leaf.failed(&error))?;
        let signed = request::with_subject(draft.der(), &request.subject, |bytes| {
            leaf.signer.issuer.key().sign(bytes).ok()
        });
        Ok(pem_of(
            &signed.ok_or_else(|| leaf.failed(&rcgen::Error::RingUnspecified))?,
        ))
    }

    /// The authority's private key, for another server of the cluster only.
    pub fn key_pem(&self) -> String {
        self.signers().current.key_pem()
    }

    /// The authority's private key in PKCS #8, which also signs the tokens of ServiceAccounts.
    pub(crate) fn key_der(&self) -> Vec<u8> {
        self.signers().current.issuer.key().serialize_der()
    }

    /// The authority's digest, as in tokens.
    pub fn fingerprint(&self) -> String {
        self.certificate().fingerprint.clone()
    }

    /// Stores the authority of a joined cluster, in the files that [`Authority::open`] reads.
    ///
    /// # Errors
    /// I/O, or a key and a certificate that do not match.
    pub fn adopt(dir: &Path, ca_pem: &str, key_pem: &str) -> Result<Self, PkiError> {
        let cert_path = dir.join("ca.crt");
        let key_path = dir.join("ca.key");
        let signer = Signer::load(ca_pem.to_owned(), key_pem, &cert_path, &key_path)?;
        private_dir(dir).map_err(io_error(dir))?;

        // The server has no encryption key before its first start.
        let files = KeyFiles::new(dir, Default::default());
        signer.store(&files)?;
        Ok(Self::of(signer.into(), files))
    }

    fn client(&self, user: &str, group: &str) -> LeafUsage {
        LeafUsage {
            signer: self.signers().at(Step::Issuing),
            user: user.to_owned(),
            group: group.to_owned(),
            names: BTreeSet::new(),
            usages: CLIENT,
            life: self.lifetimes.client,
            lineage: self.generation.new_lineage(),
        }
    }

    fn node(&self, name: &str, addresses: &[String]) -> Result<LeafUsage, PkiError> {
        if name.ends_with(RESERVED) {
            return Err(PkiError::Issue {
                subject: format!("node \"{name}\""),
                reason: format!("names that end in \"{RESERVED}\" are reserved for servers: choose another --name"),
            });
        }
        Ok(LeafUsage {
            signer: self.signers().at(Step::Issuing),
            user: format!("{NODE_PREFIX}{name}"),
            group: NODES.to_owned(),
            names: addresses.iter().cloned().chain([name.to_owned()]).collect(),
            usages: BOTH,
            life: self.lifetimes.node,
            lineage: self.generation.new_lineage(),
        })
    }

    fn issue(&self, leaf: &LeafUsage) -> Result<KeyPair, PkiError> {
        let issue = || {
            let key = new_key()?;
            let certificate = self.params(leaf)?.signed_by(&key, &leaf.signer.issuer)?;
            Ok(KeyPair {
                cert_pem: certificate.pem(),
                key_pem: key.serialize_pem(),
            })
        };
        issue().map_err(|error: rcgen::Error| leaf.failed(&error))
    }

    fn sign(&self, leaf: &LeafUsage, csr_pem: &str) -> Result<String, PkiError> {
        self.sign_with(leaf, None, csr_pem)
    }

    /// `uri` is a further alternative name.
    fn sign_with(&self, leaf: &LeafUsage, uri: Option<&str>, csr_pem: &str) -> Result<String, PkiError> {
        let sign = || {
            let mut request = CertificateSigningRequestParams::from_pem(csr_pem)?;
            request.params = self.params(leaf)?;
            if let Some(uri) = uri {
                request.params.subject_alt_names.push(SanType::URI(uri.try_into()?));
            }
            Ok(request.signed_by(&leaf.signer.issuer)?.pem())
        };
        sign().map_err(|error: rcgen::Error| leaf.failed(&error))
    }

    /// Returns the parameters that all certificates but the authority's have in common.
    fn params(&self, leaf: &LeafUsage) -> Result<CertificateParams, rcgen::Error> {
        let names: Vec<String> = leaf.names.iter().cloned().collect();
        let mut params = CertificateParams::new(names)?;
        if let Some(uri) = leaf.lineage.uri() {
            // First, since readers bound the number of names.
            params.subject_alt_names.insert(0, SanType::URI(uri.try_into()?));
        }
        params.distinguished_name = DistinguishedName::new();
        if !leaf.group.is_empty() {
            params
                .distinguished_name
                .push(DnType::OrganizationName, leaf.group.as_str());
        }
        params.distinguished_name.push(DnType::CommonName, leaf.user.as_str());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = leaf.usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        let now = since_epoch();
        let end = leaf.signer.certificate.not_after.as_duration().unsigned_abs();
        set_validity(
            &mut params,
            now.saturating_sub(lifetimes::BACKDATED)..(now + leaf.life).min(end),
        );
        Ok(params)
    }
}

impl LeafUsage {
    fn failed(&self, error: &rcgen::Error) -> PkiError {
        PkiError::Issue {
            subject: self.user.clone(),
            reason: error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::Identity;
    use rustls_pki_types::{CertificateDer, pem::PemObject};

    fn identity(pair: &KeyPair) -> Identity {
        Identity::of_certificate(&CertificateDer::from_pem_slice(pair.cert_pem.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn is_made_once_and_issues_identities() {
        let dir = tempfile::tempdir().unwrap();
        let first = Authority::open(dir.path(), "one").unwrap();
        let again = Authority::open(dir.path(), "one").unwrap();
        assert_eq!(first.ca_pem(), again.ca_pem());
        let node = identity(&again.issue_node("n1", &["10.0.0.1".to_owned()]).unwrap());
        assert_eq!(node.node(), Some("n1"));
        let admin = identity(&again.issue_admin().unwrap());
        assert_eq!((admin.user.as_str(), admin.is_in(MASTERS)), ("admin", true));
    }

    #[test]
    fn certificates_live_as_long_as_they_are_to() {
        let authority = Authority::make("one").unwrap();
        let life = |pair: &KeyPair| {
            let certificate = Certificate::of_pem(&pair.cert_pem).unwrap();
            certificate.issued().duration_until(certificate.not_after).as_hours()
        };
        let names = BTreeSet::new();
        assert_eq!(life(&authority.issue_server("s1", &names).unwrap()), 90 * 24);
        assert_eq!(life(&authority.issue_node("n1", &[]).unwrap()), 90 * 24);
        assert_eq!(life(&authority.issue_admin().unwrap()), 365 * 24);
        let hours = Lifetimes {
            client: Duration::from_secs(2 * 60 * 60),
            node: lifetimes::AUTHORITY * 2,
            ..Lifetimes::default()
        };
        let authority = authority.with_lifetimes(hours);
        assert_eq!(life(&authority.issue_admin().unwrap()), 2);
        let node = Certificate::of_pem(&authority.issue_node("n1", &[]).unwrap().cert_pem).unwrap();
        assert_eq!(
            node.not_after,
            authority.certificate().not_after,
            "no longer than the authority"
        );
    }

    #[test]
    fn a_signed_certificate_is_for_the_key_and_the_identity_alone() {
        let authority = Authority::make("one").unwrap();
        let request = sampan_tls::Request::new().unwrap();
        let who = Identity::new("anna".to_owned(), vec!["devs".to_owned()]);
        let cert_pem = authority.sign_client(&who, &request.csr_pem).unwrap();
        let pair = request.answered(cert_pem);
        assert_eq!(identity(&pair), who);
        sampan_tls::Credentials::new(&authority.ca_pem(), &pair).unwrap();
        assert!(authority.sign_client(&who, "rubbish").is_err());
        let more = Identity {
            groups: vec!["devs".to_owned(), "ops".to_owned()],
            ..who
        };
        let request = sampan_tls::Request::new().unwrap().csr_pem;
        let error = authority.sign_client(&more, &request).err().unwrap().to_string();
        assert!(error.contains("2 groups"), "no group is lost in silence: {error}");
    }

    #[test]
    fn no_node_has_a_servers_name() {
        let authority = Authority::make("one").unwrap();
        for name in [sampan_api::SERVERS_HOST, "s1.member.sampan"] {
            let error = authority.issue_node(name, &[]).err().unwrap().to_string();
            assert!(error.contains("are reserved for servers"), "{error}");
        }
    }

    #[test]
    fn half_or_mixed_files_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("ca.key");
        Authority::open(dir.path(), "one").unwrap();
        let other = tempfile::tempdir().unwrap();
        Authority::open(other.path(), "two").unwrap();
        std::fs::copy(other.path().join("ca.key"), &key).unwrap();
        let error = Authority::open(dir.path(), "one").err().unwrap();
        assert!(
            matches!(&error, PkiError::Damaged { path, .. } if *path == key),
            "{error}"
        );
        std::fs::write(&key, "rubbish").unwrap();
        assert!(matches!(
            Authority::open(dir.path(), "one"),
            Err(PkiError::Damaged { .. })
        ));
        std::fs::remove_file(&key).unwrap();
        assert!(matches!(Authority::open(dir.path(), "one"), Err(PkiError::Half { .. })));
    }
}
