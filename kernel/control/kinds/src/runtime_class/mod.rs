//! RuntimeClasses. `pod/runtime_class.rs` applies them to pods.
use crate::{Causes, Document, FieldValue, Strategy, pod};
use sampan_api::runtime_class::Handler;
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const RUNTIME_CLASS: Strategy = Strategy {
    kinds: &["RuntimeClass"],
    validate,
    lacks_effect,
    columns: &[NAME, standard("HANDLER", |o, _| o["handler"].text().to_owned()), AGE],
    ..Strategy::DEFAULT
};

fn validate(class: &Document, causes: &mut Causes) {
    causes.required_dns_label("handler", &class["handler"]);
    for (name, value) in class["overhead"]["podFixed"].entries() {
        causes.amount(format_args!("overhead.podFixed.{name}"), value);
    }
    causes.labels("scheduling.nodeSelector", &class["scheduling"]["nodeSelector"]);
    pod::scheduling::tolerations("scheduling", &class["scheduling"], causes);
}

fn lacks_effect(class: &Document) -> Option<String> {
    let error = Handler::named(class["handler"].as_str()?).err()?;
    Some(format!("pods of this RuntimeClass will not start: {error}"))
}
