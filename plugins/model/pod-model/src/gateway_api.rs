//! Views of the Gateway API's kinds, with the fields that Sampan follows: <https://gateway-api.sigs.k8s.io/reference/spec/>.
//!
//! A part that is accepted or refused as a whole, such as a match, is plain JSON here. `gateway-model` reads it strictly.
use object_views::{Condition, LabelSelector, List, Map};
use serde_json::Value;

object_views::declare! {
    /// A reference of any sort. The defaults of its fields depend on the sort.
    ObjectReference {
        group: &'a str;
        kind: &'a str;
        namespace: Option<&'a str>;
        name: Option<&'a str>;
        section_name: &'a str = "sectionName";
    }

    GatewayClassSpec {
        controller_name: &'a str = "controllerName";
        parameters_ref: &'a Value = "parametersRef";
    }

    /// The spec of a Gateway. That of a ListenerSet has the same `listeners`.
    GatewaySpec {
        gateway_class_name: &'a str = "gatewayClassName";
        addresses: &'a Value;
        listeners: List<'a, Listener<'a>>;
        allowed_listeners: Allowed<'a> = "allowedListeners";
        infrastructure: Infrastructure<'a>;
        tls: GatewayTls<'a>;
    }

    Infrastructure {
        labels: Map<'a, &'a str>;
        annotations: Map<'a, &'a str>;
        parameters_ref: &'a Value = "parametersRef";
    }

    GatewayTls {
        frontend: Frontend<'a>;
        backend: GatewayBackendTls<'a>;
    }

    GatewayBackendTls {
        client_certificate_ref: ObjectReference<'a> = "clientCertificateRef";
    }

    /// How a Gateway validates its clients.
    Frontend {
        default: FrontendTls<'a>;
        per_port: List<'a, PortTls<'a>> = "perPort";
    }

    PortTls {
        tls: FrontendTls<'a>;
    }

    FrontendTls {
        validation: Validation<'a>;
    }

    /// The validation of a Gateway's clients, or that of a policy's backends.
    Validation {
        ca_certificate_refs: List<'a, ObjectReference<'a>> = "caCertificateRefs";
    }

    ListenerSetSpec {
        parent_ref: &'a Value = "parentRef";
    }

    Listener {
        name: Option<&'a str>;
        port: Option<i64>;
        tls: ListenerTls<'a>;
        allowed_routes: Allowed<'a> = "allowedRoutes";
    }

    ListenerTls {
        mode: &'a str;
        certificate_refs: List<'a, ObjectReference<'a>> = "certificateRefs";
        options: &'a Value;
    }

    /// The routes that a listener takes, or the ListenerSets that a Gateway takes.
    Allowed {
        namespaces: AllowedNamespaces<'a>;
    }

    AllowedNamespaces {
        from: Option<&'a str>;
        selector: LabelSelector<'a>;
    }

    /// The spec of a route of any kind.
    RouteSpec {
        parent_refs: List<'a, &'a Value> = "parentRefs";
        hostnames: List<'a, &'a str>;
        rules: List<'a, RouteRule<'a>>;
    }

    RouteRule {
        matches: List<'a, &'a Value>;
        filters: List<'a, RouteFilter<'a>>;
        backend_refs: List<'a, BackendRef<'a>> = "backendRefs";
        timeouts: &'a Value;
    }

    /// What a reference to a backend has besides the fields of an [`ObjectReference`].
    BackendRef {
        weight: &'a Value;
        filters: List<'a, RouteFilter<'a>>;
    }

    RouteFilter {
        type_: &'a str = "type";
        request_mirror: RequestMirror<'a> = "requestMirror";
    }

    RequestMirror {
        backend_ref: ObjectReference<'a> = "backendRef";
    }

    BackendTlsPolicySpec {
        target_refs: List<'a, ObjectReference<'a>> = "targetRefs";
        validation: Validation<'a>;
        options: &'a Value;
    }

    /// The status of a route, a policy or a Gateway, each of which has one of these lists.
    Status {
        parents: List<'a, PartStatus<'a>>;
        ancestors: List<'a, PartStatus<'a>>;
        listeners: List<'a, PartStatus<'a>>;
    }

    PartStatus {
        conditions: List<'a, Condition<'a>>;
    }

    ReferenceGrantSpec {
        from: List<'a, ObjectReference<'a>>;
        to: List<'a, ObjectReference<'a>>;
    }
}
