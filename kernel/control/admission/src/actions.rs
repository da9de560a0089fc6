//! Requests without an object to store: deletions, evictions, bindings, and connections to pods.
use super::{
    chain::{Admission, Chain},
    request::{Operation, Request},
    review::Review,
};
use futures::FutureExt;
use sampan_api::{
    ApiError, Key, Meta, Object,
    plan::Deletion,
    rpc::{self, exec_start::Process},
    views::ObjectMeta,
};
use sampan_auth::pki::Identity;
use serde_json::{Value, json};

impl Chain<'_> {
    /// Reviews a request whose object, if it has one, only describes it. Returns the warnings.
    pub async fn allow(
        &self,
        request: &Request<'_>,
        object: impl FnOnce() -> Option<Object>,
    ) -> Result<Vec<String>, ApiError> {
        if !self.applies_to(request) {
            return Ok(Vec::new());
        }
        let mut review = Review::new(&self.admission.converters, self.state, request, object());
        self.mutate(&mut review).boxed().await?;
        self.validate(&mut review).boxed().await?;
        Ok(review.warnings)
    }

    /// Reviews a call of `Delete`, which may be an eviction.
    pub async fn allow_deletion(
        &self,
        who: &Identity,
        key: &Key,
        stored: &Object,
        call: &rpc::DeleteRequest,
    ) -> Result<Vec<String>, ApiError> {
        let base = Request::create(who, key, call.dry_run);
        if call.evict && base.is_about("pods") {
            let eviction = || describing(key, json!({"apiVersion": "policy/v1", "kind": "Eviction"}));
            let request = Request {
                subresource: "eviction",
                ..base
            };
            return self.allow(&request, eviction).await;
        }

        let deletion = Deletion {
            grace_period_seconds: call.grace_period_seconds,
            propagation: call.propagation().into(),
            ..Deletion::default()
        };
        let request = Request {
            operation: Operation::Delete,
            old: Some(stored),
            deletion: Some(&deletion),
            ..base
        };
        self.allow(&request, || None).await
    }

    /// Reviews the binding of a pod to a node, with the labels and annotations of `copied`, which the pod gets.
    pub async fn allow_binding(
        &self,
        mut request: Request<'_>,
        node: &str,
        copied: &Meta,
    ) -> Result<Vec<String>, ApiError> {
        request.subresource = "binding";
        let binding = || {
            let json = json!({"apiVersion": "v1", "kind": "Binding", "target": {"kind": "Node", "name": node}});
            let mut binding = describing(request.key, json)?;
            binding.metadata.labels.clone_from(&copied.labels);
            binding.metadata.annotations.clone_from(&copied.annotations);
            Some(binding)
        };
        self.allow(&request, binding).await
    }
}

/// Returns the object of a subresource, with the names of its parent.
fn describing(key: &Key, mut json: Value) -> Option<Object> {
    json["metadata"] = json!({ObjectMeta::NAME: &*key.name, ObjectMeta::NAMESPACE: &*key.namespace});
    Object::from_value(&json).ok()
}

impl Admission {
    pub async fn allow_session(&self, who: &Identity, start: &rpc::ExecStart) -> Result<(), ApiError> {
        let mut options = json!({"apiVersion": "v1", "kind": "PodAttachOptions", "container": start.container, "stdin": start.stdin, "stdout": true, "stderr": true});
        let mut subresource = "attach";
        if let Some(Process::Command(command)) = &start.process {
            subresource = "exec";
            options["kind"] = "PodExecOptions".into();
            options["command"] = json!(command.args);
            options["tty"] = command.tty.into();
        }
        let key = Key::new("pods", &start.namespace, &start.pod);
        self.allow_connection(who, &key, subresource, options).await
    }

    pub async fn allow_port_forward(&self, who: &Identity, first: &rpc::PortForwardRequest) -> Result<(), ApiError> {
        let ports = Vec::from_iter((!first.check_only).then_some(first.port));
        let options = json!({"apiVersion": "v1", "kind": "PodPortForwardOptions", "ports": ports});
        let key = Key::new("pods", &first.namespace, &first.pod);
        self.allow_connection(who, &key, "portforward", options).await
    }

    pub async fn allow_proxy(&self, who: &Identity, key: &Key) -> Result<(), ApiError> {
        let kind = match &*key.resource {
            "pods" => "PodProxyOptions",
            "services" => "ServiceProxyOptions",
            _ => "NodeProxyOptions",
        };
        self.allow_connection(who, key, "proxy", json!({"apiVersion": "v1", "kind": kind}))
            .await
    }

    async fn allow_connection(
        &self,
        who: &Identity,
        key: &Key,
        subresource: &str,
        options: Value,
    ) -> Result<(), ApiError> {
        let request = Request {
            operation: Operation::Connect,
            subresource,
            ..Request::create(who, key, false)
        };
        let state = self.replica.snapshot();
        self.chain(&state)
            .allow(&request, || describing(key, options))
            .await
            .map(drop)
    }
}
