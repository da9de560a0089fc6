//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Routes HTTP requests from outside the cluster to Services.
    Ingress {
        /// The version of the format, networking.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Ingress.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: IngressSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: IngressStatus<'a> = "status";
    }
}

view! {
    /// Names the controller that serves a class of Ingresses.
    IngressClass {
        /// The version of the format, networking.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, IngressClass.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: IngressClassSpec<'a> = "spec";
    }
}

view! {
    /// The desired state of an Ingress.
    IngressSpec {
        /// Where requests go that no path matches.
        DEFAULT_BACKEND default_backend: IngressBackend<'a> = "defaultBackend";
        /// The IngressClass whose controller serves the Ingress.
        INGRESS_CLASS_NAME ingress_class_name: Option<&'a str> = "ingressClassName";
        /// Where requests go, by host and path.
        RULES rules: List<'a, IngressRule<'a>> = "rules";
        /// The certificates, by host.
        TLS tls: List<'a, IngressTLS<'a>> = "tls";
    }
}

view! {
    /// The observed state of an Ingress.
    IngressStatus {
        /// The addresses at which the Ingress is served.
        LOAD_BALANCER load_balancer: IngressLoadBalancerStatus<'a> = "loadBalancer";
    }
}

builder! {
    IngressStatusBuilder of IngressStatus {
        load_balancer: IngressLoadBalancerStatusBuilder = "loadBalancer";
    }
}

view! {
    /// The desired state of an IngressClass.
    IngressClassSpec {
        /// The controller of the class, sampan.dev/ingress for the cluster's own; it cannot be changed.
        CONTROLLER controller: &'a str = "controller";
        /// An object with more settings for the controller.
        PARAMETERS parameters: IngressClassParametersReference<'a> = "parameters";
    }
}

view! {
    /// Where requests go.
    IngressBackend {
        /// An object other than a Service.
        RESOURCE resource: TypedLocalObjectReference<'a> = "resource";
        /// The Service.
        SERVICE service: IngressServiceBackend<'a> = "service";
    }
}

view! {
    /// Where the requests for a host go.
    IngressRule {
        /// The host, as in shop.example.com or *.example.com; without it, the rule is for all hosts.
        HOST host: &'a str = "host";
        /// The paths of the host.
        HTTP http: HTTPIngressRuleValue<'a> = "http";
    }
}

view! {
    /// The certificate for some hosts.
    IngressTLS {
        /// The hosts; without any, all.
        HOSTS hosts: List<'a, &'a str> = "hosts";
        /// The Secret of the type kubernetes.io/tls with the certificate and its key.
        SECRET_NAME secret_name: &'a str = "secretName";
    }
}

view! {
    /// Where an Ingress is served.
    IngressLoadBalancerStatus {
        /// The addresses.
        INGRESS ingress: List<'a, IngressLoadBalancerIngress<'a>> = "ingress";
    }
}

builder! {
    IngressLoadBalancerStatusBuilder of IngressLoadBalancerStatus {
        ingress: [IngressLoadBalancerIngressBuilder] = "ingress";
    }
}

view! {
    /// A Service that requests go to.
    IngressServiceBackend {
        /// The name of the Service, in the namespace of the Ingress.
        NAME name: &'a str = "name";
        /// The port of the Service.
        PORT port: ServiceBackendPort<'a> = "port";
    }
}

view! {
    /// The paths of a host.
    HTTPIngressRuleValue {
        /// The paths; an exact one wins over prefixes, and a longer prefix over a shorter one.
        PATHS paths: List<'a, HTTPIngressPath<'a>> = "paths";
    }
}

view! {
    /// An address of an Ingress.
    IngressLoadBalancerIngress {
        /// The host name of the load balancer.
        HOSTNAME hostname: &'a str = "hostname";
        /// The IP address.
        IP ip: &'a str = "ip";
        /// The state of each port.
        PORTS ports: &'a Value = "ports";
    }
}

builder! {
    IngressLoadBalancerIngressBuilder of IngressLoadBalancerIngress {
        hostname: String = "hostname";
        ip: String = "ip";
        ports: Value = "ports";
    }
}

view! {
    /// A port of a Service, by its name or its number.
    ServiceBackendPort {
        /// The name of the port.
        NAME name: &'a str = "name";
        /// The number of the port.
        NUMBER number: i64 = "number";
    }
}

view! {
    /// Where the requests for a path go.
    HTTPIngressPath {
        /// Where the requests go.
        BACKEND backend: IngressBackend<'a> = "backend";
        /// The path, which begins with a slash.
        PATH path: &'a str = "path";
        /// Whether the path must be equal (Exact) or begin with these elements (Prefix); ImplementationSpecific means Prefix.
        PATH_TYPE path_type: Option<&'a str> = "pathType";
    }
    PATH_TYPE_EXACT = "Exact";
    PATH_TYPE_IMPLEMENTATION_SPECIFIC = "ImplementationSpecific";
    PATH_TYPE_PREFIX = "Prefix";
}

view! {
    /// Names an object with settings for the controller of an IngressClass.
    IngressClassParametersReference {
        /// The group of its kind; empty for the core group.
        API_GROUP api_group: Option<&'a str> = "apiGroup";
        /// Its kind.
        KIND kind: &'a str = "kind";
        /// Its name.
        NAME name: &'a str = "name";
        /// Its namespace, for the scope Namespace.
        NAMESPACE namespace: Option<&'a str> = "namespace";
        /// Whether the object is in a namespace (Namespace) or not (Cluster).
        SCOPE scope: Option<&'a str> = "scope";
    }
}
