//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The defaults and exemptions of Pod Security; there is at most one object, named default.
    PodSecurityConfiguration {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The levels of namespaces that lack the labels of Pod Security.
        DEFAULTS defaults: PodSecurityDefaults<'a> = "defaults";
        /// The writes that are not checked, whatever the labels say.
        EXEMPTIONS exemptions: PodSecurityExemptions<'a> = "exemptions";
        /// The kind, PodSecurityConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
    }
}

view! {
    /// The value of each label of Pod Security that a namespace lacks.
    PodSecurityDefaults {
        /// The level whose violations go to the audit log.
        AUDIT audit: &'a str = "audit";
        /// The version of that level: latest, or as in v1.33.
        AUDIT_VERSION audit_version: &'a str = "audit-version";
        /// The level that pods must meet.
        ENFORCE enforce: &'a str = "enforce";
        /// The version of that level: latest, or as in v1.33.
        ENFORCE_VERSION enforce_version: &'a str = "enforce-version";
        /// The level whose violations cause warnings.
        WARN warn: &'a str = "warn";
        /// The version of that level: latest, or as in v1.33.
        WARN_VERSION warn_version: &'a str = "warn-version";
    }
    AUDIT_BASELINE = "baseline";
    AUDIT_PRIVILEGED = "privileged";
    AUDIT_RESTRICTED = "restricted";
    ENFORCE_BASELINE = "baseline";
    ENFORCE_PRIVILEGED = "privileged";
    ENFORCE_RESTRICTED = "restricted";
    WARN_BASELINE = "baseline";
    WARN_PRIVILEGED = "privileged";
    WARN_RESTRICTED = "restricted";
}

view! {
    /// The writes that Pod Security does not check.
    PodSecurityExemptions {
        /// Those in these namespaces.
        NAMESPACES namespaces: List<'a, &'a str> = "namespaces";
        /// Those of pods and templates with these RuntimeClasses.
        RUNTIME_CLASSES runtime_classes: List<'a, &'a str> = "runtimeClasses";
        /// Those of these users; the pods of a workload are written by its controller.
        USERNAMES usernames: List<'a, &'a str> = "usernames";
    }
}
