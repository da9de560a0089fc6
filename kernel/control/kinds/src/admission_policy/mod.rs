//! Admission policies and their bindings. The server validates one by compiling it, in its admission chain.
use crate::Strategy;
use sampan_api::views::{
    MutatingAdmissionPolicy, ParamRef, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use sampan_printers::columns::{AGE, Column, NAME, standard};

const PARAM_KIND: Column = standard("PARAMKIND", |o, _| {
    let kind = ValidatingAdmissionPolicy::new(o).spec().param_kind();
    path(kind.api_version(), kind.kind())
});

pub(crate) const MUTATING_POLICY: Strategy = Strategy {
    kinds: &["MutatingAdmissionPolicy"],
    columns: &[
        NAME,
        standard("MUTATIONS", |o, _| {
            MutatingAdmissionPolicy::new(o).spec().mutations().len().to_string()
        }),
        PARAM_KIND,
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const VALIDATING_POLICY: Strategy = Strategy {
    kinds: &["ValidatingAdmissionPolicy"],
    columns: &[
        NAME,
        standard("VALIDATIONS", |o, _| {
            ValidatingAdmissionPolicy::new(o).spec().validations().len().to_string()
        }),
        PARAM_KIND,
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const POLICY_BINDING: Strategy = Strategy {
    kinds: &["MutatingAdmissionPolicyBinding", "ValidatingAdmissionPolicyBinding"],
    columns: &[
        NAME,
        standard("POLICYNAME", |o, _| {
            ValidatingAdmissionPolicyBinding::new(o).spec().policy_name().to_owned()
        }),
        standard("PARAMREF", |o, _| {
            parameters(ValidatingAdmissionPolicyBinding::new(o).spec().param_ref())
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn parameters(reference: ParamRef<'_>) -> String {
    if reference.selector().is_set() {
        return "<selector>".to_owned();
    }
    path(reference.namespace(), reference.name())
}

fn path(first: &str, second: &str) -> String {
    match (first, second) {
        (_, "") => "<unset>".to_owned(),
        ("", second) => second.to_owned(),
        (first, second) => format!("{first}/{second}"),
    }
}
