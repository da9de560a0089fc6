//! Views of Cilium's kinds, with the fields that the rules read.
use sampan_api::views::{self, List};
use serde_json::Value;

views::declare! {
    /// The spec of a CiliumLoadBalancerIPPool.
    PoolSpec {
        disabled: bool;
        blocks: List<'a, PoolBlock<'a>>;
        /// The name of `blocks` in older versions.
        cidrs: List<'a, PoolBlock<'a>>;
        service_selector: &'a Value = "serviceSelector";
    }

    PoolBlock {
        cidr: &'a str;
        start: &'a str;
        stop: &'a str;
    }

    /// The spec of a CiliumL2AnnouncementPolicy.
    AnnouncementSpec {
        service_selector: &'a Value = "serviceSelector";
        interfaces: List<'a, &'a str>;
    }

    /// A port in a rule of a CiliumNetworkPolicy. The fields are JSON, so that one of the wrong type is not taken for absent.
    PortProtocol {
        port: &'a Value;
        end_port: &'a Value = "endPort";
        protocol: &'a Value;
    }
}
