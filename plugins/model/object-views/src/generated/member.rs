//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A server of the cluster.
    Member {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Member.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// How the others reach the server, and what it may do.
        SPEC spec: MemberSpec<'a> = "spec";
        /// What the server reports of itself.
        STATUS status: MemberStatus<'a> = "status";
    }
}

view! {
    /// What all servers must agree on; there is one object, named cluster.
    Cluster {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Cluster.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The observed state, which the cluster sets.
        STATUS status: ClusterStatus<'a> = "status";
    }
}

view! {
    /// Lets machines join the cluster; the object has only the digest of the secret.
    Token {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Token.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Who may join with the token, and until when.
        SPEC spec: TokenSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: TokenStatus<'a> = "status";
    }
}

view! {
    /// How a server is reached, and what it may do.
    MemberSpec {
        /// The server's address for the others, as in 192.0.2.1:7443.
        ADDRESS address: &'a str = "address";
        /// The server's number in Raft.
        ID id: i64 = "id";
        /// The range of IPv4 addresses for pods, if the server's machine is also a node.
        POD_CIDR pod_cidr: &'a str = "podCIDR";
        /// The ranges of addresses for such pods, one of each IP family.
        POD_CIDRS pod_cidrs: List<'a, &'a str> = "podCIDRs";
        /// Whether the server has no vote until it is promoted.
        STANDBY standby: Option<bool> = "standby";
    }
}

view! {
    /// The observed state of a server.
    MemberStatus {
        /// Why it cannot write its audit log.
        AUDIT_PROBLEM audit_problem: &'a str = "auditProblem";
        /// The encryption of its log and checkpoints.
        ENCRYPTION encryption: MemberEncryption<'a> = "encryption";
        /// The ids of the shared keys that it holds.
        KEYS keys: List<'a, &'a str> = "keys";
        /// The address of its Kubernetes API, as in 192.0.2.1:6443; absent if it serves none.
        KUBE_API kube_api: &'a str = "kubeAPI";
        /// The highest level of features that its build understands.
        LEVEL level: Option<i64> = "level";
        /// The names of its flags that protect something. A restore on a new machine asks for them.
        PROTECTIONS protections: List<'a, &'a str> = "protections";
        /// Whether the node of the same name runs in the server's process.
        RUNS_AGENT runs_agent: Option<bool> = "runsAgent";
        /// Set by the leader while the server does not follow it or has a full disk.
        UNAVAILABLE unavailable: Option<bool> = "unavailable";
        /// The version of its build.
        VERSION version: &'a str = "version";
    }
}

builder! {
    MemberStatusBuilder of MemberStatus {
        audit_problem: String = "auditProblem";
        encryption: MemberEncryptionBuilder = "encryption";
        keys: [String] = "keys";
        kube_api: String = "kubeAPI";
        level: i64 = "level";
        protections: [String] = "protections";
        runs_agent: bool = "runsAgent";
        unavailable: bool = "unavailable";
        version: String = "version";
    }
}

view! {
    /// The encryption of a server's log and checkpoints.
    MemberEncryption {
        /// The id of the key of new files, or none.
        KEY key: &'a str = "key";
        /// The file with that key.
        KEY_FILE key_file: &'a str = "keyFile";
        /// Why the server cannot complete the change of its key.
        PROBLEM problem: &'a str = "problem";
        /// The id of a key, or none, that the server was asked to stop using; absent once it has.
        RETIRE retire: &'a str = "retire";
        /// Whether some files do not have that key yet.
        REWRITING rewriting: Option<bool> = "rewriting";
    }
}

builder! {
    MemberEncryptionBuilder of MemberEncryption {
        key: String = "key";
        key_file: String = "keyFile";
        problem: String = "problem";
        retire: String = "retire";
        rewriting: bool = "rewriting";
    }
}

view! {
    /// A key that verifies the tokens of ServiceAccounts.
    TokenKey {
        /// Its id in tokens and in the key set.
        KEY_ID key_id: &'a str = "keyID";
        /// The point on P-256, in base64url.
        PUBLIC_KEY public_key: &'a str = "publicKey";
        /// The id of the private key, as long as it signs.
        SHARED_KEY shared_key: &'a str = "sharedKey";
        /// When its tokens stop being accepted.
        UNTIL until: Option<&'a str> = "until";
    }
}

builder! {
    TokenKeyBuilder of TokenKey {
        key_id: String = "keyID";
        public_key: String = "publicKey";
        shared_key: String = "sharedKey";
        until: String = "until";
    }
}

view! {
    /// The observed state of the cluster.
    ClusterStatus {
        /// The last rotation of the certificate authority.
        AUTHORITY authority: AuthorityRotation<'a> = "authority";
        /// Whether the objects that older servers stored have got their defaults.
        DEFAULTS defaults: Option<bool> = "defaults";
        /// How many machines have joined with a token.
        JOINED joined: Option<i64> = "joined";
        /// The purposes of the keys that the servers share, by their ids.
        KEYS keys: Map<'a, &'a str> = "keys";
        /// The level of features in force, which all servers understand.
        LEVEL level: Option<i64> = "level";
        /// The cluster's ranges of addresses; absent if they are the default ones.
        RANGES ranges: ClusterRanges<'a> = "ranges";
        /// The keys of tokens, of which the first signs; absent while the authority's key does.
        TOKEN_KEYS token_keys: List<'a, TokenKey<'a>> = "tokenKeys";
        /// Has no effect; clusters that began below level 12 may have it.
        UNCHECKED_PODS_UNTIL unchecked_pods_until: &'a str = "uncheckedPodsUntil";
    }
}

builder! {
    ClusterStatusBuilder of ClusterStatus {
        authority: AuthorityRotationBuilder = "authority";
        defaults: bool = "defaults";
        joined: i64 = "joined";
        keys: Value = "keys";
        level: i64 = "level";
        ranges: ClusterRangesBuilder = "ranges";
        token_keys: [TokenKeyBuilder] = "tokenKeys";
        unchecked_pods_until: String = "uncheckedPodsUntil";
    }
}

view! {
    /// A rotation of the certificate authority.
    AuthorityRotation {
        /// The new authority's certificate in PEM.
        CERTIFICATE certificate: &'a str = "certificate";
        /// The new authority and earlier ones, each signed by its predecessor, in PEM.
        CROSS_SIGNED cross_signed: &'a str = "crossSigned";
        /// The id under which the servers share the new key.
        KEY key: &'a str = "key";
        /// The fingerprint of the old authority.
        REPLACES replaces: &'a str = "replaces";
        /// Sharing, Trusting, Issuing, Switching, Retiring or Done.
        STEP step: &'a str = "step";
        /// The id of the key that signed tokens when the rotation began.
        TOKEN_KEY token_key: &'a str = "tokenKey";
        /// From when new pods trust both authorities, in milliseconds since the Unix epoch.
        TRUSTED_SINCE trusted_since: Option<i64> = "trustedSince";
    }
}

builder! {
    AuthorityRotationBuilder of AuthorityRotation {
        certificate: String = "certificate";
        cross_signed: String = "crossSigned";
        key: String = "key";
        replaces: String = "replaces";
        step: String = "step";
        token_key: String = "tokenKey";
        trusted_since: i64 = "trustedSince";
    }
}

view! {
    /// The cluster's ranges of addresses, one of each IP family, separated by a comma.
    ClusterRanges {
        /// The ranges of pods.
        PODS pods: &'a str = "pods";
        /// The ranges of Services.
        SERVICES services: &'a str = "services";
    }
}

builder! {
    ClusterRangesBuilder of ClusterRanges {
        pods: String = "pods";
        services: String = "services";
    }
}

view! {
    /// Who may join with a token, and until when.
    TokenSpec {
        /// A text for users.
        DESCRIPTION description: &'a str = "description";
        /// When the token expires.
        EXPIRATION_TIMESTAMP expiration_timestamp: Option<&'a str> = "expirationTimestamp";
        /// The only node that may join with the token. It keeps its Node object.
        NODE_NAME node_name: &'a str = "nodeName";
        /// Whether machines join as server or as node.
        ROLE role: &'a str = "role";
        /// The digest of the token's secret.
        SECRET_DIGEST secret_digest: &'a str = "secretDigest";
        /// Whether only one machine may join with the token.
        SINGLE_USE single_use: Option<bool> = "singleUse";
    }
}

view! {
    /// The observed state of a Token.
    TokenStatus {
        /// The number of joins before those in usedBy.
        EARLIER_JOINS earlier_joins: Option<i64> = "earlierJoins";
        /// The names of the last 100 machines that have joined with the token.
        USED_BY used_by: List<'a, &'a str> = "usedBy";
    }
}
