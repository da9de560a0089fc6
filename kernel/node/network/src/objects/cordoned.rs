//! Keeps a load balancer served at the addresses of cordoned nodes, which clients may still remember.
//!
//! The plugin `load-balancer` moves these addresses from `status.loadBalancer` to a condition. The node adds them to its
//! own copy of the Service again, so that the bounds of plans and every network plugin, also an older one, have them.
use sampan_api::{
    Object,
    views::{Condition, List, LoadBalancerIngress, LoadBalancerStatus, ServiceStatus},
};
use serde_json::Value;
use std::net::IpAddr;

/// The type of the condition. Its message is the addresses, separated by commas.
const CONDITION: &str = "sampan.dev/CordonedAddresses";

/// Adds the addresses of the condition to those of a load balancer that has any.
pub fn add_addresses(service: &mut Object) {
    if !service.may_mention("status", "CordonedAddresses") {
        return;
    }

    let status = service.field_value("status");
    let view = ServiceStatus::new(&status);
    let mut conditions = List::<Condition<'_>>::new(view.conditions()).iter();
    let found = conditions.find(|condition| condition.type_() == CONDITION);
    let Some(condition) = found.filter(|_| !view.load_balancer().ingress().is_empty()) else {
        return;
    };

    let texts = condition
        .message()
        .split(',')
        .filter(|text| text.parse::<IpAddr>().is_ok());
    let addresses = Vec::from_iter(texts.map(str::to_owned));
    append_addresses(service, status, addresses);
}

/// Gives a load balancer more addresses, at which packets arrive unchanged. `status` is the Service's own.
pub fn append_addresses(service: &mut Object, mut status: Value, addresses: impl IntoIterator<Item = String>) {
    let mut listed = ServiceStatus::new(&status)
        .load_balancer()
        .ingress()
        .as_slice()
        .to_vec();
    let entry = |address| LoadBalancerIngress::builder().ip(address).ip_mode("VIP").build();
    listed.extend(addresses.into_iter().map(entry));

    status[ServiceStatus::LOAD_BALANCER][LoadBalancerStatus::INGRESS] = listed.into();
    service.set_field("status", &status);
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::json::FieldValue;
    use serde_json::json;

    #[test]
    fn a_load_balancer_has_the_addresses_of_its_condition() {
        let addresses = |kind: &str, listed: &[&str]| {
            let listed = Vec::from_iter(listed.iter().map(|ip| json!({"ip": ip})));
            let status = json!({"loadBalancer": {"ingress": listed},
                "conditions": [{"type": kind, "message": "192.0.2.2,rubbish,2001:db8::2"}]});
            let mut service = Object::default().with_field("status", &status);
            add_addresses(&mut service);
            let status = service.field_value("status");
            let all = status["loadBalancer"]["ingress"].items().iter();
            Vec::from_iter(all.map(|one| one["ip"].text().to_owned())).join(" ")
        };
        assert_eq!(addresses(CONDITION, &["192.0.2.1"]), "192.0.2.1 192.0.2.2 2001:db8::2");
        assert_eq!(addresses(CONDITION, &[]), "");
        assert_eq!(addresses("example.com/CordonedAddresses", &["192.0.2.1"]), "192.0.2.1");
    }
}
