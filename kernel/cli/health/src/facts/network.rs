//! The facts of Services, and of the objects that refer to them.
use super::{Detail, owned};
use sampan_api::{
    pod_model::well_known,
    views::{
        CustomResourceDefinition, EndpointSlice, Ingress, IngressServiceBackend, Service, ServiceSpec,
        ValidatingWebhookConfiguration,
    },
};
use sampan_manifests::doc::owned_texts;

pub fn service(service: Service<'_>) -> Detail {
    let spec = service.spec();
    let key = (service.metadata().namespace(), service.metadata().name());
    let is_headless = spec.cluster_ip() == "None";

    // The Kubernetes API may be turned off, and operators keep headless Services only for their names.
    let is_api = key == (sampan_api::DEFAULT_NAMESPACE, "kubernetes");
    // Each node is the endpoint of these Services for itself, without an EndpointSlice.
    let is_dns = key == ("kube-system", "kube-dns");
    let is_proxy = service.metadata().annotations().contains_key(well_known::PROXY);
    if is_api
        || is_proxy
        || ((is_headless || is_dns) && spec.selector().is_empty())
        || spec.type_() == ServiceSpec::TYPE_EXTERNAL_NAME
    {
        return Detail::None;
    }

    let ports = spec.ports().iter().filter(|_| !is_headless);
    Detail::Service {
        selector: owned_texts(spec.selector()),
        ports: ports.map(|port| port.name().to_owned()).collect(),
    }
}

pub fn endpoints(slice: EndpointSlice<'_>) -> Detail {
    let mut all = slice.endpoints().iter();
    if all.all(|endpoint| endpoint.conditions().ready() == Some(false)) {
        return Detail::None;
    }

    Detail::Endpoints {
        service: owned(slice.metadata().labels().get(well_known::SERVICE_NAME)),
        ports: slice.ports().iter().map(|port| port.name().to_owned()).collect(),
    }
}

pub fn ingress(ingress: Ingress<'_>) -> Detail {
    let spec = ingress.spec();
    let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
    let backends = paths.map(|path| path.backend()).chain([spec.default_backend()]);
    let services = backends.map(|backend| backend.service());
    let named = services.filter(|service| service.has(IngressServiceBackend::NAME));

    Detail::Ingress {
        services: named.map(|service| service.name().to_owned()).collect(),
        filter: owned(ingress.metadata().annotations().get(well_known::FILTER)),
    }
}

pub fn webhooks(configuration: ValidatingWebhookConfiguration<'_>) -> Detail {
    let all = configuration
        .webhooks()
        .iter()
        .map(|webhook| webhook.client_config().service());
    let services = all.filter(|service| service.is_set());
    let names = services.map(|service| (service.namespace().to_owned(), service.name().to_owned()));
    Detail::Webhooks {
        services: names.collect(),
    }
}

pub fn conversion_webhook(definition: CustomResourceDefinition<'_>) -> Detail {
    let service = definition.spec().conversion().webhook().client_config().service();
    let name = service
        .is_set()
        .then(|| (service.namespace().to_owned(), service.name().to_owned()));
    Detail::Webhooks {
        services: Vec::from_iter(name),
    }
}
