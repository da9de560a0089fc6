//! The conventions by which the value of an entrypoint is a verdict.
use serde_json::Value;

#[derive(Clone, Copy)]
pub enum Convention {
    Deny,
    Warn,
    Allow,
    /// An AdmissionReview, or its response.
    Review,
}

#[derive(Default)]
pub struct Decision {
    pub denials: Vec<String>,
    pub warnings: Vec<String>,
}

impl Convention {
    pub fn of(entrypoint: &str) -> Self {
        match entrypoint.rsplit('/').next() {
            Some("deny" | "violation" | "violations") => Convention::Deny,
            Some("warn") => Convention::Warn,
            Some("allow") => Convention::Allow,
            _ => Convention::Review,
        }
    }
}

/// Returns the messages of a set, sorted: OPA's order in Wasm is that of a hash table.
fn messages(items: &[Value]) -> Vec<String> {
    let message = |item: &Value| {
        item.as_str()
            .or(item["msg"].as_str())
            .map_or_else(|| item.to_string(), str::to_owned)
    };
    let mut messages = Vec::from_iter(items.iter().map(message));
    messages.sort_unstable();
    messages
}

impl Decision {
    /// Adds the value of an entrypoint, which is `None` if it is undefined. The error says what is wrong with it.
    pub fn add(&mut self, name: &str, convention: Convention, value: Option<Value>) -> Result<(), &'static str> {
        use Convention::{Allow, Deny, Review, Warn};
        let found = if matches!(convention, Warn) {
            &mut self.warnings
        } else {
            &mut self.denials
        };
        match (convention, value) {
            (Deny | Warn, None | Some(Value::Bool(false))) | (Allow, Some(Value::Bool(true))) => {}
            (Deny | Warn | Allow, Some(Value::Bool(value))) => found.push(format!("{name} is {value}")),
            (Deny | Warn, Some(Value::Array(items))) => found.extend(messages(&items)),
            // In Rego v1, `deny[message] if …` makes an object.
            (Deny | Warn, Some(Value::Object(fields))) if fields.values().all(|value| value == true) => {
                found.extend(fields.keys().cloned());
            }
            (Deny | Warn, _) => return Err("is neither a set of messages nor a boolean"),
            (Allow | Review, None) => found.push(format!("{name} is undefined")),
            (Allow, _) => return Err("is not a boolean"),
            (Review, Some(review)) => return self.add_response(name, review.get("response").unwrap_or(&review)),
        }
        Ok(())
    }

    fn add_response(&mut self, name: &str, response: &Value) -> Result<(), &'static str> {
        let allowed = response["allowed"].as_bool().ok_or(
            "is not an AdmissionReview: any other entrypoint must be a rule named deny, violation, warn or allow",
        )?;
        if !allowed {
            let status = &response["status"];
            let reason = status["message"].as_str().or(status["reason"].as_str());
            self.denials
                .push(reason.map_or_else(|| format!("{name} gives no reason"), str::to_owned));
        } else if !response["patch"].is_null() {
            return Err("has a patch, but a policy in Rego cannot change objects");
        }
        self.warnings.extend(
            response["warnings"]
                .as_array()
                .into_iter()
                .flat_map(|items| messages(items)),
        );
        Ok(())
    }
}
