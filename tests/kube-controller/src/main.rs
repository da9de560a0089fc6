//! A controller on the crate `kube`. It keeps a ConfigMap for each Shelf by server-side apply, reports that in the Shelf's
//! status, and records a deletion before it removes its finalizer.
use futures::StreamExt;
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams},
    runtime::{
        Controller,
        controller::Action,
        finalizer::{self, Event},
        watcher,
    },
};
use serde_json::json;
use std::{sync::Arc, time::Duration};

const FINALIZER: &str = "example.com/record";
const RETRY_DELAY: Duration = Duration::from_millis(200);

struct Context {
    shelves: Api<DynamicObject>,
    maps: Api<DynamicObject>,
}

fn shelf_kind() -> ApiResource {
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk("example.com", "v1", "Shelf"), "shelves")
}

fn map_kind() -> ApiResource {
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk("", "v1", "ConfigMap"), "configmaps")
}

async fn handle(event: Event<DynamicObject>, context: Arc<Context>) -> Result<Action, kube::Error> {
    let params = PatchParams::apply("shelves").force();
    match event {
        Event::Apply(shelf) => {
            let (name, label) = (shelf.name_any(), &shelf.data["spec"]["label"]);
            let metadata = json!({"name": name, "ownerReferences": [shelf.controller_owner_ref(&shelf_kind())]});
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"label": label}});
            context.maps.patch(&name, &params, &Patch::Apply(map)).await?;
            let status = json!({"apiVersion": "example.com/v1", "kind": "Shelf", "status": {"label": label}});
            context
                .shelves
                .patch_status(&name, &params, &Patch::Apply(status))
                .await?;
        }
        Event::Cleanup(shelf) => {
            let name = format!("{}-deleted", shelf.name_any());
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
            context.maps.patch(&name, &params, &Patch::Apply(map)).await?;
        }
    }
    Ok(Action::await_change())
}

async fn reconcile(shelf: Arc<DynamicObject>, context: Arc<Context>) -> Result<Action, finalizer::Error<kube::Error>> {
    let shelves = context.shelves.clone();
    finalizer::finalizer(&shelves, FINALIZER, shelf, |event| handle(event, context)).await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), kube::Error> {
    let client = Client::try_default().await?;
    let shelves = Api::<DynamicObject>::default_namespaced_with(client.clone(), &shelf_kind());
    let maps = Api::<DynamicObject>::default_namespaced_with(client, &map_kind());
    // One watcher begins with a list, the other with initial events.
    let controller = Controller::new_with(shelves.clone(), watcher::Config::default(), shelf_kind());
    let controller = controller.owns_with(maps.clone(), map_kind(), watcher::Config::default().streaming_lists());
    let context = Arc::new(Context { shelves, maps });
    let results = controller.run(reconcile, |_, _, _| Action::requeue(RETRY_DELAY), context);
    let mut results = Box::pin(results);
    while let Some(result) = results.next().await {
        if let Err(error) = result {
            eprintln!("controller: {error:?}");
        }
    }
    Ok(())
}
