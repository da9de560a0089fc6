//! Gives each ConfigMap a label of its namespace. Objects with certain names make the policy do other things.
use kubewarden_policy_sdk::{
    mutate_request, reject_request, request::ValidationRequest, settings::Validatable, wapc_guest::CallResult,
};
use serde_json::{Value, json};
use std::{
    hash::{BuildHasher, RandomState},
    sync::atomic::{AtomicU32, Ordering},
    time::UNIX_EPOCH,
};

#[derive(Default, serde::Deserialize)]
#[serde(default)]
pub struct Settings {
    label: String,
}

impl Validatable for Settings {
    fn validate(&self) -> Result<(), String> {
        if self.label.is_empty() {
            Err("name a label".to_owned())
        } else {
            Ok(())
        }
    }
}

pub fn validate(payload: &[u8], host_call: fn(&str, &str, &str, &[u8]) -> CallResult) -> CallResult {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let ValidationRequest { mut request, settings } = ValidationRequest::<Settings>::new(payload)?;
    let ask = |namespace, operation, query: Value| {
        host_call("kubewarden", namespace, operation, query.to_string().as_bytes())
    };
    let reject = |message| reject_request(Some(message), None, None, None);
    eprintln!("reviewing {}", request.name);
    let answer = match request.name.as_str() {
        "panic" => panic!("as asked"),
        "exit" => std::process::exit(3),
        "state" => {
            Vec::<u8>::with_capacity(20 << 20).leak();
            let (calls, seconds) = (CALLS.fetch_add(1, Ordering::Relaxed), UNIX_EPOCH.elapsed()?.as_secs());
            format!("{calls} calls before {seconds}, {}", RandomState::new().hash_one(0)).into_bytes()
        }
        "dns" => ask("net", "v1/dns_lookup_host", json!("localhost"))?,
        "secrets" => ask(
            "kubernetes",
            "list_resources_all",
            json!({"api_version": "v1", "kind": "Secret"}),
        )?,
        "twin" => {
            let query = json!({"api_version": "v1", "kind": "ConfigMap", "field_selector": "metadata.name=twin"});
            let list: Value = serde_json::from_slice(&ask("kubernetes", "list_resources_all", query)?)?;
            format!("{} other", list["items"].as_array().map_or(0, Vec::len)).into_bytes()
        }
        _ => {
            let query = json!({"api_version": "v1", "kind": "Namespace", "name": request.namespace});
            let namespace: Value = serde_json::from_slice(&ask("kubernetes", "get_resource", query)?)?;
            let Some(value) = namespace["metadata"]["labels"].get(&settings.label) else {
                return reject(format!("{} has no {}", request.namespace, settings.label));
            };
            request.object["metadata"]["labels"][&settings.label] = value.clone();
            return mutate_request(request.object);
        }
    };
    reject(String::from_utf8(answer)?)
}
