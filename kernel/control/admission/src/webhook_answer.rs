//! The AdmissionReview with which a webhook answers.
use sampan_api::views::{self, List, Map};
use serde_json::Value;

views::declare! {
    AdmissionReview {
        api_version: &'a str = "apiVersion";
        kind: &'a str;
    }

    AdmissionResponse {
        uid: &'a str;
        /// Anything but `true` denies.
        allowed: bool;
        status: Refusal<'a>;
        patch: &'a Value;
        patch_type: &'a str = "patchType";
        warnings: List<'a, &'a str>;
        audit_annotations: Map<'a, &'a str> = "auditAnnotations";
    }

    Refusal {
        code: i64;
        reason: &'a str;
        message: &'a str;
    }
}

impl<'a> AdmissionResponse<'a> {
    /// Returns the JSON patch in base64, unless it is absent or empty.
    pub fn encoded_patch(self) -> Option<&'a str> {
        self.patch().as_str().filter(|patch| !patch.is_empty())
    }

    /// Returns whether the request is allowed with a patch that is no text, such as the operations themselves. As in
    /// Kubernetes, an empty list is no patch.
    pub fn allows_with_unreadable_patch(self) -> bool {
        let patch = self.patch();
        let is_readable = patch.is_null() || patch.is_string() || patch.as_array().is_some_and(Vec::is_empty);
        self.allowed() && !is_readable
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_patch_of_the_wrong_type_is_not_taken_for_none() {
        let is_unreadable = |allowed: bool, patch: &Value| {
            let response = json!({"allowed": allowed, "patch": patch});
            AdmissionResponse::new(&response).allows_with_unreadable_patch()
        };
        let operations = json!([{"op": "remove", "path": "/spec/hostNetwork"}]);
        assert!(is_unreadable(true, &operations));
        assert!(
            !is_unreadable(false, &operations),
            "a denial must stay one under the failure policy Ignore"
        );
        for patch in [Value::Null, json!(""), json!("W10="), json!([])] {
            assert!(!is_unreadable(true, &patch), "{patch}");
        }
    }
}
