//! Reads the flags and the ConfigMap of ingress-nginx:
//! <https://kubernetes.github.io/ingress-nginx/user-guide/cli-arguments/>.
use super::{
    controller::{Controller, Setting},
    exposure::Ports,
};
use crate::import::{
    item::Fate,
    plan::{ImportPlan, Section},
    rules::{allow_list::AllowList, programs::INGRESS_NGINX},
};
use network_annotations::nginx::config_map::{is_inherited, is_overridden, restricts};
use sampan_api::views::IngressClassSpec;
use std::collections::BTreeMap;

const TRANSLATED_FLAGS: AllowList = AllowList(
    "configmap controller-class ingress-class ingress-class-by-name watch-ingress-without-class default-ssl-certificate",
);

/// The ports of `tcp-services-configmap` are reported with the controller's Service.
const HARMLESS_FLAGS: AllowList = AllowList(
    "publish-* election-* disable-leader-election update-status* status-* report-* validating-webhook* disable-full-test \
     enable-metrics metrics-* *-buckets bucket-factor exclude-socket-metrics monitor-max-batch-size health* profil* sync-* \
     *shutdown-grace-period dynamic-configuration-retries disable-sync-events enable-topology-aware-routing v logtostderr \
     maxmind-* default-backend-service default-server-port tcp-services-configmap udp-services-configmap \
     enable-ssl-passthrough ssl-passthrough-proxy-port enable-annotation-validation http-port=80 http-port=8080 https-port=443 \
     https-port=8443 annotations-prefix=nginx.ingress.kubernetes.io",
);

const HARMLESS_KEYS: AllowList = AllowList(
    "allow-snippet-annotations annotations-risk-level allow-cross-namespace-resources allow-backend-server-header server-tokens \
     *access-log *log-path access-log-params enable-access-log-for-default-backend log-format-* error-log-level *syslog syslog-* \
     worker-* max-worker-* enable-multi-accept reuse-port *hash-bucket-size *hash-max-size keep-alive* upstream-keepalive-* \
     use-gzip gzip-* enable-brotli brotli-* use-http2 http2-max-concurrent-streams hsts* ssl-session-* ssl-buffer-size enable-ocsp \
     proxy-buffer* proxy-busy-buffers-size proxy-next-upstream* proxy-http-version client-body-buffer-size load-balance \
     enable-opentelemetry opentelemetry-* otlp-* otel-* generate-request-id nginx-status-* enable-underscores-in-headers \
     http-redirect-code limit-req-status-code limit-conn-status-code strict-validate-path-type=false \
     use-forwarded-headers=false use-proxy-protocol=false enable-real-ip=false",
);

const ALLOW_LISTS: [&str; 2] = ["whitelist-source-range", "allowlist-source-range"];

pub fn read(plan: &mut ImportPlan, controller: &mut Controller, ports: Option<&Ports>) {
    let unknown = controller
        .arguments
        .iter()
        .filter(|flag| !TRANSLATED_FLAGS.has(&flag.name, &flag.value) && !HARMLESS_FLAGS.has(&flag.name, &flag.value));
    for name in Vec::from_iter(unknown.map(|flag| flag.name.clone())) {
        controller.unknown(&name);
    }

    read_classes(plan, controller);
    controller.certificate = reference(plan, controller, "default-ssl-certificate");

    let mut settings = BTreeMap::from([("proxy-body-size".to_owned(), "1m".to_owned())]);
    settings.extend(read_config_map(plan, controller));
    // The proxy redirects the hosts with TLS anyway. With this annotation it would also redirect the others.
    settings.retain(|name, value| name != "ssl-redirect" || value == "false");
    if ports.is_some_and(|ports| !ports.contains_key(&80)) {
        settings.retain(|name, _| !name.ends_with("ssl-redirect"));
        controller.force_https();
    }
    for (name, value) in settings {
        let rivals = ALLOW_LISTS.into_iter().chain([name.as_str()]);
        let unless = rivals.filter(|rival| is_overridden(&name, |other| other == *rival));
        let unless = unless.map(str::to_owned).collect();
        controller.settings.push(Setting { name, value, unless });
    }
}

fn read_classes(plan: &ImportPlan, controller: &mut Controller) {
    let own = controller.value("controller-class").unwrap_or("k8s.io/ingress-nginx");
    let name = controller.value("ingress-class").unwrap_or("nginx").to_owned();
    let is_by_name = controller.value("ingress-class-by-name") == Some("true");
    let classes = plan.moving("IngressClass").into_iter().map(|at| &plan.items[at]);
    let classes = classes.filter(|class| {
        IngressClassSpec::new(class.spec()).controller() == own || (is_by_name && class.name() == name)
    });

    controller.classes = classes.map(|class| class.name().to_owned()).collect();
    if controller.value("watch-ingress-without-class") == Some("true") {
        controller.classes.insert(String::new());
    }
    controller.annotated_class = name;
}

/// Returns the namespace and the name of the object that a flag names.
fn reference(plan: &ImportPlan, controller: &Controller, flag: &str) -> Option<(String, String)> {
    let own = plan.items[controller.at].namespace();
    let value = controller.value(flag)?.replace("$(POD_NAMESPACE)", own);
    let (namespace, name) = value.split_once('/').unwrap_or((own, &value));
    Some((namespace.to_owned(), name.to_owned()))
}

/// Returns the settings that annotations can stand for.
fn read_config_map(plan: &mut ImportPlan, controller: &mut Controller) -> BTreeMap<String, String> {
    let Some((namespace, name)) = reference(plan, controller, "configmap") else {
        return BTreeMap::new();
    };
    let Some(at) = plan.position(&format!("configmap/{namespace}/{name}")) else {
        let message = "The source lacks the ConfigMap of this ingress controller, which may restrict all routes.";
        controller.doubt("configmap", message, "Export it too, or use --from-kubeconfig.");
        return BTreeMap::new();
    };
    plan.items[at].fate = Fate::Replaced(INGRESS_NGINX);

    let settings = plan.items[at].settings();
    let mut settings = settings
        .inspect_err(|wrong| controller.unreadable(wrong))
        .unwrap_or_default();
    settings.retain(|_, value| !value.is_empty());

    let mut dropped = Vec::new();
    for (key, value) in settings.extract_if(.., |key, _| !is_inherited(key)) {
        if HARMLESS_KEYS.has(&key, &value) {
            dropped.push(key);
        } else if value != "false" || !restricts(&key, "true") {
            controller.unknown_as(plan.items[at].setting(&key));
        }
    }

    if !dropped.is_empty() {
        let message = format!(
            "These settings of ingress-nginx keep nobody out, and are not carried over: {}.",
            dropped.join(", ")
        );
        let next = "docs/reference/ingress.md says how Sampan's proxy behaves, and which annotations change that.";
        plan.note(Section::Attention, at, &message, next);
    }
    settings
}
