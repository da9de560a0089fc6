//! The plugin `policy-name`.
use sampan_sdk::{
    admission::{Admission, Description, Request, Rule, Verdict, description, mutated_creations, set_default},
    views::Deployment,
};

/// Gives new Deployments the label `team` of their namespace, and refuses those that are left without one.
#[derive(Default)]
pub struct PolicyName;

impl Admission for PolicyName {
    fn describe() -> Description {
        description("policy-name", env!("CARGO_PKG_VERSION"), "Deployments have a team.")
    }

    fn rules(&self) -> Vec<Rule> {
        vec![mutated_creations(&["deployments.apps"])]
    }

    fn mutate(&self, request: &mut Request) -> Result<(), String> {
        if let Some(team) = request.namespace_labels.get("team") {
            set_default(&mut request.object, &["metadata", "labels", "team"], team.as_str());
        }
        Ok(())
    }

    fn validate(&self, request: &Request) -> Verdict {
        let labels = Deployment::new(&request.object).metadata().labels();
        if !labels.contains_key("team") {
            return Verdict::deny("add the label team to the Deployment or to its namespace");
        }
        Verdict::allow()
    }
}

sampan_sdk::export_admission!(PolicyName);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::serde_json::json;

    #[test]
    fn a_deployment_gets_the_team_of_its_namespace() {
        let mut request = Request::creating("deployments.apps", json!({"metadata": {"name": "web"}}));
        assert!(PolicyName.validate(&request).denial.is_some());
        request.namespace_labels.insert("team".to_owned(), "shop".to_owned());
        PolicyName.mutate(&mut request).unwrap();
        assert_eq!(request.object["metadata"]["labels"]["team"], "shop");
        assert_eq!(PolicyName.validate(&request), Verdict::allow());
    }
}
