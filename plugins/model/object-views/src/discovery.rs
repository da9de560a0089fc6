//! The view of a discovery document, which is no object and has no schema.
use crate::List;

crate::declare! {
    /// The resources of one version of a group: the answer of `/apis/GROUP/VERSION`.
    APIResourceList {
        resources: List<'a, APIResource<'a>>;
    }

    APIResource {
        /// The plural, and after a slash the subresource.
        name: &'a str;
        singular_name: &'a str = "singularName";
        namespaced: bool;
        /// Empty unless the kind belongs to another group, as that of `scale` does.
        group: &'a str;
        version: &'a str;
        kind: &'a str;
        verbs: List<'a, &'a str>;
        short_names: List<'a, &'a str> = "shortNames";
        categories: List<'a, &'a str>;
    }
}
