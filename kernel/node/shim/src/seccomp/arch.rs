//! The two system call tables of a node: its own, and that of 32-bit programs.

/// A table of system calls.
pub struct Arch {
    /// `AUDIT_ARCH_…` of `linux/audit.h`, by which the kernel tells a filter which table a call is from.
    pub audit: u32,
    /// Returns the number of a call, if the table has it.
    pub number: fn(&str) -> Option<u32>,
}

/// The table of 64-bit programs.
pub const NATIVE: Arch = Arch {
    #[cfg(target_arch = "x86_64")]
    audit: 0xc000_003e,
    #[cfg(target_arch = "aarch64")]
    audit: 0xc000_00b7,
    number: |name| Some(name.parse::<syscalls::Sysno>().ok()? as u32),
};

/// The table of 32-bit programs.
pub const COMPAT: Arch = if cfg!(target_arch = "x86_64") { X86 } else { ARM };

pub const X86: Arch = Arch {
    audit: 0x4000_0003,
    number: |name| Some(name.parse::<syscalls::x86::Sysno>().ok()? as u32),
};

pub const ARM: Arch = Arch {
    audit: 0x4000_0028,
    number: |name| match name {
        // Private calls of Arm, counted from `__ARM_NR_BASE`.
        "breakpoint" => Some(0xf_0001),
        "cacheflush" => Some(0xf_0002),
        "set_tls" => Some(0xf_0005),
        _ => Some(name.parse::<syscalls::arm::Sysno>().ok()? as u32),
    },
};
