//! Rules of a pod's host name, `hostAliases` and DNS configuration.
use crate::{
    Causes, FieldValue,
    names::{bad_dns_label, bad_name, is_dns_label},
};
use sampan_api::{
    is_name,
    views::{PodDNSConfig, PodDNSConfigOption, PodSpec},
};

/// Limits of resolvers: name servers, search domains, and the length of all search domains.
const MAX_NAME_SERVERS: usize = 3;
const MAX_SEARCH_DOMAINS: usize = 32;
const MAX_SEARCH_BYTES: usize = 2048;

/// Longest host name in Linux.
const MAX_HOSTNAME: usize = 64;

/// Checks a pod's spec; `path` is its position in the object.
pub(super) fn hosts(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    for (field, text, what) in [
        (PodSpec::HOSTNAME, spec.hostname(), "host name"),
        (PodSpec::SUBDOMAIN, spec.subdomain(), "subdomain"),
    ] {
        if !text.is_empty() && !is_dns_label(text) {
            causes.add(format!("{path}.{field}"), bad_dns_label(text, what));
        }
    }

    for (at, alias) in spec.host_aliases().iter().enumerate() {
        let at = format!("{path}.hostAliases[{at}]");
        causes.address(format_args!("{at}.ip"), alias.ip());
        for (number, name) in alias.hostnames().iter().enumerate() {
            causes.name(format_args!("{at}.hostnames[{number}]"), name);
        }
    }

    name_servers(path, spec, causes);
    search_domains(path, spec.dns_config(), causes);
    for (number, option) in spec.dns_config().options().iter().enumerate() {
        let at = format_args!("{path}.dnsConfig.options[{number}]");
        causes.required(at, option.json(), &[PodDNSConfigOption::NAME.name]);
    }
}

/// Checks `hostnameOverride`.
pub(super) fn hostname_override(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let Some(name) = spec.hostname_override().filter(|name| !name.is_empty()) else {
        return;
    };
    let at = format_args!("{path}.hostnameOverride");

    for (other, is_true) in [
        (
            PodSpec::SET_HOSTNAME_AS_FQDN.name,
            spec.set_hostname_as_fqdn() == Some(true),
        ),
        (PodSpec::HOST_NETWORK.name, spec.host_network()),
    ] {
        if is_true {
            causes.add(at, format!("Forbidden: may not be specified when {other} is true"));
        }
    }

    if name.len() > MAX_HOSTNAME {
        causes.add(at, format!("Too long: may not be more than {MAX_HOSTNAME} bytes"));
    }
    causes.name(at, name);
}

fn name_servers(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let at = format_args!("{path}.dnsConfig.nameservers");
    let servers = spec.dns_config().nameservers();

    if spec.dns_policy() == PodSpec::DNS_POLICY_NONE && servers.is_empty() {
        causes.add(at, "required where dnsPolicy is None: at least one address");
    }
    if servers.len() > MAX_NAME_SERVERS {
        let message = format!("{} are too many: {MAX_NAME_SERVERS} at most", servers.len());
        causes.add(at, message);
    }

    for (number, server) in servers.iter().enumerate() {
        causes.address(format_args!("{at}[{number}]"), server);
    }
}

fn search_domains(path: &str, config: PodDNSConfig<'_>, causes: &mut Causes) {
    let at = format_args!("{path}.dnsConfig.searches");
    let searches: Vec<&str> = config.searches().json().strings().collect();

    if searches.len() > MAX_SEARCH_DOMAINS {
        let message = format!("{} are too many: {MAX_SEARCH_DOMAINS} at most", searches.len());
        causes.add(at, message);
    }

    let length = searches.join(" ").len();
    if length > MAX_SEARCH_BYTES {
        let message =
            format!("{length} characters with the spaces between them are too many: {MAX_SEARCH_BYTES} at most");
        causes.add(at, message);
    }

    for (number, search) in searches.iter().enumerate().filter(|(_, search)| !is_search(search)) {
        causes.add(format_args!("{at}[{number}]"), bad_name(search));
    }
}

/// Returns true for a valid search domain: the root, or a name with an optional last dot. Underscores are allowed, as
/// in the names of SRV records.
fn is_search(search: &str) -> bool {
    search == "." || is_name(&search.strip_suffix('.').unwrap_or(search).replace('_', "x"))
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    /// Returns the wrong fields, as paths within the spec, with their messages.
    fn wrong(more: &Value) -> Vec<(String, String)> {
        let mut spec = json!({"containers": [{"name": "c", "image": "i"}]});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec});
        let causes = manifest(pod.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        let short = |field: String| field.strip_prefix("spec.").unwrap().to_owned();
        causes
            .into_iter()
            .map(|cause| (short(cause.field), cause.message))
            .collect()
    }

    fn all(cases: &[(Value, &str, &str)]) {
        for (more, field, expected) in cases {
            let wrong = wrong(more);
            let [(at, message)] = &wrong[..] else {
                panic!("{more}: {wrong:?}")
            };
            assert!(at == field && message.contains(expected), "{more}: {at}: {message}");
        }
    }

    #[test]
    fn valid_specs_are_accepted() {
        let most = vec!["a.example"; 32];
        for more in [
            json!({"hostname": "db-0", "subdomain": "db", "setHostnameAsFQDN": true}),
            json!({"hostname": "", "subdomain": ""}),
            json!({"hostAliases": [{"ip": "192.0.2.1", "hostnames": ["a", "a.example"]}, {"ip": "fd42::1"}]}),
            json!({"dnsPolicy": "None", "dnsConfig": {"nameservers": ["192.0.2.1", "fd42::1", "192.0.2.2"]}}),
            json!({"dnsPolicy": "ClusterFirstWithHostNet", "hostNetwork": true}),
            json!({"dnsConfig": {"searches": most, "options": [{"name": "ndots", "value": "2"}, {"name": "edns0"}]}}),
            json!({"dnsConfig": {"searches": [".", "example.org.", "_tcp.example.org"]}}),
        ] {
            assert_eq!(wrong(&more), [], "{more}");
        }
    }

    #[test]
    fn host_names_must_be_dns_labels() {
        all(&[
            (
                json!({"hostname": "Not_Good"}),
                "hostname",
                "\"Not_Good\" is not a valid host name: lower-case letters",
            ),
            (json!({"hostname": "a.b"}), "hostname", "63 at most"),
            (
                json!({"subdomain": "Not_Good"}),
                "subdomain",
                "\"Not_Good\" is not a valid subdomain",
            ),
            (
                json!({"hostAliases": [{"ip": "nope", "hostnames": ["a"]}]}),
                "hostAliases[0].ip",
                "\"nope\" is not an address",
            ),
            (
                json!({"hostAliases": [{"ip": "::1"}, {"ip": "::1", "hostnames": ["a", "a b"]}]}),
                "hostAliases[1].hostnames[1]",
                "\"a b\" is not a valid name",
            ),
        ]);
    }

    #[test]
    fn dns_configurations_stay_within_the_limits_of_resolvers() {
        let config = |config: Value| json!({ "dnsConfig": config });
        let long: Vec<String> = (0..30)
            .map(|number| format!("{}{number:02}", "a.".repeat(34)))
            .collect();
        all(&[
            (
                json!({"dnsPolicy": "Whatever"}),
                "dnsPolicy",
                "is not one of ClusterFirst, ClusterFirstWithHostNet, Default, None",
            ),
            (
                json!({"dnsPolicy": "None"}),
                "dnsConfig.nameservers",
                "required where dnsPolicy is None",
            ),
            (
                json!({"dnsPolicy": "None", "dnsConfig": {"nameservers": []}}),
                "dnsConfig.nameservers",
                "at least one",
            ),
            (
                config(json!({"nameservers": ["192.0.2.1", "1.1.1"]})),
                "dnsConfig.nameservers[1]",
                "\"1.1.1\" is not an address",
            ),
            (
                config(json!({"nameservers": ["192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"]})),
                "dnsConfig.nameservers",
                "4 are too many: 3 at most",
            ),
            (
                config(json!({"searches": vec!["a"; 33]})),
                "dnsConfig.searches",
                "33 are too many: 32 at most",
            ),
            (config(json!({"searches": long})), "dnsConfig.searches", "2048 at most"),
            (
                config(json!({"searches": ["a", "b c"]})),
                "dnsConfig.searches[1]",
                "\"b c\" is not a valid name",
            ),
            (
                config(json!({"options": [{"value": "2"}]})),
                "dnsConfig.options[0].name",
                "required",
            ),
        ]);
    }
}
