//! An admission plugin that misbehaves as the name of a ConfigMap says.
use sampan_sdk::admission::{Admission, Description, Request, Rule, description, mutated_creations};

#[derive(Default)]
pub struct Hostile;

impl Admission for Hostile {
    fn describe() -> Description {
        description("hostile-admission", env!("CARGO_PKG_VERSION"), "Misbehaves.")
    }

    fn rules(&self) -> Vec<Rule> {
        vec![mutated_creations(&["configmaps"])]
    }

    fn mutate(&self, request: &mut Request) -> Result<(), String> {
        match request.name.as_str() {
            "trap" => panic!("as it was told"),
            "loop" => loop {
                std::hint::black_box(());
            },
            "move" => request.object["metadata"]["namespace"] = "kube-system".into(),
            _ => {}
        }
        Ok(())
    }
}

sampan_sdk::export_admission!(Hostile);
