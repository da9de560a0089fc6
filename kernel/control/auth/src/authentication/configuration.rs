//! Reads Kubernetes' AuthenticationConfiguration: the providers of ID tokens, and the paths that need no credentials.
use super::oidc::{ALGORITHMS, Mapping, OidcConfig, Rule, UserMapping};
use sampan_expressions::{Environment, Type};
use serde::Deserialize;
use serde_json::Value;
use std::{fmt::Display, sync::Arc};
use url::Url;

/// As in Kubernetes.
const MAX_PROVIDERS: usize = 64;

/// The domains of the extra attributes that the servers set and trust.
const RESERVED_DOMAINS: [&str; 3] = [".k8s.io", ".kubernetes.io", ".sampan.dev"];

#[derive(Clone, Debug, Default)]
pub struct AuthenticationConfig {
    pub providers: Vec<OidcConfig>,
    /// If set, no other path is answered without credentials. Those that are not open by default also need a role.
    pub anonymous_paths: Option<Vec<String>>,
}

#[derive(Debug, thiserror::Error)]
#[error("{field}: {message}")]
pub struct ConfigError {
    /// As in `jwt[0].issuer.url`.
    pub field: String,
    message: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct File {
    api_version: String,
    kind: String,
    jwt: Vec<Provider>,
    anonymous: Option<Anonymous>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Anonymous {
    enabled: bool,
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    path: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Provider {
    issuer: Issuer,
    claim_validation_rules: Vec<RuleSpec>,
    claim_mappings: Mappings,
    user_validation_rules: Vec<RuleSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Issuer {
    url: String,
    #[serde(rename = "discoveryURL")]
    discovery_url: Option<String>,
    certificate_authority: String,
    audiences: Vec<String>,
    audience_match_policy: String,
    egress_selector_type: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct RuleSpec {
    claim: String,
    required_value: String,
    expression: String,
    message: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mappings {
    username: ClaimSource,
    groups: ClaimSource,
    uid: ClaimSource,
    extra: Vec<Extra>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ClaimSource {
    claim: String,
    prefix: Option<String>,
    expression: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Extra {
    key: String,
    value_expression: String,
}

fn wrong(field: impl Display, message: impl Display) -> ConfigError {
    let field = field.to_string();
    let message = message.to_string();
    ConfigError { field, message }
}

pub(super) fn require(holds: bool, field: impl Display, message: &str) -> Result<(), ConfigError> {
    holds.then_some(()).ok_or_else(|| wrong(field, message))
}

impl AuthenticationConfig {
    /// # Errors
    /// With the first field that is unknown or invalid.
    pub fn from_value(document: &Value) -> Result<Self, ConfigError> {
        let file: File =
            serde_path_to_error::deserialize(document).map_err(|error| wrong(error.path(), error.inner()))?;

        let version = file.api_version.strip_prefix("apiserver.config.k8s.io/");
        let is_known = matches!(version, Some("v1" | "v1beta1" | "v1alpha1"));
        require(is_known, "apiVersion", "must be apiserver.config.k8s.io/v1")?;
        require(
            file.kind == "AuthenticationConfiguration",
            "kind",
            "must be AuthenticationConfiguration",
        )?;
        require(file.jwt.len() <= MAX_PROVIDERS, "jwt", "may have 64 providers at most")?;

        let mut config = AuthenticationConfig::default();
        for (at, provider) in file.jwt.into_iter().enumerate() {
            let is_new = config
                .providers
                .iter()
                .all(|other| other.issuer_url != provider.issuer.url);
            let read = require(is_new, "issuer.url", "is that of an earlier provider")
                .and_then(|()| provider.users())
                .and_then(|users| provider.issuer.with(users));
            let within = |error: ConfigError| wrong(format!("jwt[{at}].{}", error.field), error.message);
            config.providers.push(read.map_err(within)?);
        }

        if let Some(Anonymous { enabled, conditions }) = file.anonymous {
            let paths = Vec::from_iter(conditions.into_iter().map(|condition| condition.path));
            require(
                enabled || paths.is_empty(),
                "anonymous.conditions",
                "need enabled: true",
            )?;
            for (at, path) in paths.iter().enumerate() {
                require(
                    path.starts_with('/') && !path.contains('*'),
                    format!("anonymous.conditions[{at}].path"),
                    "must begin with / and have no *: it is matched exactly",
                )?;
            }
            config.anonymous_paths = (!enabled || !paths.is_empty()).then_some(paths);
        }
        Ok(config)
    }
}

impl Issuer {
    fn with(self, users: UserMapping) -> Result<OidcConfig, ConfigError> {
        let is_plain =
            |text: &str| Url::parse(text).is_ok_and(|url| url.scheme() == "https") && !text.contains(['?', '#', '@']);
        let plain = "must be an https URL without user, query and fragment";
        let has_audience = !self.audiences.is_empty() && !self.audiences.contains(&String::new());
        let policy = (self.audience_match_policy.as_str(), self.audiences.len());
        let has_policy = matches!(policy, ("MatchAny", _) | ("", 1));
        let ca_pem = Some(self.certificate_authority).filter(|pem| !pem.is_empty());
        let is_pem = ca_pem
            .as_ref()
            .is_none_or(|pem| !sampan_tls::authorities_in(pem.as_bytes()).is_empty());
        let is_direct = self.egress_selector_type.is_empty();

        for (holds, field, message) in [
            (is_plain(&self.url), "url", plain),
            (
                self.discovery_url.as_deref().is_none_or(is_plain),
                "discoveryURL",
                plain,
            ),
            (has_audience, "audiences", "must name an audience, and no empty one"),
            (has_policy, "audienceMatchPolicy", "must be MatchAny"),
            (is_pem, "certificateAuthority", "must be certificates in PEM"),
            (is_direct, "egressSelectorType", "is not supported: set HTTPS_PROXY"),
        ] {
            require(holds, format!("issuer.{field}"), message)?;
        }

        Ok(OidcConfig {
            issuer_url: self.url,
            discovery_url: self.discovery_url,
            audiences: self.audiences,
            ca_pem,
            users: Arc::new(users),
            algorithms: ALGORITHMS.map(str::to_owned).into(),
        })
    }
}

impl Provider {
    fn users(&self) -> Result<UserMapping, ConfigError> {
        let mappings = &self.claim_mappings;
        let username = "claimMappings.username";
        let mut users = UserMapping {
            username: mappings.username.mapping(username, true)?,
            groups: mappings.groups.mapping("claimMappings.groups", true)?,
            uid: mappings.uid.mapping("claimMappings.uid", false)?,
            ..UserMapping::default()
        };

        require(
            !matches!(users.username, Mapping::None),
            username,
            "needs a claim or an expression",
        )?;
        let why = "reads claims.email, so an expression must check claims.email_verified";
        require(!self.trusts_any_email(), username, why)?;

        for (at, Extra { key, value_expression }) in mappings.extra.iter().enumerate() {
            let field = |name: &str| format!("claimMappings.extra[{at}].{name}");
            let why = "must be DOMAIN/NAME in lower case, outside of k8s.io, kubernetes.io and sampan.dev";
            require(is_extra_key(key), field("key"), why)?;
            require(
                users.extra.iter().all(|(other, _)| other != key),
                field("key"),
                "is repeated",
            )?;
            let mapping = computed(&field("valueExpression"), value_expression)?;
            users.extra.push((key.clone(), mapping));
        }

        for (at, rule) in self.claim_validation_rules.iter().enumerate() {
            if rule.expression.is_empty() && !rule.claim.is_empty() {
                users
                    .required_claims
                    .push((rule.claim.clone(), rule.required_value.clone()));
            } else {
                users
                    .claim_rules
                    .push(rule.compile(&format!("claimValidationRules[{at}]"), "claims")?);
            }
        }

        for (at, rule) in self.user_validation_rules.iter().enumerate() {
            users
                .user_rules
                .push(rule.compile(&format!("userValidationRules[{at}]"), "user")?);
        }
        Ok(users)
    }

    /// Returns whether the user's name is computed from an address that anybody could have entered at the provider.
    fn trusts_any_email(&self) -> bool {
        let username = &self.claim_mappings.username.expression;
        let rules = self.claim_validation_rules.iter().map(|rule| &rule.expression);
        let extra = self.claim_mappings.extra.iter().map(|extra| &extra.value_expression);
        let mut words = username.split(|c: char| !c.is_alphanumeric() && !"._?".contains(c));
        words.any(|word| word.replace('?', "").split('.').take(2).eq(["claims", "email"]))
            && !rules
                .chain(extra)
                .chain([username])
                .any(|text| text.contains("email_verified"))
    }
}

fn is_extra_key(key: &str) -> bool {
    let (domain, name) = key.split_once('/').unwrap_or_default();
    let is_reserved = RESERVED_DOMAINS.iter().any(|end| format!(".{domain}").ends_with(end));
    sampan_api::is_name(domain) && !is_reserved && !name.is_empty() && name == name.to_lowercase()
}

fn computed(field: &str, source: &str) -> Result<Mapping, ConfigError> {
    let compiled = Environment::default().variable("claims", Type::Dyn).compile(source);
    Ok(Mapping::Expression(
        compiled.map_err(|error| wrong(field, error))?.into(),
    ))
}

impl ClaimSource {
    fn mapping(&self, field: &str, needs_prefix: bool) -> Result<Mapping, ConfigError> {
        match (self.claim.as_str(), self.expression.as_str(), &self.prefix) {
            ("", "", _) => Ok(Mapping::None),
            ("", source, None) => computed(&format!("{field}.expression"), source),
            (_, "", None) if needs_prefix => Err(wrong(field, "needs a prefix beside its claim; it may be \"\"")),
            (name, "", prefix) => Ok(Mapping::Claim {
                name: name.to_owned(),
                prefix: prefix.clone().unwrap_or_default(),
            }),
            _ => Err(wrong(field, "cannot have a claim or a prefix beside its expression")),
        }
    }
}

impl RuleSpec {
    fn compile(&self, field: &str, variable: &str) -> Result<Rule, ConfigError> {
        let is_alone = self.claim.is_empty() && self.required_value.is_empty() && !self.expression.is_empty();
        require(is_alone, field, "needs an expression, without claim and requiredValue")?;
        let compiled = Environment::default()
            .variable(variable, Type::Dyn)
            .compile_bool(&self.expression);
        let condition = compiled.map_err(|error| wrong(format!("{field}.expression"), error))?;
        Ok(Rule(condition, self.message.as_deref().unwrap_or(field).to_owned()))
    }
}

#[cfg(test)]
mod tests;
