//! Serves the kind HorizontalPodAutoscaler in `autoscaling/v1`, from the stored objects of `autoscaling/v2`.
use crate::{backend::Backend, body, status::Failure};
use sampan_api::{
    ApiError, Reason, kinds, rpc,
    views::{HorizontalPodAutoscaler, ObjectMeta},
};
use sampan_kinds::horizontal_pod_autoscaler::v1::{
    API_VERSION,
    patch::{add_changes, take_changes},
};

pub use sampan_kinds::horizontal_pod_autoscaler::v1::{from_stored, to_stored};

/// The type that describes this version in the table of types.
pub const SCHEMA_TYPE: &str = "HorizontalPodAutoscalerV1";

/// Attempts of a patch while others write the object.
const ATTEMPTS: usize = 8;

pub fn kind() -> Option<rpc::Kind> {
    kinds::of_resource("horizontalpodautoscalers.autoscaling").map(|stored| rpc::Kind {
        api_version: API_VERSION.to_owned(),
        ..stored.into()
    })
}

pub fn is_translated(kind: &rpc::Kind) -> bool {
    kind.api_version == API_VERSION
}

/// Sends a patch of version 1.
pub async fn patch(api: &Backend, request: rpc::PatchRequest) -> Result<rpc::WriteResponse, Failure> {
    let mut rest = body::parse(&request.patch)?;
    let changes = take_changes(&mut rest)?;

    let mut attempt = 0;
    loop {
        attempt += 1;
        let mut request = request.clone();
        let mut patch = rest.clone();
        if !changes.is_empty() {
            let get = rpc::GetRequest {
                key: request.key.clone(),
                ..Default::default()
            };
            let stored = body::parse(&api.objects().get(get).await?.into_inner().json)?;
            if !HorizontalPodAutoscaler::new(&patch)
                .metadata()
                .has(ObjectMeta::RESOURCE_VERSION)
            {
                let revision = HorizontalPodAutoscaler::new(&stored).metadata().resource_version();
                request.expect = revision.parse().unwrap_or_default();
            }
            add_changes(&mut patch, &changes, stored)?;
        }
        request.patch = patch.to_string().into();

        let may_repeat = request.expect != 0 && attempt < ATTEMPTS;
        match api.objects().patch(request).await {
            Err(status) if may_repeat && ApiError::from(status.clone()).reason == Reason::Conflict => {}
            written => return Ok(written?.into_inner()),
        }
    }
}
