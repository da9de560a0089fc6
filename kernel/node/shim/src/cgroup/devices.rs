//! Denies writes to the devices that a container may only read. A read-only mount does not do that.
//!
//! No rules are needed for other devices: a container can open only those that are bound into it.
use super::Cgroup;
use crate::{protocol::Device, sys};
use rustix::fs::{major, minor};
use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, MetadataExt},
    },
};

/// A device as the kernel names it.
struct Number {
    is_block: bool,
    major: u32,
    minor: u32,
}

impl Number {
    fn of(device: &Device) -> io::Result<Number> {
        let found = fs::metadata(&device.source)?;
        Ok(Number {
            is_block: found.file_type().is_block_device(),
            major: major(found.rdev()),
            minor: minor(found.rdev()),
        })
    }
}

impl Cgroup {
    /// Denies writes to these devices: by the controller of version 1 if there is one, otherwise by a BPF program.
    pub fn deny_writes(&self, devices: &[&Device]) -> io::Result<()> {
        if devices.is_empty() {
            return Ok(());
        }
        let numbers = devices
            .iter()
            .copied()
            .map(Number::of)
            .collect::<io::Result<Vec<_>>>()?;
        if let Some(dir) = self.dirs.iter().find(|dir| dir.controllers.contains(&"devices")) {
            return numbers.iter().try_for_each(|number| {
                let kind = if number.is_block { 'b' } else { 'c' };
                fs::write(
                    dir.path.join("devices.deny"),
                    format!("{kind} {}:{} w", number.major, number.minor),
                )
            });
        }
        let dir = self.dirs.iter().find(|dir| dir.v2);
        let dir = dir.ok_or_else(|| io::Error::other("the container has no cgroup for devices"))?;
        Ok(sys::attach_device_filter(
            File::open(&dir.path)?.as_fd(),
            &filter(&numbers),
        )?)
    }
}

/// Returns a program that gets `bpf_cgroup_dev_ctx`, and returns 0 to deny the access.
fn filter(numbers: &[Number]) -> Vec<u64> {
    const LOAD: u64 = 0x61;
    const AND: u64 = 0x57;
    const SKIP_UNLESS_EQUAL: u64 = 0x55;
    const SET: u64 = 0xb7;
    const EXIT: u64 = 0x95;
    const FROM_CONTEXT: u64 = 1 << 4;
    const WRITE: u32 = 4 << 16;

    // The layout of `bpf_insn` on a little-endian machine.
    let step = |code: u64, registers: u64, offset: u64, value: u32| {
        code | (registers << 8) | (offset << 16) | (u64::from(value) << 32)
    };

    // Register 2 gets the access and the kind, 3 the major number, and 4 the minor one.
    let mut steps = vec![
        step(LOAD, FROM_CONTEXT | 2, 0, 0),
        step(LOAD, FROM_CONTEXT | 3, 4, 0),
        step(LOAD, FROM_CONTEXT | 4, 8, 0),
        step(AND, 2, 0, WRITE | 0xffff),
    ];

    for number in numbers {
        let kind = if number.is_block { 1 } else { 2 };
        steps.extend([
            step(SKIP_UNLESS_EQUAL, 2, 4, WRITE | kind),
            step(SKIP_UNLESS_EQUAL, 3, 3, number.major),
            step(SKIP_UNLESS_EQUAL, 4, 2, number.minor),
            step(SET, 0, 0, 0),
            step(EXIT, 0, 0, 0),
        ]);
    }

    steps.extend([step(SET, 0, 0, 1), step(EXIT, 0, 0, 0)]);
    steps
}
