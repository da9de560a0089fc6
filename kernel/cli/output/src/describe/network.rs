//! Descriptions of Services and Ingresses with their endpoints, and of their classes and addresses.
use super::{Related, configuration::heading, page::Page};
use sampan_api::{
    pod_model::well_known,
    views::{
        Condition, EndpointSlice, IPAddress, Ingress, IngressBackend, IngressClass, IngressSpec, Service, ServiceCIDR,
        ServicePort, ServiceSpec, TypedObjectReference,
    },
};
use sampan_manifests::doc::Doc;
use sampan_printers::columns::{first, joined, or_else, or_none};

pub fn service(doc: &Doc, related: &Related, page: &mut Page) {
    let service = Service::new(&doc.value);
    let spec = service.spec();
    heading(doc, page);
    page.field(0, "Selector", joined(spec.selector().json()));
    page.field(0, "Type", spec.type_());

    page.field_if(0, "IP Family Policy", spec.ip_family_policy().unwrap_or_default());
    page.field_if(0, "IP Families", &spec.ip_families().join(","));
    page.field(0, "IP", or_none(spec.cluster_ip()));
    page.field_if(0, "IPs", &spec.cluster_ips().join(","));
    page.field_if(0, "External IPs", &spec.external_ips().join(","));
    page.field_if(0, "Desired LoadBalancer IP", spec.load_balancer_ip());
    page.field_if(0, "External Name", spec.external_name());
    page.field_if(0, "LoadBalancer Ingress", &balancer_addresses(service));

    for port in spec.ports() {
        service_port(port, service, &related.slices, page);
    }

    page.field(0, "Session Affinity", spec.session_affinity());
    page.field_if(0, "External Traffic Policy", spec.external_traffic_policy());
    page.field_if(
        0,
        "Internal Traffic Policy",
        spec.internal_traffic_policy().unwrap_or_default(),
    );
    if spec.has(ServiceSpec::HEALTH_CHECK_NODE_PORT) {
        page.field(0, "HealthCheck NodePort", spec.health_check_node_port());
    }
    page.field_if(
        0,
        "Traffic Distribution",
        spec.traffic_distribution().unwrap_or_default(),
    );
    page.field_if(
        0,
        "LoadBalancer Source Ranges",
        &spec.load_balancer_source_ranges().join(","),
    );
}

fn service_port(port: ServicePort<'_>, service: Service<'_>, slices: &[Doc], page: &mut Page) {
    let protocol = port.protocol();
    let name = or_else(port.name(), "<unset>");
    let target = port.target_port().map(|target| target.to_string());
    let target = or_else(&target.unwrap_or_default(), &port.port().to_string());

    page.field(0, "Port", format_args!("{name}\t{}/{protocol}", port.port()));
    page.field(0, "TargetPort", format_args!("{target}/{protocol}"));
    page.field_if(0, "AppProtocol", port.app_protocol().unwrap_or_default());
    if port.node_port() != 0 {
        page.field(0, "NodePort", format_args!("{name}\t{}/{protocol}", port.node_port()));
    }
    page.field(0, "Endpoints", endpoints(service, slices, port.name()));
}

/// Returns the first ready endpoints of a Service's port, those of the Service's primary IP family first.
fn endpoints(service: Service<'_>, slices: &[Doc], port: &str) -> String {
    let name = service.metadata().name();
    let mut slices = Vec::from_iter(slices.iter().map(|slice| EndpointSlice::new(&slice.value)));
    slices.retain(|slice| slice.metadata().labels().get(well_known::SERVICE_NAME) == Some(name));

    let family = service
        .spec()
        .ip_families()
        .first()
        .unwrap_or(ServiceSpec::IP_FAMILIES_IPV4);
    slices.sort_by_key(|slice| slice.address_type() != family);

    let found = slices.into_iter().flat_map(|slice| ready_endpoints(slice, port));
    or_none(&first(found, ""))
}

/// Returns the addresses of a slice's ready endpoints, with the number of the port that has this name.
fn ready_endpoints(slice: EndpointSlice<'_>, port: &str) -> Vec<String> {
    let show = |address: &str, number: i64| match slice.address_type() {
        EndpointSlice::ADDRESS_TYPE_IPV6 => format!("[{address}]:{number}"),
        _ => format!("{address}:{number}"),
    };
    let ports = slice.ports().iter().filter(|one| one.name() == port);
    let numbers = Vec::from_iter(ports.map(|one| one.port().unwrap_or(0)));

    let mut found = Vec::new();
    for endpoint in slice
        .endpoints()
        .iter()
        .filter(|one| one.conditions().ready() != Some(false))
    {
        for &number in &numbers {
            found.extend(endpoint.addresses().iter().map(|address| show(address, number)));
        }
    }
    found
}

fn balancer_addresses(service: Service<'_>) -> String {
    let points = service.status().load_balancer().ingress().iter();
    let points = points.map(|point| match point.ip_mode() {
        None | Some("") => or_else(point.ip(), point.hostname()),
        Some(mode) => format!("{} ({mode})", point.ip()),
    });
    Vec::from_iter(points).join(", ")
}

pub fn ingress(doc: &Doc, related: &Related, page: &mut Page) {
    let ingress = Ingress::new(&doc.value);
    let spec = ingress.spec();
    heading(doc, page);

    let points = ingress.status().load_balancer().ingress().iter();
    let addresses = Vec::from_iter(points.map(|point| or_else(point.ip(), point.hostname())));
    page.field(0, "Address", addresses.join(", "));
    page.field(
        0,
        "Ingress Class",
        or_none(spec.ingress_class_name().unwrap_or_default()),
    );

    let default = if spec.default_backend().is_set() {
        backend(spec.default_backend(), related)
    } else {
        "<default>".to_owned()
    };
    page.field(0, "Default backend", &default);

    tls(spec, page);
    rules(spec, default, related, page);
}

fn tls(spec: IngressSpec<'_>, page: &mut Page) {
    if !spec.tls().is_empty() {
        page.head(0, "TLS");
    }
    for one in spec.tls() {
        let hosts = or_else(&one.hosts().join(","), "*");
        match one.secret_name() {
            "" => page.line(1, format_args!("SNI routes {hosts}")),
            secret => page.line(1, format_args!("{secret} terminates {hosts}")),
        }
    }
}

/// Adds the table of an Ingress' rules. Without any paths, it shows the default backend.
fn rules(spec: IngressSpec<'_>, default: String, related: &Related, page: &mut Page) {
    let mut rows = Vec::new();
    for rule in spec.rules() {
        rows.push(vec![or_else(rule.host(), "*"), String::new(), String::new()]);
        for path in rule.http().paths() {
            rows.push(vec![
                String::new(),
                or_else(path.path(), "/"),
                backend(path.backend(), related),
            ]);
        }
    }
    if !spec.rules().iter().any(|rule| rule.http().is_set()) {
        rows.push(vec!["*".to_owned(), "*".to_owned(), default]);
    }

    page.head(0, "Rules");
    page.table(1, &["Host", "Path", "Backends"], rows);
}

/// Formats a backend with its endpoints: `web:http (10.42.0.5:8080,10.42.1.6:8080)`, or with the error.
fn backend(backend: IngressBackend<'_>, related: &Related) -> String {
    let resource = backend.resource();
    if resource.is_set() {
        let group = or_none(resource.api_group().unwrap_or_default());
        return format!(
            "APIGroup: {group}, Kind: {}, Name: {}",
            or_none(resource.kind()),
            or_none(resource.name())
        );
    }

    let name = backend.service().name();
    let wanted = backend.service().port();
    let port = or_else(wanted.name(), &wanted.number().to_string());
    let is_wanted = |one: &ServicePort<'_>| match wanted.name() {
        "" => one.port() == wanted.number(),
        name => one.name() == name,
    };

    let service = related.services.iter().find(|service| service.name() == name);
    let behind = match service.map(|service| Service::new(&service.value)) {
        None if related.forbidden.contains(&"services") => "<unknown>".to_owned(),
        None => format!("<error: services \"{name}\" not found>"),
        Some(service) => match service.spec().ports().iter().find(is_wanted) {
            None => format!("<error: services \"{name}\" has no port \"{port}\">"),
            Some(found) => endpoints(service, &related.slices, found.name()),
        },
    };
    format!("{name}:{port} ({behind})")
}

pub fn ingress_class(doc: &Doc, page: &mut Page) {
    let spec = IngressClass::new(&doc.value).spec();
    heading(doc, page);
    page.field(0, "Controller", spec.controller());
    page.reference(0, "Parameters", TypedObjectReference::new(spec.parameters().json()));
}

pub fn service_cidr(doc: &Doc, page: &mut Page) {
    heading(doc, page);
    page.field(0, "CIDRs", ServiceCIDR::new(&doc.value).spec().cidrs().join(","));
    page.conditions(doc, &[Condition::LAST_TRANSITION_TIME.name]);
}

pub fn ip_address(doc: &Doc, page: &mut Page) {
    heading(doc, page);

    let parent = IPAddress::new(&doc.value).spec().parent_ref();
    page.head(0, "Parent Reference");
    page.field(1, "Group", parent.group());
    page.field(1, "Resource", parent.resource());
    page.field(1, "Namespace", parent.namespace());
    page.field(1, "Name", parent.name());
}
