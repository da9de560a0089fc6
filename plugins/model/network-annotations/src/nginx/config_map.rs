//! The ConfigMap of ingress-nginx, whose settings apply to all Ingresses of that controller. The proxy does not read it:
//! <https://kubernetes.github.io/ingress-nginx/user-guide/nginx-configuration/configmap/>.
use super::PREFIX;
use crate::{Meaning, has_any, ingress, is_off};
use object_views::IngressClassSpec;
use serde_json::Value;
use std::collections::BTreeMap;

/// This annotation closes an Ingress, and its value names the cause. It has that effect since its name is that of a restriction.
pub const BLOCKED_BY: &str = "ingress.sampan.dev/blocked-by";

const ALLOW_LISTS: [&str; 2] = ["whitelist-source-range", "allowlist-source-range"];

/// The keys that an annotation of the same name replaces.
const INHERITED: [&str; 10] = [
    "ssl-redirect",
    "force-ssl-redirect",
    "proxy-body-size",
    "proxy-read-timeout",
    "proxy-send-timeout",
    "proxy-connect-timeout",
    "proxy-request-buffering",
    ALLOW_LISTS[0],
    ALLOW_LISTS[1],
    "denylist-source-range",
];

const LOGIN: &str = "global-auth-url";

/// The beginnings of keys that have the word of a restriction, and refuse no request by themselves.
#[rustfmt::skip]
const HARMLESS: &[&str] = &[
    "global-auth-", "no-auth-locations", "enable-auth-access-log", "allow-snippet-annotations",
    "annotation-value-word-blocklist", "nginx-status-",
];

/// Returns whether a ConfigMap is that of ingress-nginx, by the names and labels that its chart and manifests give it.
pub fn is_of_controller(name: &str, labels: &BTreeMap<String, String>) -> bool {
    let marks = ["app.kubernetes.io/name", "app.kubernetes.io/part-of"].map(|key| labels.get(key));
    let mut texts = marks.into_iter().flatten().map(String::as_str).chain([name]);
    texts.any(|text| has_any(text, &["ingress-nginx", "nginx-ingress"]))
}

/// Returns whether an IngressClass gives Sampan the Ingresses that were written for ingress-nginx.
pub fn is_replacing_class(name: &str, spec: &Value) -> bool {
    name.contains("nginx") && IngressClassSpec::new(spec).controller() == ingress::CONTROLLER
}

pub fn is_inherited(key: &str) -> bool {
    INHERITED.contains(&key)
}

/// Returns whether a setting can refuse requests. Like an annotation, an unknown one is judged by the words in its name.
pub fn restricts(key: &str, value: &str) -> bool {
    match key {
        LOGIN | "bind-address" => !is_off(value),
        // Such a key is a file for a pod.
        _ if key.contains('.') => false,
        _ if HARMLESS.iter().any(|start| key.starts_with(start)) => false,
        _ => ingress::meaning(&format!("{PREFIX}{key}"), value) == Meaning::Restriction,
    }
}

/// Returns the settings in the `data` of a ConfigMap that can refuse requests.
pub fn restrictions(data: &Value) -> impl Iterator<Item = (&str, &str)> {
    let all = data.as_object().into_iter().flatten();
    let all = all.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)));
    all.filter(|(key, value)| restricts(key, value))
}

/// Returns whether an Ingress has its own value for a setting. `has` says whether it has an annotation of ingress-nginx.
pub fn is_overridden(key: &str, has: impl Fn(&str) -> bool) -> bool {
    match key {
        LOGIN => has("auth-url"),
        _ if ALLOW_LISTS.contains(&key) => ALLOW_LISTS.into_iter().any(has),
        _ => is_inherited(key) && has(key),
    }
}

/// Returns the annotations that an Ingress needs to admit no more clients than under ingress-nginx with this `data`.
pub fn missing_annotations(data: &Value, own: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let annotation = |name: &str| own.get(&format!("{PREFIX}{name}")).filter(|value| !value.is_empty());
    let is_exempt = |key: &str| key == LOGIN && annotation("enable-global-auth").is_some_and(|value| is_off(value));
    let applies = |key: &str| !is_exempt(key) && !is_overridden(key, |name| annotation(name).is_some());

    let missing = restrictions(data).filter(|(key, _)| applies(key));
    let annotations = missing.map(|(key, value)| {
        if is_inherited(key) {
            (format!("{PREFIX}{key}"), value.to_owned())
        } else {
            (
                BLOCKED_BY.to_owned(),
                format!("{key} in the ConfigMap of ingress-nginx"),
            )
        }
    });
    annotations.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_setting_that_may_refuse_requests_is_a_restriction() {
        let restricting = "global-auth-url whitelist-source-range denylist-source-range block-cidrs http-snippet \
            enable-modsecurity enable-owasp-modsecurity-crs plugins bind-address enable-future-waf";
        for key in restricting.split(' ') {
            assert!(restricts(key, "x") && !restricts(key, "false"), "{key}");
        }
        let others = "allow-snippet-annotations global-auth-signin use-forwarded-headers proxy-body-size ssl-protocols \
            nginx-status-ipv4-whitelist auth.conf";
        for key in others.split(' ') {
            assert!(!restricts(key, "true"), "{key}");
        }
        assert!(!restricts("whitelist-source-range", "0.0.0.0/0"));
    }

    #[test]
    fn an_ingress_inherits_ranges_and_is_closed_by_other_restrictions() {
        let data = json!({"whitelist-source-range": "10.0.0.0/8", "global-auth-url": "http://login", "hsts": "true"});
        let missing = |own: &[(&str, &str)]| {
            let own = own
                .iter()
                .map(|(name, value)| (format!("{PREFIX}{name}"), value.to_string()));
            missing_annotations(&data, &own.collect())
        };
        let both = missing(&[]);
        assert_eq!(both[&format!("{PREFIX}whitelist-source-range")], "10.0.0.0/8");
        assert_eq!(ingress::meaning(BLOCKED_BY, &both[BLOCKED_BY]), Meaning::Restriction);
        for login in [("auth-url", "http://own"), ("enable-global-auth", "false")] {
            assert!(missing(&[("allowlist-source-range", "192.0.2.0/24"), login]).is_empty());
        }
    }
}
