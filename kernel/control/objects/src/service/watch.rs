//! Resolves the kind of a watch, and converts its custom objects. The module `watches` does the rest.
use super::{
    Reader,
    custom::Kinds,
    hooks::{self, Origin},
    list_at_revision::Listing,
};
use crate::{
    ResponseStream, request_span,
    watches::{Conversion, Objects},
};
use futures::{TryStreamExt, future::BoxFuture};
use sampan_api::{ApiError, Selection, ingress_references::is_of_gateway_api, rpc};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_custom::KindVersion;
use sampan_state::{Event, Snapshot};
use std::sync::Arc;

impl Reader {
    pub(super) async fn watch(
        &self,
        who: &Identity,
        request: &rpc::WatchRequest,
    ) -> Result<ResponseStream<rpc::WatchEvent>, ApiError> {
        let (selection, custom) = match request.selection.as_ref() {
            // A node gets these objects as they are stored, so its watch needs no definition and outlasts one.
            Some(asked) if who.node().is_some() && !who.is_rest && is_of_gateway_api(&asked.resource) => {
                (Selection::try_from(asked)?, None)
            }
            asked => self.kinds.resolve_selection(asked).await?,
        };
        request_span::record_selection(&selection);
        if hooks::of(&selection.resource).origin == Origin::Measured {
            authorization::check_selection(who, Verb::Watch, &selection, &self.replica.snapshot())?;
            return Err(hooks::only_read(&selection.resource));
        }
        let kinds = self.kinds.clone();
        let conversion = custom.map(|version| Box::new(ToVersion { version, kinds }) as Box<dyn Conversion>);
        let events = self.watches.open(who, &selection, request, conversion).await?;
        Ok(Box::pin(events.map_err(tonic::Status::from)))
    }
}

struct ToVersion {
    version: KindVersion,
    kinds: Arc<Kinds>,
}

impl Conversion for ToVersion {
    fn list<'a>(&'a self, selection: &'a Selection, state: &'a Snapshot) -> BoxFuture<'a, Result<Objects, ApiError>> {
        let version = self.version.renewed(state);
        let listing = Listing::of(state.clone());
        Box::pin(async move {
            self.kinds
                .list_custom(&version, &listing, selection, None, usize::MAX)
                .await
        })
    }

    fn events<'a>(
        &'a self,
        selection: &'a Selection,
        events: Vec<Arc<Event>>,
    ) -> BoxFuture<'a, Result<Vec<Arc<Event>>, ApiError>> {
        let version = self.version.renewed(&self.kinds.replica.snapshot());
        Box::pin(async move { self.kinds.view_events(&version, selection, &events).await })
    }
}
