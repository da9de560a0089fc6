//! Webhook configurations. The server validates one by compiling it, in its admission chain.
use crate::Strategy;
use sampan_api::views::ValidatingWebhookConfiguration;
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const WEBHOOK_CONFIGURATION: Strategy = Strategy {
    kinds: &["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"],
    columns: &[
        NAME,
        standard("WEBHOOKS", |o, _| {
            ValidatingWebhookConfiguration::new(o).webhooks().len().to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};
