//! Compares `--ingress-addresses` with the machine's addresses, and says where Ingresses answer.
use sampan_agent::AgentConfig;
use sampan_api::ingress_limits::IngressLimits;
use std::net::IpAddr;

/// The settings that decide where a node's Ingresses answer.
pub struct IngressPlaces {
    /// Each with its scheme.
    pub ports: Vec<(&'static str, u16)>,
    pub has_ranges: bool,
    pub is_rootless: bool,
}

impl IngressPlaces {
    pub fn describe(&self, limits: IngressLimits) -> String {
        let (host, others) = match (self.has_ranges, self.is_rootless) {
            (true, _) => (
                "ADDRESS",
                ", for the node's address and those within --ingress-addresses",
            ),
            (false, true) => ("localhost", ""),
            _ if limits.has_only_node_address => ("localhost", ", and at the node's address"),
            _ => ("localhost", ", and at this machine's other addresses"),
        };
        let urls = Vec::from_iter(
            self.ports
                .iter()
                .map(|(scheme, port)| format!("{scheme}://{host}:{port}")),
        );
        format!("Ingresses answer at {}{others}", urls.join(" and "))
    }
}

/// Returns warnings of ranges without an address, and of published addresses at which Ingresses do not answer.
pub fn warnings(config: &AgentConfig, machine: &[IpAddr]) -> Vec<String> {
    let ranges = &config.ingress_settings.ranges;
    let own = config.ingress.http.first().or(config.ingress.https.first());
    let Some(own) = own.filter(|_| !ranges.is_empty()).map(|own| own.ip()) else {
        return Vec::new();
    };

    let mut warnings = Vec::new();
    for range in ranges {
        if !machine.iter().any(|address| range.contains(address)) {
            warnings.push(format!(
                "this machine has no address in {range} of --ingress-addresses: correct the range, unless the address \
                 comes later"
            ));
        }
    }

    for address in &config.registration.external_addresses {
        let is_own = own == *address || (own.is_unspecified() && address.is_ipv4());
        if machine.contains(address) && !is_own && !ranges.iter().any(|range| range.contains(address)) {
            warnings.push(format!(
                "Ingresses show {address} of --node-external-ip, but do not answer there: add it to --ingress-addresses"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_data_plane::tables::address_or_range;
    use std::path::PathBuf;

    #[test]
    fn ranges_that_miss_an_address_get_a_warning() {
        let machine = ["127.0.0.1", "192.0.2.1", "192.0.2.7"].map(|text| text.parse::<IpAddr>().unwrap());
        let mut config = AgentConfig::new(PathBuf::new(), "node", "127.0.0.1:1");
        config.ingress.http = vec![(machine[1], 80).into()];
        for (range, external, expected) in [
            ("127.0.0.1", "192.0.2.7", Some("do not answer")),
            ("127.0.0.1", "192.0.2.1", None),
            ("127.0.0.1", "203.0.113.1", None),
            ("192.0.2.0/24", "192.0.2.7", None),
            ("10.0.0.0/8", "192.0.2.1", Some("no address in 10.0.0.0/8")),
        ] {
            config.ingress_settings.ranges = vec![address_or_range(range).unwrap()];
            config.registration.external_addresses = vec![external.parse().unwrap()];
            let found = warnings(&config, &machine).concat();
            assert!(
                expected.map_or(found.is_empty(), |text| found.contains(text)),
                "{range} {external}: {found}"
            );
        }
    }
}
