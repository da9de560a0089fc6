//! Builds the server's write path, admission chain and loops on a fork of the state.
use super::budget::Budget;
use crate::{
    PluginSource,
    plugins::{
        controller_api::ControllerApi,
        service::PluginWriter,
        supervisor::{Policies, stepped::SteppedPolicies},
    },
};
use futures::FutureExt;
use sampan_admission::{Admission, ConfigurationCache};
use sampan_api::ApiError;
use sampan_auth::{authentication::Authenticator, pki::Generation};
use sampan_custom::Converters;
use sampan_objects::{Kinds, Writer};
use sampan_plugin_host::{EventRecorder, PendingEvent};
use sampan_replica::{Fork, ReplicaHandle};
use sampan_sandbox::PluginEngine;
use sampan_state::Store;
use std::sync::{Arc, mpsc::Receiver};

/// The parts of the running server that a fork is made from.
pub struct Blueprint {
    pub replica: ReplicaHandle,
    pub policies: Arc<Policies>,
    pub admission: Arc<Admission>,
    pub controllers: Arc<ControllerApi>,
    pub engine: Arc<PluginEngine>,
    pub plugin_source: Option<Arc<dyn PluginSource>>,
    pub authenticator: Arc<Authenticator>,
    pub generation: Generation,
}

/// A control plane on a fork.
pub struct ForkedServer {
    pub fork: Fork,
    pub writer: Writer,
    pub policies: SteppedPolicies,
    /// The Events that the plugins record.
    pub events: Receiver<Box<PendingEvent>>,
}

impl Blueprint {
    /// Forks a state. It must be called on a thread of the runtime that may block. Unless the fork `runs_loops`, its controllers do
    /// not find out what they have read, which costs a call for each of their objects.
    pub fn fork(&self, store: &Store, budget: &Budget, runs_loops: bool) -> Result<ForkedServer, ApiError> {
        let fork = self.replica.fork(store.clone())?;
        let replica = || fork.replica.clone();
        let (recorder, events) = EventRecorder::unwritten("control-plane");

        let has_time = || runs_loops && budget.check(0).is_ok();
        let budget = budget.clone();
        let controllers = Arc::new(self.controllers.fork(Box::new(move || budget.clone().spent().boxed())));
        let policies = self
            .policies
            .fork(&fork.replica, &recorder, controllers.clone(), &has_time);

        let (plugins, default_plugins, conversion) = policies.on_request();
        let converters = Converters {
            webhooks: self.admission.converters.webhooks.clone(),
            plugins: conversion,
        };
        let admission = Arc::new(Admission {
            replica: replica(),
            plugins,
            default_plugins,
            webhooks: self.admission.webhooks.clone(),
            converters: converters.clone(),
            check_write: self.admission.check_write,
            configurations: ConfigurationCache::for_fork(store.snapshot()),
        });
        controllers.set_reviewer(&admission);

        let writer = Writer {
            replica: replica(),
            kinds: Arc::new(Kinds {
                replica: replica(),
                converters,
            }),
            admission,
            plugins: Box::new(PluginWriter {
                replica: replica(),
                engine: self.engine.clone(),
                plugin_source: self.plugin_source.clone(),
                builtins_stored: Default::default(),
            }),
            authenticator: self.authenticator.clone(),
            generation: self.generation.clone(),
        };
        Ok(ForkedServer {
            fork,
            writer,
            policies,
            events,
        })
    }
}
