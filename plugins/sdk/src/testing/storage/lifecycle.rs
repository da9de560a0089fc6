//! The calls about one volume from its creation to its deletion, with the checks that a node makes of each answer.
use crate::storage::{
    AccessMode, Backing, Driver, Layout, MIB, MountFlag, Probe, PublishPlan, Removal, Request, Share,
};
use std::fmt::Debug;

/// Makes a call with an instance of the caller's choice, once or several times.
pub type Instances<'a, D> = &'a dyn Fn(&mut dyn FnMut(&D));

struct Lifecycle<'a, D> {
    request: Request,
    instances: Instances<'a, D>,
    answers: Vec<String>,
}

/// Returns the answers to all calls, as text. Panics if a node would not accept one.
pub fn answers<D: Driver>(request: &Request, instances: Instances<'_, D>) -> Vec<String> {
    let mut lifecycle = Lifecycle {
        request: request.clone(),
        instances,
        answers: Vec::new(),
    };
    if let Some(layout) = lifecycle.create() {
        lifecycle.mount(&layout);
        lifecycle.copy(&layout);
        let same = |driver: &D, request: &Request| driver.modify(request, &layout, &request.volume.parameters);
        let modified = lifecycle.call("modify", same);
        assert!(
            modified.is_none_or(|new| new == layout),
            "the same parameters give another layout"
        );
        lifecycle.probe(&layout);
        let removal = lifecycle.call("delete", |driver, request| driver.delete(request, &layout));
        let is_possible = removal != Some(Removal::Archive) || layout.backing != Backing::Memory;
        assert!(is_possible, "a tmpfs cannot be archived");
    }
    lifecycle.answers
}

impl<D: Driver> Lifecycle<'_, D> {
    fn call<T: Debug>(&mut self, step: &str, call: impl Fn(&D, &Request) -> Result<T, String>) -> Option<T> {
        self.request.token = format!("{}/{step}", self.request.volume.name);
        let mut answer = Err(String::new());
        (self.instances)(&mut |driver| answer = call(driver, &self.request));
        let is_silent = answer.as_ref().is_err_and(|message| message.trim().is_empty());
        assert!(!is_silent, "a refusal of {step} has no message");
        self.answers.push(format!("{}: {answer:?}", self.request.token));
        answer.ok()
    }

    fn create(&mut self) -> Option<Layout> {
        let room = self.call("capacity", D::capacity);
        let layout = self.call("create", D::create)?;
        let (Request { volume, node, .. }, backing) = (&self.request, &layout.backing);
        assert!(
            room.is_some_and(|room| room.bytes.is_none_or(|most| volume.bytes <= most)),
            "{} bytes are created, but the capacity {room:?} keeps their pod from the node",
            volume.bytes
        );
        assert!(
            node.can_mount || *backing == Backing::Directory,
            "{layout:?} on a node that cannot mount"
        );
        assert!(node.has_quotas || *backing != Backing::Quota, "the node has no quotas");
        let chosen = file_system(&layout);
        assert!(
            chosen.is_none_or(|name| node.file_systems.contains(name)),
            "the node lacks {chosen:?}"
        );
        let mode = volume.access_modes[0];
        assert!(
            *backing == Backing::Remote || !matches!(mode, AccessMode::ReadOnlyMany | AccessMode::ReadWriteMany),
            "a volume with {mode:?} must be remote"
        );
        check_size(&layout, layout.bytes, volume.bytes);
        Some(layout)
    }

    fn mount(&mut self, layout: &Layout) {
        self.stage(layout, 0);
        let plan = self.call("publish", |driver, request| driver.publish(request, layout));
        let plan = plan.expect("a created volume is published");
        assert!(
            plan != PublishPlan::Overlay || self.request.node.can_mount,
            "an overlay on a node that cannot mount"
        );
        if layout.backing != Backing::Remote {
            return;
        }
        let keys = self.call("topology", |driver, request| driver.topology(request, layout));
        assert!(keys.is_some_and(|keys| keys.len() <= 16), "expected at most 16 keys");
        // The second attachment replaces a node that has never detached.
        for epoch in [1, 2] {
            let attach = |driver: &D, request: &Request| driver.attach(request, layout, epoch);
            self.call(&format!("attach/{epoch}"), attach)
                .expect("a created volume is attached");
            self.stage(layout, epoch);
        }
        for epoch in [2, 1] {
            let detach = |driver: &D, request: &Request| driver.detach(request, layout, epoch);
            self.call(&format!("detach/{epoch}"), detach)
                .expect("an attachment can end");
        }
    }

    fn stage(&mut self, layout: &Layout, epoch: u64) {
        let stage = |driver: &D, request: &Request| driver.stage(request, layout, epoch);
        let plan = self.call(&format!("stage/{epoch}"), stage);
        let plan = plan.expect("a created volume is staged");
        let is_directory = matches!(layout.backing, Backing::Directory | Backing::Quota);
        assert!(
            plan.mount_flags.is_empty() || !is_directory,
            "a directory has mount flags"
        );
        let is_word = |text: &str| !text.is_empty() && !text.starts_with('-') && !text.contains(char::is_control);
        let is_valid = match &plan.share {
            None => layout.backing != Backing::Remote,
            Some(_) if layout.backing != Backing::Remote => false,
            Some(Share::Nfs(nfs)) => self.request.node.has_nfs && is_word(&nfs.server) && nfs.path.starts_with('/'),
            Some(Share::Fuse(fuse)) => {
                let has = |flag| plan.mount_flags.contains(&flag);
                is_word(&fuse.program) && is_word(&fuse.source) && !has(MountFlag::Sync) && !has(MountFlag::Lazytime)
            }
        };
        assert!(is_valid, "the node cannot mount {layout:?} with {plan:?}");
    }

    fn copy(&mut self, layout: &Layout) {
        let chosen = file_system(layout);
        let larger = layout.bytes + 1;
        let agrees = self.call("snapshot", |driver, request| driver.snapshot(request, layout));
        assert!(
            agrees.is_none() || chosen.is_some(),
            "a snapshot of {layout:?}: expected an image"
        );
        for bytes in [1, larger] {
            self.request.volume.bytes = bytes;
            if let Some(copy) = self.call("clone", |driver, request| driver.create_from(request, layout)) {
                assert!(
                    chosen.is_some() && file_system(&copy) == chosen,
                    "{copy:?} as a copy of {layout:?}"
                );
                check_size(layout, copy.bytes, bytes.max(layout.bytes));
            }
        }
        if let Some(bytes) = self.call("expand", |driver, request| driver.expand(request, layout)) {
            check_size(layout, bytes, larger);
        }
    }

    fn probe(&mut self, layout: &Layout) {
        for failure in [None, Some("Input/output error".to_owned())] {
            let bytes = if failure.is_some() { 0 } else { layout.bytes };
            let probe = Probe {
                failure,
                read_only: false,
                total_bytes: bytes,
                free_bytes: bytes,
            };
            let problem = self.call("health", |driver, request| Ok(driver.health(request, layout, &probe)));
            assert!(
                probe.failure.is_none() || problem.flatten().is_some_and(|message| !message.is_empty()),
                "a file system that fails counts as healthy"
            );
        }
    }
}

fn check_size(layout: &Layout, bytes: u64, least: u64) {
    assert!(bytes >= least, "{bytes} bytes for a volume that needs {least}");
    assert!(
        file_system(layout).is_none() || bytes.is_multiple_of(MIB),
        "an image of {bytes} bytes: expected whole MiB"
    );
}

fn file_system(layout: &Layout) -> Option<&String> {
    match &layout.backing {
        Backing::Image(image) => Some(&image.file_system),
        _ => None,
    }
}
