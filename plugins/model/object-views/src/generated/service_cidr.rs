//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Ranges of the addresses of Services.
    ServiceCIDR {
        /// The version of the format, networking.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ServiceCIDR.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The ranges.
        SPEC spec: ServiceCIDRSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: ServiceCIDRStatus<'a> = "status";
    }
}

view! {
    /// An address that is in use; the name is the address in its canonical form.
    IPAddress {
        /// The version of the format, networking.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, IPAddress.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The holder of the address.
        SPEC spec: IPAddressSpec<'a> = "spec";
    }
}

view! {
    /// The ranges of a ServiceCIDR.
    ServiceCIDRSpec {
        /// One range, such as 10.96.0.0/16, or one of each family.
        CIDRS cidrs: List<'a, &'a str> = "cidrs";
    }
}

view! {
    /// The observed state of a ServiceCIDR.
    ServiceCIDRStatus {
        /// Ready is True while Services get addresses of the ranges.
        CONDITIONS conditions: List<'a, Condition<'a>> = "conditions";
    }
}

builder! {
    ServiceCIDRStatusBuilder of ServiceCIDRStatus {
        conditions: [ConditionBuilder] = "conditions";
    }
}

view! {
    /// The holder of an address.
    IPAddressSpec {
        /// The object that has the address.
        PARENT_REF parent_ref: ParentReference<'a> = "parentRef";
    }
}

view! {
    /// The object that has an address.
    ParentReference {
        /// The API group of its resource.
        GROUP group: &'a str = "group";
        /// Its name.
        NAME name: &'a str = "name";
        /// Its namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// Its resource, such as services.
        RESOURCE resource: &'a str = "resource";
    }
}
