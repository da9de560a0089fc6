//! Leases.
use crate::Strategy;
use sampan_api::views::Lease;
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const LEASE: Strategy = Strategy {
    kinds: &["Lease"],
    columns: &[
        NAME,
        standard("HOLDER", |o, _| {
            Lease::new(o).spec().holder_identity().unwrap_or_default().to_owned()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};
