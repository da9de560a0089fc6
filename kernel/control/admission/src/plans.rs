//! Passes the writes of plans through the chain, after the built-in admission has completed them.
use super::{
    chain::Chain,
    request::{Operation as Verb, Request},
    scale::Scaling,
};
use futures::{FutureExt, future::BoxFuture};
use sampan_api::{ApiError, Key, Meta, Object, Operation, Write};
use sampan_auth::pki::Identity;
use sampan_kinds::{Document, pod};
use sampan_patch::difference;
use sampan_state::merge_patch;
use std::collections::HashMap;

/// Number of creations and deletions of pods in a plan that are reviewed at the same time, once the first ones have passed.
const MAX_CONCURRENT: usize = 16;

/// The objects as the earlier writes of a plan leave them.
type Written = HashMap<Key, Object>;

/// The author of a plan.
#[derive(Clone, Copy)]
pub struct Author<'a> {
    who: &'a Identity,
    is_controller: bool,
    /// True if its changes of replicas are reviewed as writes of the subresource `scale`.
    scales: bool,
}

impl<'a> Author<'a> {
    pub fn client(who: &'a Identity) -> Self {
        Author {
            who,
            is_controller: false,
            scales: false,
        }
    }

    /// Returns the author of a controller's or a scheduler's plans.
    pub fn controller(who: &'a Identity) -> Self {
        Author {
            is_controller: true,
            ..Author::client(who)
        }
    }

    pub fn autoscaler(who: &'a Identity) -> Self {
        Author {
            scales: true,
            ..Author::controller(who)
        }
    }

    /// Returns the request that stands for another one if that changes replicas.
    fn scale_request(self, request: Request<'_>) -> Option<Request<'_>> {
        let may_scale = self.scales && request.operation == Verb::Update && request.subresource.is_empty();
        may_scale.then_some(Request {
            subresource: "scale",
            ..request
        })
    }

    /// Returns the request of a write, without the objects.
    fn request(self, write: &'a Write) -> Request<'a> {
        let (operation, subresource) = match write.operation {
            Operation::Create(_) => (Verb::Create, ""),
            Operation::Replace(_) | Operation::Merge(_) => (Verb::Update, ""),
            Operation::ReplaceStatus(_) | Operation::MergeStatus(_) => (Verb::Update, "status"),
            Operation::Delete(_) => (Verb::Delete, ""),
            Operation::Bind(_) => (Verb::Create, "binding"),
        };
        Request {
            by_controller: self.is_controller,
            operation,
            subresource,
            ..Request::create(self.who, &write.key, false)
        }
    }
}

fn new_pod(write: &Write) -> Option<&Object> {
    match &write.operation {
        Operation::Create(pod) if &*write.key.resource == "pods" => Some(pod),
        _ => None,
    }
}

fn creates_or_deletes_pod(write: &Write) -> bool {
    &*write.key.resource == "pods" && matches!(write.operation, Operation::Create(_) | Operation::Delete(_))
}

/// Returns whether a deletion belongs to an earlier patch of its pod. A Job releases a pod and counts it as ended in this way, which
/// must not be committed alone.
fn follows_patch(write: &Write, earlier: &[Write]) -> bool {
    let patches_it = |other: &Write| {
        other.key == write.key && matches!(other.operation, Operation::Merge(_) | Operation::Replace(_))
    };
    matches!(write.operation, Operation::Delete(_)) && earlier.last().is_some_and(patches_it)
}

fn spec_of_new_pod(write: &Write) -> Option<&str> {
    new_pod(write)?.fields.get("spec").map(|spec| spec.get())
}

impl Chain<'_> {
    /// Returns false if nothing in the chain can concern a plan.
    pub fn applies_to_plan(&self, author: Author<'_>, writes: &[Write]) -> bool {
        self.applies_to_any(author, writes) || self.lacks_account(writes)
    }

    /// Returns false if no policy, plugin or webhook can concern these writes.
    pub fn applies_to_any<'w>(&self, author: Author<'_>, writes: impl IntoIterator<Item = &'w Write>) -> bool {
        // Thousands of consecutive writes may match the same rules, so only the first of each run is tested.
        let is_alike = |one: &Write, other: &Write| {
            let is_same_place = one.key.resource == other.key.resource && one.key.namespace == other.key.namespace;
            is_same_place && std::mem::discriminant(&one.operation) == std::mem::discriminant(&other.operation)
        };
        let mut before = None;
        let mut firsts = writes
            .into_iter()
            .filter(|write| before.replace(*write).is_none_or(|before| !is_alike(before, write)));
        firsts.any(|write| {
            let request = author.request(write);
            self.applies_to(&request)
                || author
                    .scale_request(request)
                    .is_some_and(|scale| self.applies_to(&scale))
        })
    }

    /// Returns whether a new pod of a plan names an account that the state lacks. The pods of a template are checked once.
    fn lacks_account(&self, writes: &[Write]) -> bool {
        let is_alike = |one: &Write, other: &Write| {
            one.key.namespace == other.key.namespace && spec_of_new_pod(one) == spec_of_new_pod(other)
        };
        let mut runs = writes.chunk_by(is_alike);
        runs.any(|alike| self.require_account(&alike[0], &Written::new()).is_err())
    }

    fn require_account(&self, write: &Write, written: &Written) -> Result<(), ApiError> {
        let Some(object) = new_pod(write) else { return Ok(()) };
        pod::require_account(&write.key, &Document::from(object), self.state, |key| {
            written.contains_key(key)
        })
    }

    /// Reviews the writes of a plan. With `drops_pods`, the creations and deletions of pods that are refused are taken out of
    /// the plan, and the first refusal is returned.
    ///
    /// # Errors
    /// The first refusal of any other write.
    pub async fn admit_plan(
        &self,
        author: Author<'_>,
        writes: &mut Vec<Write>,
        drops_pods: bool,
    ) -> Result<Option<ApiError>, ApiError> {
        if !self.applies_to_plan(author, writes) {
            return Ok(None);
        }
        self.review_plan_boxed(author, writes, drops_pods).await
    }

    /// With the box, the review is compiled once and for speed in this crate, not in each crate that polls it.
    #[inline(never)]
    fn review_plan_boxed<'a>(
        &'a self,
        author: Author<'a>,
        writes: &'a mut Vec<Write>,
        drops_pods: bool,
    ) -> BoxFuture<'a, Result<Option<ApiError>, ApiError>> {
        self.review_plan(author, writes, drops_pods).boxed()
    }

    async fn review_plan(
        &self,
        author: Author<'_>,
        writes: &mut Vec<Write>,
        drops_pods: bool,
    ) -> Result<Option<ApiError>, ApiError> {
        let mut rest = std::mem::take(writes).into_iter().peekable();
        let mut written = Written::new();
        let mut refusal = None;
        // The number of pods to review next. It starts low, and falls to 0 when all have been refused, so that a webhook that
        // hangs costs one timeout and one connection.
        let mut concurrent = 1;

        while let Some(first) = rest.next() {
            let is_pod = creates_or_deletes_pod(&first);
            // Pods with names of their own may differ, so each gets its review.
            if is_pod && concurrent == 0 && first.key.name.is_empty() {
                continue;
            }

            // A refused deletion says nothing about the pods that follow.
            let least = usize::from(new_pod(&first).is_none());
            let mut batch = vec![first];
            while is_pod
                && batch.len() < concurrent
                && let Some(next) = rest.next_if(creates_or_deletes_pod)
            {
                batch.push(next);
            }

            let may_drop = is_pod && drops_pods && !batch.iter().any(|write| follows_patch(write, writes));
            let mut reviews = Vec::new();
            for write in batch {
                reviews.push(
                    self.admit_with_account(author, with_expectation(write), &written)
                        .boxed(),
                );
            }
            let results = futures::future::join_all(reviews).await;

            let before = writes.len();
            for result in results {
                match result {
                    Ok((write, object)) => {
                        written.extend(object.map(|object| (write.key.clone(), object)));
                        writes.push(write);
                    }
                    Err(error) if may_drop => refusal = refusal.or(Some(error)),
                    Err(error) => return Err(error),
                }
            }

            if is_pod {
                concurrent = (2 * (writes.len() - before)).clamp(least, MAX_CONCURRENT);
            }
        }
        Ok(refusal)
    }

    /// As [`Self::admit_write`]. A new pod needs its account before the review, and after it, since a mutation may name another.
    async fn admit_with_account(
        &self,
        author: Author<'_>,
        write: Write,
        written: &Written,
    ) -> Result<(Write, Option<Object>), ApiError> {
        self.require_account(&write, written)?;
        let (write, object) = self.admit_write(author, write, written).await?;
        self.require_account(&write, written)?;
        Ok((write, object))
    }

    /// Returns the write as it is to be committed, and the object that it leaves.
    async fn admit_write(
        &self,
        author: Author<'_>,
        mut write: Write,
        written: &Written,
    ) -> Result<(Write, Option<Object>), ApiError> {
        let key = &write.key;
        let stored = self.state.get(key);
        let base = author.request(&write);
        let old = written
            .get(key)
            .or(stored.as_deref())
            .filter(|_| base.operation != Verb::Create);
        let request = Request { old, ..base };
        let applies = self.applies_to(&base);
        // The object could be created before the plan is applied.
        if applies && old.is_none() && base.operation != Verb::Create {
            return Err(ApiError::not_found(key));
        }

        let planned = match &write.operation {
            Operation::Delete(deletion) => {
                let deletion = Some(deletion);
                self.allow(&Request { deletion, ..request }, || None).await?;
                None
            }
            Operation::Bind(binding) => {
                self.allow_binding(request, &binding.node, &Meta::default()).await?;
                None
            }
            operation => result_of(operation, key, old)?,
        };
        if self.admit_scaling(author, request, planned.as_ref()).await? {
            return Ok((expecting(write, stored.as_deref()), planned));
        }
        let Some(planned) = planned.as_ref().filter(|_| applies) else {
            return Ok((write, planned));
        };

        let mut next = Document::from(planned);
        let is_status = base.subresource == "status";
        let check = |object: &mut Object| {
            if is_status || object == planned {
                return Ok(());
            }
            self.check_mutated(&request, object)
        };
        self.admit(&request, &mut next, |next| next.edit_object(check)).await?;

        let next = next.into_object();
        if next != *planned {
            write.operation = match (&write.operation, old) {
                (_, None) => Operation::Create(next.clone()),
                _ if is_status => Operation::ReplaceStatus(next.clone()),
                (Operation::Merge(_), Some(old)) => Operation::Merge(difference(&old.to_value(), &next.to_value())),
                _ => Operation::Replace(next.clone()),
            };
        }
        if old.is_none() {
            write.key = write.key.sibling(&next.metadata.name);
            return Ok((write, Some(next)));
        }
        Ok((expecting(write, stored.as_deref()), Some(next)))
    }

    /// Validates and completes an object that a mutation has changed, as a write of the whole object.
    fn check_mutated(&self, request: &Request<'_>, object: &mut Object) -> Result<(), ApiError> {
        let whole = if request.old.is_some() {
            Operation::Replace
        } else {
            Operation::Create
        };
        let mut write = Write::new(request.key.sibling(&object.metadata.name), whole(object.clone()));
        (self.admission.check_write)(&mut write, self.state)?;

        if let Operation::Create(checked) | Operation::Replace(checked) = write.operation {
            *object = checked;
        }
        Ok(())
    }

    /// Reviews an autoscaler's change of replicas as a Scale. Returns true if the write needs no other review.
    async fn admit_scaling(
        &self,
        author: Author<'_>,
        request: Request<'_>,
        next: Option<&Object>,
    ) -> Result<bool, ApiError> {
        let (Some(scale), Some(old), Some(next)) = (author.scale_request(request), request.old, next) else {
            return Ok(false);
        };
        let Some(scaling) = Scaling::of(request.key, old, next, self.state) else {
            return Ok(false);
        };

        let scale = Request {
            old: Some(&scaling.old),
            ..scale
        };
        self.allow(&scale, || Some(scaling.next.clone())).await?;
        Ok(scaling.is_whole_change)
    }
}

/// Makes a write expect the stored revision, since its review holds only for that one.
fn expecting(mut write: Write, stored: Option<&Object>) -> Write {
    if let (0, Some(stored)) = (write.expect, stored) {
        write.expect = stored.metadata.resource_version;
    }
    write
}

/// Makes a write expect the revision that its object names, which the review must not replace with a later one.
fn with_expectation(mut write: Write) -> Write {
    if let (0, Operation::Replace(object) | Operation::ReplaceStatus(object)) = (write.expect, &write.operation) {
        write.expect = object.metadata.resource_version;
    }
    write
}

/// Returns the object that a write leaves; `None` if it changes one that is missing.
fn result_of(operation: &Operation, key: &Key, old: Option<&Object>) -> Result<Option<Object>, ApiError> {
    let merged = |old: &Object, patch| {
        let mut json = old.to_value();
        merge_patch(&mut json, patch);
        Object::from_value(&json)
    };
    let with_status = |old: &Object, from: &Object| {
        let mut next = old.clone();
        next.fields.take_from(&from.fields, "status");
        next
    };
    let mut next = match (operation, old) {
        (Operation::Create(object) | Operation::Replace(object), _) => object.clone(),
        (Operation::Merge(patch), Some(old)) => merged(old, patch)?,
        (Operation::ReplaceStatus(object), Some(old)) => with_status(old, object),
        (Operation::MergeStatus(patch), Some(old)) => with_status(old, &merged(old, patch)?),
        _ => return Ok(None),
    };
    (next.metadata.namespace, next.metadata.name) = (key.namespace.to_string(), key.name.to_string());
    Ok(Some(next))
}
