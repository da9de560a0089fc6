//! Runs policies from outside the project through the plugin, and compares its messages with those that OPA gave.
use super::{TEMPLATES, creation, policy};
use gatekeeper::Gatekeeper;
use sampan_sdk::{
    admission::{Admission, Request},
    testing::admission::FakeReview,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{collections::BTreeMap, env, fs};

#[derive(Deserialize)]
struct Case {
    name: String,
    /// `rego`, `libs` and `version` are as in a template.
    rego: String,
    libs: Vec<String>,
    version: String,
    parameters: Value,
    /// The AdmissionRequest.
    request: Value,
    /// The inventory.
    #[serde(default)]
    objects: Vec<Value>,
    /// The messages of the violations, or null if the evaluation fails in OPA.
    messages: Option<Vec<String>>,
}

/// Returns the outcome, and what the plugin said.
fn run(case: &Case) -> (&'static str, String) {
    let source = json!({"version": case.version, "rego": case.rego, "libs": case.libs});
    let target = json!({"code": [{"engine": "Rego", "source": source}]});
    let mut objects = policy("K", target, json!({"parameters": case.parameters}));
    let denial = |resource: &str, fake: FakeReview| {
        let request = Request::creating(resource, fake.request["object"].clone());
        fake.install();
        Gatekeeper::default().validate(&request).denial
    };
    if let Some(why) = denial(TEMPLATES, creation(&objects[0], Vec::new())) {
        return ("refused at the template", why);
    }
    let synced = case.objects.iter().map(|object| {
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        json!({"group": group, "version": version, "kind": object["kind"]})
    });
    objects.push(super::config(json!({"sync": {"syncOnly": Vec::from_iter(synced)}})));
    objects.extend(case.objects.clone());
    let fake = FakeReview {
        request: case.request.clone(),
        objects,
        ..FakeReview::default()
    };
    let said = denial("pods", fake).unwrap_or_default();
    let mut messages = Vec::from_iter(
        said.strip_prefix("[k] ")
            .into_iter()
            .flat_map(|all| all.split("\n[k] ")),
    );
    messages.sort_unstable();
    let outcome = match (&case.messages, said.starts_with("[k] cannot evaluate")) {
        (None, true) => "right",
        (Some(expected), false) if *expected == messages => "right",
        (_, true) => "error at a write",
        (_, false) => "other value",
    };
    (outcome, said)
}

/// Each file in the folder `SAMPAN_REGO_CASES` has a list of [`Case`] in JSON.
#[test]
#[ignore = "it needs a folder of cases"]
fn cases_from_a_folder_decide_as_in_opa_or_are_refused() {
    let mut counts = BTreeMap::<_, usize>::new();
    for file in fs::read_dir(env::var("SAMPAN_REGO_CASES").unwrap()).unwrap() {
        let file = file.unwrap();
        for case in serde_json::from_slice::<Vec<Case>>(&fs::read(file.path()).unwrap()).unwrap() {
            let (outcome, said) = run(&case);
            *counts.entry((file.file_name(), outcome)).or_default() += 1;
            if outcome != "right" {
                println!("{outcome}: {}: {said:?}, and in OPA {:?}", case.name, case.messages);
            }
        }
    }
    for ((file, outcome), count) in &counts {
        println!("{}: {count} {outcome}", file.display());
    }
    assert!(
        counts
            .keys()
            .all(|key| matches!(key.1, "right" | "refused at the template"))
    );
}
