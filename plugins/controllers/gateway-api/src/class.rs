//! Creates the GatewayClass `sampan`, and accepts the classes that name this controller.
use crate::{conditions::Conditions, objects::Objects, triggers};
use gateway_model::{
    CLASS, CLASSES, CONTROLLER, Cluster, GATEWAYS, GROUP, HTTP_ROUTES, parents, views::GatewayClassSpec,
};
use sampan_sdk::{
    controller::{Key, Object, Plan, Query},
    serde_json::json,
    views::{CustomResourceDefinitionSpec, CustomResourceDefinitionVersion},
};

pub const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";

/// The names of the conformance suite. The API requires them to be sorted.
const FEATURES: &str = "\
    BackendTLSPolicy BackendTLSPolicySANValidation GRPCRoute GRPCRouteNamedRouteRule Gateway GatewayAddressEmpty \
    GatewayBackendClientCertificate GatewayFrontendClientCertificateValidation \
    GatewayFrontendClientCertificateValidationInsecureFallback GatewayHTTPListenerIsolation \
    GatewayHTTPSListenerDetectMisdirectedRequests GatewayInfrastructurePropagation GatewayPort8080 \
    GatewayStaticAddresses HTTPRoute HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode \
    HTTPRoute308RedirectStatusCode HTTPRouteBackendProtocolH2C HTTPRouteBackendProtocolWebSocket \
    HTTPRouteBackendRequestHeaderModification HTTPRouteBackendTimeout HTTPRouteCORS HTTPRouteDestinationPortMatching \
    HTTPRouteHostRewrite HTTPRouteMethodMatching HTTPRouteNamedRouteRule HTTPRouteParentRefPort \
    HTTPRoutePathRedirect HTTPRoutePathRewrite HTTPRoutePortRedirect HTTPRouteQueryParamMatching \
    HTTPRouteRequestMirror HTTPRouteRequestMultipleMirrors HTTPRouteRequestPercentageMirror HTTPRouteRequestTimeout \
    HTTPRouteResponseHeaderModification HTTPRouteRetry HTTPRouteRetryBackendTimeout HTTPRouteRetryConnectionError \
    HTTPRouteSchemeRedirect ListenerSet ReferenceGrant TCPRoute TLSRoute TLSRouteModeMixed TLSRouteModeTerminate \
    UDPRoute";

/// Returns the version of a definition in which objects are stored.
fn stored_version(definition: &Object) -> Option<CustomResourceDefinitionVersion<'_>> {
    let versions = CustomResourceDefinitionSpec::new(definition.spec()).versions();
    versions.iter().find(|version| version.storage())
}

fn has_schema(resource: &str, pointer: &str, objects: &Objects<'_>) -> bool {
    let definition = objects.get(&Key::new(DEFINITIONS, "", resource));
    let version = definition.as_deref().and_then(stored_version);
    version.is_some_and(|version| {
        version.schema().open_api_v3_schema()["properties"]
            .pointer(pointer)
            .is_some()
    })
}

/// Creates the class once its definition exists. Other definitions may also change the status of all classes.
pub fn create(plan: &mut Plan, objects: &Objects<'_>) {
    let definition = objects.get(&Key::new(DEFINITIONS, "", CLASSES));
    let definition = definition.filter(|one| !one.is_deleting() && one.has_condition("Established", "True"));
    let Some(version) = definition.as_deref().and_then(stored_version) else {
        return;
    };
    if objects.get(&Key::new(CLASSES, "", CLASS)).is_none() {
        let class = json!({"apiVersion": format!("{GROUP}/{}", version.name()), "kind": "GatewayClass",
            "metadata": {"name": CLASS}, "spec": {"controllerName": CONTROLLER}});
        plan.create(CLASSES, "", class);
    }
    triggers::all(plan, CLASSES);
}

pub fn reconcile(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    for gateway in objects.keys(Query::all(GATEWAYS).with_field("spec.gatewayClassName", &key.name)) {
        plan.requeue_after(&gateway, 0);
    }
    let Some(class) = objects.get(key) else {
        return plan.requeue_after(&Key::new(DEFINITIONS, "", CLASSES), 0);
    };
    let spec = GatewayClassSpec::new(class.spec());
    if spec.controller_name() != CONTROLLER {
        return;
    }

    let mut conditions = Conditions::new(&class, class.status(), objects);
    conditions.unless("Accepted", parents::parameters_refusal(spec.parameters_ref()).as_ref());
    let mut status = json!({"conditions": conditions.all});
    // Older releases lack the field, or have a list of certain strings.
    if has_schema(
        CLASSES,
        "/status/properties/supportedFeatures/items/properties",
        objects,
    ) {
        let has_retry = has_schema(HTTP_ROUTES, "/spec/properties/rules/items/properties/retry", objects);
        let features = FEATURES
            .split(' ')
            .filter(|name| has_retry || !name.starts_with("HTTPRouteRetry"));
        status["supportedFeatures"] = features.map(|name| json!({"name": name})).collect();
    }
    plan.patch_status(&class, status);
}
