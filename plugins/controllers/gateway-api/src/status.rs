//! Views of the statuses that this controller has written earlier.
use sampan_sdk::{Value, views::List};

sampan_sdk::views::declare! {
    /// The status of a Gateway or ListenerSet.
    ParentStatus {
        listeners: List<'a, ListenerStatus<'a>>;
    }

    ListenerStatus {
        name: Option<&'a str>;
        attached_routes: i64 = "attachedRoutes";
    }

    /// An entry of a route's `parents` or a policy's `ancestors`.
    StatusEntry {
        controller_name: &'a str = "controllerName";
        parent_ref: &'a Value = "parentRef";
        ancestor_ref: &'a Value = "ancestorRef";
    }
}
