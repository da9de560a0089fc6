//! The NetworkConfiguration: settings of the network that hold on all nodes, also on those that join later.
use crate::{Causes, Document, Strategy, singleton};
use sampan_api::{
    Key, ingress_limits::RESOURCE, network_settings::NetworkSettings, pod_model::cidr, views::NetworkConfiguration,
};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;

pub(crate) const CONFIGURATION: Strategy = Strategy {
    kinds: &["NetworkConfiguration"],
    validate,
    columns: &[
        NAME,
        standard("INGRESS-ADDRESSES", |o, _| {
            NetworkConfiguration::new(o).ingress_addresses().to_owned()
        }),
        standard("INGRESS-BACKENDS", |o, _| {
            NetworkConfiguration::new(o).ingress_backends().to_owned()
        }),
        standard("TRUSTED-NETWORKS", |o, _| {
            NetworkConfiguration::new(o).trusted_networks().join(",")
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// Returns the settings of the stored configuration.
pub fn settings(state: &Snapshot) -> NetworkSettings {
    let stored = state.get(&key()).map(|stored| stored.to_value());
    NetworkSettings::of(NetworkConfiguration::new(&stored.unwrap_or_default()))
}

/// Returns the key of the one configuration.
pub fn key() -> Key {
    Key::new(RESOURCE, "", singleton::NAME)
}

fn validate(object: &Document, causes: &mut Causes) {
    singleton::check_name(object, causes);

    for (at, text) in object.get(NetworkConfiguration::TRUSTED_NETWORKS).iter().enumerate() {
        let message = match cidr::parse_strict(text).filter(|network| network.addr().is_ipv4()) {
            Some(network) if network.trunc() == network => continue,
            Some(network) => format!("\"{text}\" is no network: did you mean {}?", network.trunc()),
            None => format!("\"{text}\" is no IPv4 network such as 192.168.1.0/24"),
        };
        causes.add(format_args!("trustedNetworks[{at}]"), message);
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    #[test]
    fn only_whole_ipv4_networks_can_be_trusted() {
        let refusal = |networks: Value| {
            let object = json!({"apiVersion": "sampan.dev/v1", "kind": "NetworkConfiguration",
                "metadata": {"name": "default"}, "trustedNetworks": networks});
            manifest(object.to_string().as_bytes())
                .err()
                .map(|error| error.to_string())
        };

        assert_eq!(refusal(json!(["192.168.1.0/24", "10.0.0.0/8"])), None);
        assert!(refusal(json!(["192.168.1.7/24"])).unwrap().contains("192.168.1.0/24?"));
        for wrong in [
            json!(["fd00::/64"]),
            json!(["192.168.1.0"]),
            json!([7]),
            json!("10.0.0.0/8"),
        ] {
            assert!(refusal(wrong).unwrap().contains("trustedNetworks"));
        }
    }
}
