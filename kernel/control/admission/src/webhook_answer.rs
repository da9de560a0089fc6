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
}
