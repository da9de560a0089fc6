//! Description of a NetworkPolicy.
use super::page::Page;
use sampan_api::views::{List, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec};
use sampan_manifests::doc::Doc;
use sampan_printers::columns::{or_else, selector};

/// The ports and the peers of a rule, in either direction.
type Rule<'a> = (List<'a, NetworkPolicyPort<'a>>, List<'a, NetworkPolicyPeer<'a>>);

/// The words for a direction of traffic.
struct Direction {
    policy_type: &'static str,
    peers: &'static str,
    side: &'static str,
}

const INGRESS: Direction = Direction {
    policy_type: NetworkPolicySpec::POLICY_TYPES_INGRESS,
    peers: "From",
    side: "source",
};

const EGRESS: Direction = Direction {
    policy_type: NetworkPolicySpec::POLICY_TYPES_EGRESS,
    peers: "To",
    side: "destination",
};

pub fn describe(doc: &Doc, page: &mut Page) {
    page.name(doc);
    let created = doc.object().created();
    page.field(0, "Created on", created.replace('T', " ").replace('Z', " +0000 UTC"));
    page.labels_and_annotations(doc);

    let spec = NetworkPolicy::new(&doc.value).spec();
    let pods = match selector(spec.pod_selector().json()) {
        all if all == "<none>" => "<none> (Allowing the specific traffic to all pods in this namespace)".to_owned(),
        some => some,
    };
    page.head(0, "Spec");
    page.field(1, "PodSelector", pods);

    let types = policy_types(spec);
    let ingress = Vec::from_iter(spec.ingress().iter().map(|rule| (rule.ports(), rule.from())));
    let egress = Vec::from_iter(spec.egress().iter().map(|rule| (rule.ports(), rule.to())));
    rules(&INGRESS, &ingress, &types, page);
    rules(&EGRESS, &egress, &types, page);
    page.field(1, "Policy Types", types.join(", "));
}

fn policy_types(spec: NetworkPolicySpec<'_>) -> Vec<&str> {
    let mut types = spec.policy_types().to_vec();
    if types.is_empty() {
        types.push(INGRESS.policy_type);
        types.extend(spec.has(NetworkPolicySpec::EGRESS).then_some(EGRESS.policy_type));
    }
    types
}

fn rules(direction: &Direction, rules: &[Rule<'_>], types: &[&str], page: &mut Page) {
    let word = direction.policy_type.to_lowercase();
    if !types.contains(&direction.policy_type) {
        return page.line(1, format_args!("Not affecting {word} traffic"));
    }

    page.head(1, &format!("Allowing {word} traffic"));
    if rules.is_empty() {
        page.line(
            2,
            format_args!("<none> (Selected pods are isolated for {word} connectivity)"),
        );
    }
    for (at, &(allowed_ports, allowed_peers)) in rules.iter().enumerate() {
        if at > 0 {
            page.line(2, "----------");
        }
        ports(allowed_ports, page);
        peers(direction, allowed_peers, page);
    }
}

fn ports<'a>(ports: List<'a, NetworkPolicyPort<'a>>, page: &mut Page) {
    if ports.is_empty() {
        page.field(2, "To Port", "<any> (traffic allowed to all ports)");
    }
    for port in ports {
        let protocol = port.protocol();
        let first = port.port().map(|first| first.to_string());
        let first = or_else(&first.unwrap_or_default(), "<any>");
        match port.end_port() {
            None | Some(0) => page.field(2, "To Port", format_args!("{first}/{protocol}")),
            Some(last) => page.field(2, "To Port Range", format_args!("{first}-{last}/{protocol}")),
        }
    }
}

fn peers<'a>(direction: &Direction, peers: List<'a, NetworkPolicyPeer<'a>>, page: &mut Page) {
    if peers.is_empty() {
        let any = format!("<any> (traffic not restricted by {})", direction.side);
        page.field(2, direction.peers, any);
    }
    for peer in peers {
        page.head(2, direction.peers);

        let block = peer.ip_block();
        if block.is_set() {
            page.head(3, "IPBlock");
            page.field(4, "CIDR", block.cidr());
            page.field(4, "Except", block.except().join(","));
        }

        for (name, labels) in [
            ("NamespaceSelector", peer.namespace_selector()),
            ("PodSelector", peer.pod_selector()),
        ] {
            if labels.is_set() {
                page.field(3, name, selector(labels.json()));
            }
        }
    }
}
