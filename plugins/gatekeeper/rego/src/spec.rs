//! The spec of a ConstraintTemplate, which has its Rego in one of two places.
use serde::Deserialize;
use serde_json::Value;

const TARGET: &str = "admission.k8s.gatekeeper.sh";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RegoSource {
    pub rego: String,
    pub libs: Vec<String>,
    pub version: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Spec {
    targets: Vec<Target>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    target: String,
    rego: String,
    libs: Vec<String>,
    code: Vec<Code>,
    operations: Vec<String>,
}

#[derive(Deserialize)]
struct Code {
    engine: String,
    source: Value,
}

impl Spec {
    pub fn reviews(&self, operation: &str) -> bool {
        match self.targets.first().map(|target| &target.operations[..]) {
            None | Some([]) => matches!(operation, "CREATE" | "UPDATE"),
            Some(named) => named.iter().any(|name| name == operation || name == "*"),
        }
    }

    pub fn source(&self) -> Result<RegoSource, String> {
        let target = match &self.targets[..] {
            [target] if target.target == TARGET => target,
            _ => return Err(format!("spec.targets must have one item, with the target {TARGET}")),
        };
        if !target.rego.is_empty() {
            return Ok(RegoSource {
                rego: target.rego.clone(),
                libs: target.libs.clone(),
                ..RegoSource::default()
            });
        }
        match (
            target.code.iter().find(|code| code.engine == "Rego"),
            target.code.first(),
        ) {
            (Some(code), _) => {
                RegoSource::deserialize(&code.source).map_err(|error| format!("the source of the engine Rego: {error}"))
            }
            (None, Some(Code { engine, .. })) => Err(format!(
                "the engine {engine} is not supported: add code for the engine Rego, or write a ValidatingAdmissionPolicy"
            )),
            (None, None) => Err("spec.targets[0] has neither rego nor code".to_owned()),
        }
    }
}
