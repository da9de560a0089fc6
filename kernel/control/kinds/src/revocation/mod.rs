//! Revocations of certificates. The servers write them.
use crate::Strategy;
use sampan_api::views::{Revocation, RevocationSpec};
use sampan_printers::columns::{AGE, NAME, or_else, or_none, standard};

pub(crate) const REVOCATION: Strategy = Strategy {
    kinds: &["Revocation"],
    columns: &[
        NAME,
        standard("USER", |o, _| Revocation::new(o).spec().user().to_owned()),
        standard("LINEAGE", |o, _| lineage(Revocation::new(o).spec())),
        standard("REASON", |o, _| or_none(Revocation::new(o).spec().reason())),
        standard("EXPIRES", |o, _| {
            or_none(Revocation::new(o).spec().expiration_timestamp().unwrap_or_default())
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn lineage(spec: RevocationSpec<'_>) -> String {
    or_else(spec.lineage(), if spec.generation() == 1 { "<none>" } else { "<all>" })
}
