//! Reads the parts of Services, EndpointSlices and nodes that DNS names are made of.
use crate::objects::endpoints;
use k8s_openapi::api::{core::v1::ServiceSpec, discovery::v1::EndpointPort};
use sampan_api::{
    ApiError, Object,
    views::{EndpointSlice, NodeStatus},
};
use sampan_data_plane::dns::zone::{Endpoint, NodeFacts, Port, ServiceAddressing, ServiceFacts, SliceFacts, dashed};
use std::net::{IpAddr, Ipv4Addr};

/// Reads only the spec, since the API accepts any conditions in the status.
pub fn of_service(service: &Object) -> Result<ServiceFacts, ApiError> {
    let spec: ServiceSpec = service.field("spec")?;
    let ports = spec.ports.iter().flatten().map(|port| {
        let name = port.name.as_deref();
        let protocol = port.protocol.as_deref();
        port_of(name, protocol, port.port)
    });
    Ok(ServiceFacts {
        uid: service.metadata.uid.clone(),
        ports: ports.collect(),
        all_ready: spec.publish_not_ready_addresses == Some(true),
        face: face(&spec),
    })
}

fn face(spec: &ServiceSpec) -> ServiceAddressing {
    if spec.type_.as_deref() == Some("ExternalName") {
        return ServiceAddressing::Alias(spec.external_name.clone().unwrap_or_default());
    }
    let texts = || spec.cluster_ip.iter().chain(spec.cluster_ips.iter().flatten());
    if texts().any(|text| text == "None") {
        return ServiceAddressing::Headless;
    }
    let mut addresses: Vec<IpAddr> = texts().filter_map(|text| text.parse().ok()).collect();
    addresses.sort();
    addresses.dedup();
    ServiceAddressing::Addresses(addresses)
}

fn port_of(name: Option<&str>, protocol: Option<&str>, number: i32) -> Port {
    Port {
        name: name.unwrap_or_default().to_ascii_lowercase(),
        protocol: protocol.unwrap_or("TCP").to_ascii_lowercase(),
        number: u16::try_from(number).unwrap_or_default(),
    }
}

/// A node's name has its internal addresses. In a pod a loopback address would be the pod itself.
pub fn of_node(node: &Object) -> NodeFacts {
    let status = node.field_value("status");
    let internal = NodeStatus::new(&status)
        .addresses()
        .iter()
        .filter(|one| one.type_() == "InternalIP");
    let addresses = internal.filter_map(|one| one.address().parse::<IpAddr>().ok());
    NodeFacts {
        uid: node.metadata.uid.clone(),
        addresses: addresses.filter(|address| !address.is_loopback()).collect(),
    }
}

/// None for a slice without a Service, or with host names instead of addresses.
pub fn of_slice(slice: &Object) -> Result<Option<SliceFacts>, ApiError> {
    let service = slice.metadata.labels.get(endpoints::SERVICE_NAME).cloned();
    let has_names = || slice.field_value(EndpointSlice::ADDRESS_TYPE.name) == EndpointSlice::ADDRESS_TYPE_FQDN;
    let Some(service) = service.filter(|_| !has_names()) else {
        return Ok(None);
    };

    let ports = slice
        .field::<Vec<EndpointPort>>(EndpointSlice::PORTS.name)?
        .into_iter()
        .filter_map(|port| {
            let name = port.name.as_deref();
            let protocol = port.protocol.as_deref();
            Some(port_of(name, protocol, port.port?))
        });

    let endpoints = endpoints::of(slice)?.into_iter().filter_map(|endpoint| {
        let addresses: Vec<IpAddr> = endpoint
            .addresses
            .iter()
            .flatten()
            .filter_map(|text| text.parse().ok())
            .collect();
        let hostname = endpoint.hostname.as_deref().filter(|name| !name.is_empty());
        let label = hostname.map_or_else(|| addresses.first().map(dashed), |name| Some(name.to_ascii_lowercase()));
        // An endpoint without the condition is ready.
        let ready = endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false);
        Some(Endpoint {
            label: label?,
            addresses,
            ready,
        })
    });

    Ok(Some(SliceFacts {
        uid: slice.metadata.uid.clone(),
        service,
        ports: ports.collect(),
        endpoints: endpoints.collect(),
    }))
}

/// Replaces the loopback addresses of a slice, at which a client would reach itself. A pod with `hostNetwork` has 127.0.0.1 on a node
/// with that address, and pods reach it at their gateway. They reach no other such endpoint.
pub fn without_loopback(mut slice: SliceFacts, gateway: Ipv4Addr) -> SliceFacts {
    let localhost = IpAddr::from(Ipv4Addr::LOCALHOST);
    let gateway = IpAddr::from(gateway);
    for endpoint in &mut slice.endpoints {
        for address in endpoint.addresses.iter_mut().filter(|address| **address == localhost) {
            *address = gateway;
            if endpoint.label == dashed(&localhost) {
                endpoint.label = dashed(&gateway);
            }
        }
        endpoint.addresses.retain(|address| !address.is_loopback());
    }
    slice.endpoints.retain(|endpoint| !endpoint.addresses.is_empty());
    slice
}
