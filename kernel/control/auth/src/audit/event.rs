//! The parts of an audit event that decide how it is logged.
sampan_api::views::declare! {
    AuditEvent {
        object_ref: ObjectRef<'a> = "objectRef";
    }

    /// The object of an action.
    ObjectRef {
        api_group: &'a str = "apiGroup";
        resource: &'a str;
        subresource: &'a str;
        namespace: &'a str;
        name: &'a str;
    }
}
