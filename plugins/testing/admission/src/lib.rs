//! An admission plugin that misbehaves as the name of a ConfigMap or a pod says.
use sampan_sdk::admission::{Admission, Description, Request, Rule, Verdict, description, mutated_creations, writes};

#[derive(Default)]
pub struct Hostile;

impl Admission for Hostile {
    fn describe() -> Description {
        description("hostile-admission", env!("CARGO_PKG_VERSION"), "Misbehaves.")
    }

    fn rules(&self) -> Vec<Rule> {
        vec![mutated_creations(&["configmaps"]), writes(&["pods"])]
    }

    fn mutate(&self, request: &mut Request) -> Result<(), String> {
        fail_as_named(request);
        if request.name == "move" {
            request.object["metadata"]["namespace"] = "kube-system".into();
        }
        Ok(())
    }

    fn validate(&self, request: &Request) -> Verdict {
        fail_as_named(request);
        Verdict::allow()
    }
}

fn fail_as_named(request: &Request) {
    match request.name.as_str() {
        "trap" => panic!("as it was told"),
        "loop" => loop {
            std::hint::black_box(());
        },
        _ => {}
    }
}

sampan_sdk::export_admission!(Hostile);
