//! Descriptions of Endpoints and EndpointSlices.
use super::{
    configuration::heading,
    page::{Page, or_unset},
};
use sampan_api::views::{EndpointPort, EndpointSlice, Endpoints, List};
use sampan_manifests::doc::Doc;
use sampan_printers::columns::or_none;

fn ports<'a>(level: usize, ports: List<'a, EndpointPort<'a>>, page: &mut Page) {
    let row = |port: EndpointPort<'_>| {
        vec![
            or_unset(Some(port.name())),
            or_unset(port.port()),
            port.protocol().to_owned(),
        ]
    };
    page.head_of(level, "Ports", ports.as_slice());
    if !ports.is_empty() {
        page.table(level + 1, &["Name", "Port", "Protocol"], ports.iter().map(row));
    }
}

pub fn endpoints(doc: &Doc, page: &mut Page) {
    heading(doc, page);

    page.head(0, "Subsets");
    for subset in Endpoints::new(&doc.value).subsets() {
        for (name, addresses) in [
            ("Addresses", subset.addresses()),
            ("NotReadyAddresses", subset.not_ready_addresses()),
        ] {
            let addresses = Vec::from_iter(addresses.iter().map(|address| address.ip()));
            page.field(1, name, or_none(&addresses.join(",")));
        }
        // The ports of a subset have the fields of those of a slice.
        ports(1, List::new(subset.ports().json()), page);
        page.line(0, "");
    }
}

pub fn slice(doc: &Doc, page: &mut Page) {
    let slice = EndpointSlice::new(&doc.value);
    heading(doc, page);
    page.field(0, "AddressType", slice.address_type());
    ports(0, slice.ports(), page);

    page.head_of(0, "Endpoints", slice.endpoints().as_slice());
    for endpoint in slice.endpoints() {
        page.field(1, "- Addresses", endpoint.addresses().join(","));
        page.head(2, "Conditions");
        page.field(3, "Ready", or_unset(endpoint.conditions().ready()));
        page.field(2, "Hostname", or_unset(endpoint.hostname()));

        let target = endpoint.target_ref();
        if target.is_set() {
            page.field(2, "TargetRef", format_args!("{}/{}", target.kind(), target.name()));
        }
        page.field(2, "NodeName", or_unset(endpoint.node_name()));
        page.field(2, "Zone", or_unset(endpoint.zone()));
    }
}
