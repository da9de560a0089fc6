//! Leases.
use crate::{FieldValue, Strategy};
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const LEASE: Strategy = Strategy {
    kinds: &["Lease"],
    columns: &[
        NAME,
        standard("HOLDER", |o, _| o["spec"]["holderIdentity"].text().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};
