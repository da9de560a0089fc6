//! Views of the kinds of the Gateway API, with the fields that `import` and `upgrade` read.
use sampan_api::views::{self, Condition, List};
use serde_json::Value;

views::declare! {
    GatewayClassSpec {
        controller_name: &'a str = "controllerName";
        parameters_ref: &'a Value = "parametersRef";
    }

    GatewaySpec {
        gateway_class_name: &'a str = "gatewayClassName";
    }

    /// An HTTPRoute, or a route of another protocol.
    Route {
        spec: RouteSpec<'a>;
        status: RouteStatus<'a>;
    }

    RouteSpec {
        parent_refs: List<'a, Reference<'a>> = "parentRefs";
        /// A ListenerSet has this in place of `parentRefs`.
        parent_ref: Reference<'a> = "parentRef";
        rules: List<'a, RouteRule<'a>>;
    }

    RouteRule {
        backend_refs: List<'a, Reference<'a>> = "backendRefs";
    }

    Reference {
        name: &'a str;
        /// `None`: that of the route.
        namespace: Option<&'a str>;
    }

    RouteStatus {
        parents: List<'a, RouteParentStatus<'a>>;
    }

    RouteParentStatus {
        conditions: List<'a, Condition<'a>>;
    }
}
