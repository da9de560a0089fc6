//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A report of something that happened to an object.
    Event {
        /// What was done, or was tried.
        ACTION action: &'a str = "action";
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// How often it has happened.
        COUNT count: i64 = "count";
        /// When it was first seen.
        EVENT_TIME event_time: Option<&'a str> = "eventTime";
        /// When it first happened.
        FIRST_TIMESTAMP first_timestamp: Option<&'a str> = "firstTimestamp";
        /// The object that the report is about.
        INVOLVED_OBJECT involved_object: ObjectReference<'a> = "involvedObject";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// When it last happened.
        LAST_TIMESTAMP last_timestamp: Option<&'a str> = "lastTimestamp";
        /// What happened, for people to read.
        MESSAGE message: &'a str = "message";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What happened, as one word for programs.
        REASON reason: &'a str = "reason";
        /// A second object that took part.
        RELATED related: ObjectReference<'a> = "related";
        /// The component that reports it.
        REPORTING_COMPONENT reporting_component: &'a str = "reportingComponent";
        /// Which instance of the component reports it, such as the name of its node.
        REPORTING_INSTANCE reporting_instance: &'a str = "reportingInstance";
        /// How often it was repeated, for reporters that count this way.
        SERIES series: EventSeries<'a> = "series";
        /// The component and machine that report it, in the older form.
        SOURCE source: EventSource<'a> = "source";
        /// Normal, or Warning if something may be wrong.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// The repetitions of an event.
    EventSeries {
        /// How often it has happened.
        COUNT count: i64 = "count";
        /// When it last happened.
        LAST_OBSERVED_TIME last_observed_time: Option<&'a str> = "lastObservedTime";
    }
}

view! {
    /// Who reports an event.
    EventSource {
        /// The component that reports it.
        COMPONENT component: &'a str = "component";
        /// The machine that it runs on.
        HOST host: &'a str = "host";
    }
}
