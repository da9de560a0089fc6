//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The authority from which Ingresses and Gateways get their certificates; there is at most one object, named default.
    AcmeConfiguration {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, AcmeConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The authority, to whose terms of service this object agrees.
        SPEC spec: AcmeConfigurationSpec<'a> = "spec";
        /// The account, and the challenges that the nodes answer.
        STATUS status: AcmeConfigurationStatus<'a> = "status";
    }
}

view! {
    /// An authority that speaks ACME.
    AcmeConfigurationSpec {
        /// The certificates in PEM that verify the directory's server, in place of those that the servers' machines trust.
        CA_BUNDLE ca_bundle: &'a str = "caBundle";
        /// The HTTPS address of the authority's directory.
        DIRECTORY directory: &'a str = "directory";
        /// The address at which the authority reaches the administrators.
        EMAIL email: &'a str = "email";
        /// With Enabled, the default, the leader requests each host before it orders; Disabled suits a cluster that cannot reach its own public address.
        SELF_CHECK self_check: &'a str = "selfCheck";
    }
    SELF_CHECK_DISABLED = "Disabled";
    SELF_CHECK_ENABLED = "Enabled";
}

view! {
    /// The state of the account.
    AcmeConfigurationStatus {
        /// The URL of the account.
        ACCOUNT account: &'a str = "account";
        /// The challenges of the orders in progress.
        CHALLENGES challenges: List<'a, AcmeChallenge<'a>> = "challenges";
        /// Why the cluster has no account.
        MESSAGE message: &'a str = "message";
        /// The generation of the spec that the account or the message is for.
        OBSERVED_GENERATION observed_generation: Option<i64> = "observedGeneration";
    }
}

view! {
    /// A request below /.well-known/acme-challenge/ that the proxies answer themselves.
    AcmeChallenge {
        /// The body of the response.
        ANSWER answer: &'a str = "answer";
        /// The Gateways, as NAMESPACE/NAME, whose listeners answer besides the port for Ingresses.
        GATEWAYS gateways: List<'a, &'a str> = "gateways";
        /// The host of the request.
        HOST host: &'a str = "host";
        /// The Secret that the certificate is for, as NAMESPACE/NAME.
        SECRET secret: &'a str = "secret";
        /// The last segment of the path.
        TOKEN token: &'a str = "token";
    }
}

view! {
    /// The record of a certificate for a Secret that an Ingress or a Gateway names. The servers write it.
    AcmeCertificate {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Why the last attempt has failed.
        FAILURE failure: AcmeFailure<'a> = "failure";
        /// The hosts for which a certificate is wanted.
        HOSTS hosts: List<'a, &'a str> = "hosts";
        /// The latest certificate that the servers have put into the Secret.
        ISSUED issued: AcmeIssuedCertificate<'a> = "issued";
        /// The kind, AcmeCertificate.
        KIND kind: &'a str = "kind";
        /// The cause of the phase, and of hosts that get no certificate.
        MESSAGE message: &'a str = "message";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Issuing, Ready, Renewing, Failed, RenewalFailed, Refused or Unused.
        PHASE phase: &'a str = "phase";
        /// The name of the Secret.
        SECRET_NAME secret_name: &'a str = "secretName";
        /// The namespace of the Secret.
        SECRET_NAMESPACE secret_namespace: &'a str = "secretNamespace";
    }
}

view! {
    /// The attempts that have failed in a row.
    AcmeFailure {
        /// Their number.
        ATTEMPTS attempts: Option<i64> = "attempts";
        /// The cause of the last one.
        MESSAGE message: &'a str = "message";
        /// When the next one is due.
        RETRY_AT retry_at: Option<&'a str> = "retryAt";
        /// A digest of the hosts and the settings. If they change, the next attempt is due at once.
        SUBJECT subject: &'a str = "subject";
    }
}

view! {
    /// A certificate of the authority.
    AcmeIssuedCertificate {
        /// When the authority is asked again for the time of the renewal.
        ASK_AT ask_at: Option<&'a str> = "askAt";
        /// The digest of tls.crt, by which the servers know their own Secret.
        DIGEST digest: &'a str = "digest";
        /// The directory of the authority.
        DIRECTORY directory: &'a str = "directory";
        /// The hosts that it names.
        HOSTS hosts: List<'a, &'a str> = "hosts";
        /// Its identifier for renewal information, as in RFC 9773.
        ID id: &'a str = "id";
        /// When it expires.
        NOT_AFTER not_after: Option<&'a str> = "notAfter";
        /// When it is renewed.
        RENEW_AT renew_at: Option<&'a str> = "renewAt";
    }
}
