//! The identity in a client certificate: the subject's common name is the user, its organisations are the groups.
use super::Validity;
use rustls_pki_types::CertificateDer;
use sampan_api::views::UserInfo;
use sampan_tls::Lineage;
pub use sampan_tls::NODE_PREFIX;
use std::{collections::BTreeMap, sync::Arc};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate, X509Name};

/// The administrators' group, with all rights.
pub const MASTERS: &str = "system:masters";
/// The group of all authenticated callers.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The node agents' group.
pub const NODES: &str = "system:nodes";

/// Prefix of a server's user name, before the member's name.
pub const SERVER_PREFIX: &str = "system:server:";

/// The start of the comment in a certificate that was issued for a CertificateSigningRequest, before the request's uid.
pub(super) const REQUEST_COMMENT: &str = "CertificateSigningRequest ";
/// The key of that uid in [`Identity::extra`].
const REQUEST_UID: &str = "sampan.dev/certificate-signing-request-uid";

/// The OID of the attribute of a subject in which Kubernetes has the user's uid.
const UID_ATTRIBUTE: &str = "1.3.6.1.4.1.57683.2";

/// Larger certificates are refused.
const MAX_CERTIFICATE: usize = 16 << 10;
const MAX_NAME: usize = 320;
const MAX_GROUPS: usize = 32;

/// The user and groups of a caller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub user: String,
    pub groups: Vec<String>,
    /// Tells the user from an earlier one of the same name; most certificates have none.
    pub uid: String,
    /// Further facts about the credential, such as the pod that a token is bound to.
    pub extra: BTreeMap<String, Vec<String>>,
    /// That of the caller's certificate.
    pub lineage: Lineage,
    /// The end of the caller's bearer token; none for a certificate.
    pub token: Option<Arc<Validity>>,
    /// True if the user could administer the cluster when the call began.
    pub is_admin: bool,
    /// True if the call is made for a request to the Kubernetes API.
    pub is_rest: bool,
}

/// Why a certificate contains no valid identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("the client certificate has {0} bytes, and {MAX_CERTIFICATE} are the limit")]
    TooLarge(usize),
    #[error("the client certificate cannot be read")]
    Unreadable,
    #[error("the client certificate's subject must have one common name, the user, of 1 to {MAX_NAME} bytes")]
    NoUser,
    #[error("the client certificate's subject has an invalid group (organisation), or more than {MAX_GROUPS}")]
    Groups,
    #[error("the client certificate's subject has an invalid uid, or several")]
    Uid,
}

impl Identity {
    pub fn new(user: String, groups: Vec<String>) -> Self {
        Identity {
            user,
            groups,
            ..Identity::default()
        }
    }

    /// Reads the identity from a peer's certificate. TLS has verified that the cluster's authority issued it.
    ///
    /// # Errors
    /// If it contains no valid identity.
    pub fn of_certificate(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        Identity::with_expiry(certificate).map(|(who, _)| who)
    }

    /// Like [`Identity::of_certificate`], with the end of the certificate in seconds since the Unix epoch.
    pub(crate) fn with_expiry(certificate: &CertificateDer<'_>) -> Result<(Self, i64), IdentityError> {
        if certificate.len() > MAX_CERTIFICATE {
            return Err(IdentityError::TooLarge(certificate.len()));
        }
        let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| IdentityError::Unreadable)?;
        let mut who = Identity::of_subject(certificate.subject())?;
        for extension in certificate.extensions() {
            if let ParsedExtension::NsCertComment(comment) = extension.parsed_extension()
                && let Some(uid) = comment.strip_prefix(REQUEST_COMMENT)
            {
                who.extra.insert(REQUEST_UID.to_owned(), vec![uid.to_owned()]);
            }
        }
        let names = certificate
            .subject_alternative_name()
            .map_err(|_| IdentityError::Unreadable)?;
        let lineage = names
            .iter()
            .flat_map(|found| &found.value.general_names)
            .find_map(|name| match name {
                GeneralName::URI(uri) => Lineage::of_uri(uri),
                _ => None,
            });
        who.lineage = lineage.unwrap_or_default();
        Ok((who, certificate.validity().not_after.timestamp()))
    }

    pub(super) fn of_subject(subject: &X509Name<'_>) -> Result<Self, IdentityError> {
        let text = |text: &str| (1..=MAX_NAME).contains(&text.len()).then(|| text.to_owned());
        let mut names = subject.iter_common_name();
        let user = match (names.next(), names.next()) {
            (Some(name), None) => name.as_str().ok().and_then(text).ok_or(IdentityError::NoUser)?,
            _ => return Err(IdentityError::NoUser),
        };
        let mut uids = subject
            .iter_attributes()
            .filter(|one| one.attr_type().to_id_string() == UID_ATTRIBUTE);
        let uid = match (uids.next(), uids.next()) {
            (None, _) => String::new(),
            (Some(uid), None) => uid.as_str().ok().and_then(text).ok_or(IdentityError::Uid)?,
            _ => return Err(IdentityError::Uid),
        };
        let groups = subject.iter_organization().take(MAX_GROUPS + 1);
        let groups: Option<Vec<String>> = groups.map(|group| group.as_str().ok().and_then(text)).collect();
        match groups {
            Some(groups) if groups.len() <= MAX_GROUPS => Ok(Identity {
                uid,
                ..Identity::new(user, groups)
            }),
            _ => Err(IdentityError::Groups),
        }
    }

    /// Returns Kubernetes' UserInfo as JSON.
    pub fn user_info(&self) -> serde_json::Value {
        let mut info = serde_json::json!({UserInfo::USERNAME: self.user, UserInfo::GROUPS: self.groups});
        if !self.uid.is_empty() {
            info[UserInfo::UID] = self.uid.as_str().into();
        }
        if !self.extra.is_empty() {
            info[UserInfo::EXTRA] = serde_json::json!(self.extra);
        }
        info
    }

    /// Returns whether the certificate was issued for a CertificateSigningRequest, and so for the approved time alone.
    pub fn is_by_request(&self) -> bool {
        self.extra.contains_key(REQUEST_UID)
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|known| known == group)
    }

    /// The name of the node, if this is a node agent.
    pub fn node(&self) -> Option<&str> {
        let name = self.user.strip_prefix(NODE_PREFIX)?;
        (self.is_in(NODES) && !name.is_empty()).then_some(name)
    }

    /// The name of the server, if this is one.
    pub fn server(&self) -> Option<&str> {
        let name = self.user.strip_prefix(SERVER_PREFIX)?;
        (self.is_in(MASTERS) && !name.is_empty()).then_some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_group_makes_a_node() {
        let who = |groups: &[&str]| Identity {
            user: "system:node:n1".to_owned(),
            groups: groups.iter().map(|group| (*group).to_owned()).collect(),
            ..Identity::default()
        };
        assert_eq!(who(&[NODES]).node(), Some("n1"));
        assert_eq!(who(&[]).node(), None);
        assert!(!who(&[NODES]).is_in(MASTERS));
    }

    #[test]
    fn a_subject_can_have_a_uid() {
        let mut params = rcgen::CertificateParams::default();
        let attribute = rcgen::DnType::from_oid(&[1, 3, 6, 1, 4, 1, 57683, 2]);
        params.distinguished_name.push(attribute, "42");
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(Identity::of_certificate(certificate.der()).unwrap().uid, "42");
    }

    #[test]
    fn an_invalid_certificate_has_no_identity() {
        let read = |bytes: &[u8]| Identity::of_certificate(&CertificateDer::from(bytes.to_vec()));
        assert_eq!(read(b""), Err(IdentityError::Unreadable));
        assert_eq!(read(b"rubbish"), Err(IdentityError::Unreadable));
        assert_eq!(read(&[0x30; 20_000]), Err(IdentityError::TooLarge(20_000)));
    }
}
