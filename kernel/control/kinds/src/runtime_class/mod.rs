//! RuntimeClasses. `pod/runtime_class.rs` applies them to pods.
use crate::{Causes, Document, Strategy, pod};
use sampan_api::{runtime_class::Handler, views::RuntimeClass};
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const RUNTIME_CLASS: Strategy = Strategy {
    kinds: &["RuntimeClass"],
    validate,
    lacks_effect,
    columns: &[
        NAME,
        standard("HANDLER", |o, _| RuntimeClass::new(o).handler().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(class: &Document, causes: &mut Causes) {
    causes.required_dns_label("handler", &class[RuntimeClass::HANDLER.name]);

    for (name, value) in class.get(RuntimeClass::OVERHEAD).pod_fixed().iter() {
        causes.amount(format_args!("overhead.podFixed.{name}"), value);
    }

    let scheduling = class.get(RuntimeClass::SCHEDULING);
    causes.labels("scheduling.nodeSelector", scheduling.node_selector().json());
    pod::scheduling::tolerations("scheduling", scheduling.tolerations(), causes);
}

fn lacks_effect(class: &Document) -> Option<String> {
    let error = Handler::named(class[RuntimeClass::HANDLER.name].as_str()?).err()?;
    Some(format!("pods of this RuntimeClass will not start: {error}"))
}
