//! APIServices. The server validates them where it applies them, in `aggregation/`.
use crate::Strategy;
use sampan_api::views::{APIService, APIServiceCondition};
use sampan_printers::{
    columns::{AGE, NAME, or_else, standard},
    json::condition,
};

pub(crate) const API_SERVICE: Strategy = Strategy {
    kinds: &["APIService"],
    is_freely_named: true,
    columns: &[
        NAME,
        standard("SERVICE", |o, _| {
            let service = APIService::new(o).spec().service();
            match service.name() {
                "" => "Local".to_owned(),
                name => format!("{}/{name}", service.namespace()),
            }
        }),
        standard("AVAILABLE", |o, _| {
            let available = APIServiceCondition::new(condition(o, "Available"));
            match (available.status(), available.reason()) {
                (status @ ("" | "True"), _) | (status, "") => or_else(status, "Unknown"),
                (status, reason) => format!("{status} ({reason})"),
            }
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};
