//! An admission plugin of contract 0.2. It makes the call that the annotation `call` of an object names, and refuses the object
//! with the result.
use sampan_sdk::{
    Value,
    admission::{
        Admission, Description, Operation, Request, Rule, Verdict,
        cluster::{self, Query, ReadError, kind},
        description, review, writes,
    },
};

#[derive(Default)]
pub struct Reader {
    reads: Vec<String>,
    /// The call for objects that name none.
    call: String,
}

impl Admission for Reader {
    fn describe() -> Description {
        description(
            "hostile-admission-02",
            env!("CARGO_PKG_VERSION"),
            "Reads as it is told.",
        )
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        let text = |key: &str| config[key].as_str().unwrap_or_default();
        self.reads = text("reads").split_whitespace().map(str::to_owned).collect();
        self.call = text("call").to_owned();
        answer(text("at-start")).map(drop).map_err(|error| error.to_string())
    }

    fn rules(&self) -> Vec<Rule> {
        let mut rule = writes(&["*/*"]);
        rule.operations.push(Operation::Delete);
        vec![rule]
    }

    fn reads(&self) -> Vec<String> {
        self.reads.clone()
    }

    fn validate(&self, request: &Request) -> Verdict {
        let call = request.object.at(&["metadata", "annotations", "call"]);
        match call.as_str().unwrap_or(&self.call) {
            "" => Verdict::allow(),
            "warn" => Verdict::warn("take care"),
            call => Verdict::deny(answer(call).unwrap_or_else(|error| error.message().to_owned())),
        }
    }
}

fn answer(call: &str) -> Result<String, ReadError> {
    Ok(match call.split('|').collect::<Vec<_>>()[..] {
        ["request"] => review::admission_request(),
        ["namespace"] => review::namespace_object().unwrap_or_default(),
        ["audit"] => review::is_audit().to_string(),
        ["kinds"] => Vec::from_iter(cluster::kinds().into_iter().map(|one| one.kind)).join(" "),
        ["get", version, of, namespace, name] => {
            cluster::get(&kind(version, of), namespace, name)?.unwrap_or("null".into())
        }
        ["list", version, of, namespace, labels, fields] => {
            let query = Query {
                namespace: namespace.into(),
                label_selector: labels.into(),
                field_selector: fields.into(),
            };
            cluster::list(&kind(version, of), &query)?.len().to_string()
        }
        ["list-forever", version, of] => loop {
            cluster::list(&kind(version, of), &Query::default())?;
        },
        ["revision", version, of] => cluster::revision(&kind(version, of))?.to_string(),
        ["allowed", spec] => cluster::is_allowed(spec)?.to_string(),
        ["trap"] => panic!("as it was told"),
        _ => call.to_owned(),
    })
}

sampan_sdk::export_admission!(Reader);
