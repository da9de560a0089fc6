//! ServiceAccounts. `pod/service_account.rs` applies them to pods.
use crate::Strategy;
use sampan_api::views::ServiceAccount;
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const SERVICE_ACCOUNT: Strategy = Strategy {
    kinds: &["ServiceAccount"],
    columns: &[
        NAME,
        standard("SECRETS", |o, _| ServiceAccount::new(o).secrets().len().to_string()),
        AGE,
    ],
    ..Strategy::DEFAULT
};
