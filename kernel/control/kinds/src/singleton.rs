//! The kinds of which a cluster has at most one object.
use crate::{Causes, Document};

pub const NAME: &str = "default";

pub fn check_name(object: &Document, causes: &mut Causes) {
    if object.metadata.name != NAME {
        causes.add("metadata.name", "must be \"default\": a cluster has one configuration");
    }
}
