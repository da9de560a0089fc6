//! The Maintenance of `sampan maintain` and `sampan upgrade`. Its one name lets only one exist at a time.
use crate::{Causes, Document, Strategy, singleton};
use sampan_api::views::Maintenance;
use sampan_printers::columns::{AGE, NAME, or_none, standard};

pub(crate) const MAINTENANCE: Strategy = Strategy {
    kinds: &["Maintenance"],
    validate,
    check_immutable,
    columns: &[
        NAME,
        standard("PHASE", |o, _| or_none(Maintenance::new(o).status().phase())),
        standard("MACHINE", |o, _| {
            let last = Maintenance::new(o).status().machines().iter().next_back();
            or_none(last.map_or("", |machine| machine.name()))
        }),
        standard("MESSAGE", |o, _| or_none(Maintenance::new(o).status().message())),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    causes.add_if(
        object.metadata.name != singleton::NAME,
        "metadata.name",
        "must be \"default\": a cluster has one Maintenance at a time",
    );

    let task = object.get(Maintenance::SPEC).task();
    let disrupts = !task.command().is_empty() || task.reboot().unwrap_or_default();
    causes.add_if(
        disrupts != task.files().is_empty(),
        "spec.task",
        "must have a command, a reboot or both, or else files",
    );
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    let [old, new] = [stored, next].map(|object| object.get(Maintenance::SPEC));
    causes.add_if(
        old.cancelled() == Some(true) && new.cancelled() != Some(true),
        "spec.cancelled",
        "cannot be taken back: start another Maintenance",
    );
}
