//! Collects the translated settings of one ingress controller, and those that may restrict its routes.
use super::routes::Routes;
use crate::import::{
    item::Item,
    plan::ImportPlan,
    rules::{
        allow_list::{AllowList, Argument, arguments},
        programs::{TRAEFIK, program, program_of},
    },
};
use sampan_api::views::{PodTemplateSpec, VolumeMount, WrongType};
use std::collections::BTreeSet;

/// The words before the flags.
const PROGRAMS: AllowList = AllowList("*nginx-ingress-controller *dumb-init -- traefik */traefik /entrypoint.sh");

/// A mount anywhere else may bring a file of settings, or a template.
const MOUNTS: AllowList = AllowList(
    "/data /tmp /tmp/nginx /plugins-storage /usr/local/certificates* /var/run/secrets/* /var/log/* /etc/ssl/* /etc/localtime",
);

/// Something that may keep clients from all routes of a controller.
pub struct Doubt {
    pub cause: String,
    pub message: String,
    pub next: &'static str,
}

/// An annotation of ingress-nginx that stands for a setting of the whole controller.
pub struct Setting {
    pub name: String,
    pub value: String,
    /// An Ingress with one of these annotations does not get it.
    pub unless: Vec<String>,
}

#[derive(Default)]
pub struct Controller {
    /// The position of its workload.
    pub at: usize,
    workload_id: String,
    is_traefik: bool,
    pub arguments: Vec<Argument>,
    /// The IngressClasses that it serves. The empty name stands for Ingresses without a class.
    pub classes: BTreeSet<String>,
    /// The value of the annotation `kubernetes.io/ingress.class` that it serves.
    pub annotated_class: String,
    pub settings: Vec<Setting>,
    /// The namespace and the name of the Secret for the hosts that have no other.
    pub certificate: Option<(String, String)>,
    pub doubts: Vec<Doubt>,
}

impl Controller {
    pub fn new(plan: &ImportPlan, at: usize) -> Self {
        let workload = &plan.items[at];
        let mut controller = Controller {
            at,
            workload_id: workload.id.clone(),
            is_traefik: program(workload) == Some(TRAEFIK),
            ..Controller::default()
        };
        if let Err(wrong) = PodTemplateSpec::checked(workload.pod().json()) {
            controller.unreadable(&wrong);
        }

        let mut has_program = false;
        for container in workload.pod().spec().containers() {
            if program_of(container).is_none() || std::mem::replace(&mut has_program, true) {
                controller.unknown(&format!("container-{}", container.name()));
                continue;
            }

            let words = container.command().iter().chain(container.args());
            controller.arguments = arguments(words.skip_while(|word| PROGRAMS.has(word, "")));

            for path in container.volume_mounts().iter().map(VolumeMount::mount_path) {
                if !MOUNTS.has(path, "") {
                    controller.unknown(&format!("mount{path}"));
                }
            }
        }
        controller
    }

    pub fn is_traefik(&self) -> bool {
        self.is_traefik
    }

    /// Returns the last value of an argument.
    pub fn value(&self, name: &str) -> Option<&str> {
        let found = self.arguments.iter().rfind(|argument| argument.name == name);
        found.map(|argument| argument.value.as_str())
    }

    /// Notes a setting of the workload that is neither translated nor known to be harmless.
    pub fn unknown(&mut self, setting: &str) {
        self.unknown_as(Item::setting_of(&self.workload_id, setting));
    }

    pub fn unknown_as(&mut self, cause: String) {
        let next = if self.is_traefik {
            "Give each route the same restriction, if it is one, or copy the controller with --keep traefik."
        } else {
            "Give each Ingress the same restriction, if it is one, or copy the controller with --keep ingress-nginx."
        };
        let message = "Sampan has no equivalent of this setting of an ingress controller. It may restrict all routes.";
        let message = message.to_owned();
        self.doubts.push(Doubt { cause, message, next });
    }

    /// Notes settings of the wrong type. No validation sees them, since the controller does not move.
    pub fn unreadable(&mut self, wrong: &WrongType) {
        let message = format!("The import cannot read a setting of this ingress controller: {wrong}.");
        self.doubt("types", &message, "Correct it in the export.");
    }

    pub fn doubt(&mut self, setting: &str, message: &str, next: &'static str) {
        let cause = Item::setting_of(&self.workload_id, setting);
        let message = message.to_owned();
        self.doubts.push(Doubt { cause, message, next });
    }

    /// Keeps all routes from plain HTTP, whatever their annotations say.
    pub fn force_https(&mut self) {
        self.settings.push(Setting {
            name: "force-ssl-redirect".to_owned(),
            value: "true".to_owned(),
            unless: Vec::new(),
        });
    }

    pub fn routes(&self, plan: &ImportPlan) -> Routes {
        let mut routes = Routes::all(plan);
        routes.classes.clone_from(&self.classes);
        routes.gateway_classes.retain(|_| self.is_traefik);
        routes
    }
}
