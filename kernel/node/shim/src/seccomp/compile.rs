//! Compiles a seccomp profile to a filter program. Of the rules that match a call, the strictest decides.
use super::{
    ARCH, ARGUMENT, NUMBER, Step, answer,
    arch::{self, Arch},
    equals, load,
    profile::{Comparison, Operator, Profile, ProfileError, action},
    search, skip, step,
};
use crate::protocol::SeccompProgram;
use std::collections::{BTreeMap, BTreeSet};

/// The kernel's limit of a program.
const MAX_STEPS: usize = 4096;

const ARGUMENTS: u8 = 6;

/// The first number of Arm's private calls, and of the x32 ABI, which has the architecture of 64-bit programs.
const PRIVATE_FROM: u32 = 0xf_0000;
const X32_FROM: u32 = 0x4000_0000;

const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned();

/// Calls that 32-bit programs can also make through another, each with the first argument that selects the first of them.
const MULTIPLEXED: [(&str, u64, &str); 4] = [
    (
        "socketcall",
        1,
        "socket bind connect listen accept getsockname getpeername socketpair send recv sendto recvfrom shutdown \
         setsockopt getsockopt sendmsg recvmsg accept4 recvmmsg sendmmsg",
    ),
    ("ipc", 1, "semop semget semctl semtimedop"),
    ("ipc", 11, "msgsnd msgrcv msgget msgctl"),
    ("ipc", 21, "shmat shmdt shmget shmctl"),
];

/// An action for a call whose arguments meet all comparisons.
#[derive(Clone, PartialEq)]
struct Rule {
    action: u32,
    comparisons: Vec<Comparison>,
}

impl Profile {
    pub fn compile(&self, capabilities: &[String]) -> Result<SeccompProgram, ProfileError> {
        let default = action(&self.default_action, self.default_errno_ret)?;
        let rules = self.rules(capabilities)?;
        check(&rules, default)?;
        let mut steps = vec![load(ARCH)];
        for arch in [arch::NATIVE]
            .into_iter()
            .chain(self.allows_32_bits().then_some(arch::COMPAT))
        {
            let bits = if arch.audit == arch::NATIVE.audit {
                u64::MAX
            } else {
                u32::MAX.into()
            };
            let mut calls = vec![load(NUMBER)];
            calls.extend(search(&ranges(&arch, &rules, default), &|rules| program(rules, bits)));
            steps.extend([equals(arch.audit, 1, 0), skip(&calls)]);
            steps.extend(calls);
        }
        steps.push(answer(libc::SECCOMP_RET_KILL_PROCESS));
        if steps.len() > MAX_STEPS {
            return Err(ProfileError::TooLong);
        }
        Ok(SeccompProgram {
            steps: steps.iter().map(|step| (step.code, step.jt, step.jf, step.k)).collect(),
            flags: self.flags()?,
        })
    }

    /// Returns the rules with the names of their calls, the strictest first.
    fn rules(&self, capabilities: &[String]) -> Result<Vec<(&str, Rule)>, ProfileError> {
        let mut rules = Vec::new();
        for calls in self.syscalls.iter().flatten() {
            let action = action(&calls.action, calls.errno_ret)?;
            let args = calls.args.as_deref().unwrap_or_default();
            let indices = BTreeSet::from_iter(args.iter().map(|comparison| comparison.index));
            if let Some(index) = indices.range(ARGUMENTS..).next() {
                return Err(ProfileError::Unsupported("the argument index", index.to_string()));
            }

            if !calls.apply_to(capabilities)? {
                continue;
            }

            // As in runc, the comparisons are alternatives if two are about the same argument.
            let alternatives = if indices.len() < args.len() {
                args.chunks(1).collect()
            } else {
                vec![args]
            };
            for name in calls.names.iter().flatten().chain(&calls.name) {
                let each = alternatives.iter().map(|comparisons| comparisons.to_vec());
                rules.extend(each.map(|comparisons| (name.as_str(), Rule { action, comparisons })));
                if rules.len() > MAX_STEPS {
                    return Err(ProfileError::TooLong);
                }
            }
        }

        // The order in which the kernel prefers the results of several filters.
        rules.sort_by_key(|(_, rule)| (rule.action & libc::SECCOMP_RET_ACTION_FULL).cast_signed());
        Ok(rules)
    }
}

impl SeccompProgram {
    pub(crate) fn instructions(&self) -> Vec<Step> {
        self.steps
            .iter()
            .map(|&(code, jt, jf, k)| Step { code, jt, jf, k })
            .collect()
    }
}

fn allows(action: u32) -> bool {
    matches!(action, libc::SECCOMP_RET_ALLOW | libc::SECCOMP_RET_LOG)
}

fn number(arch: &Arch, name: &str) -> Option<u32> {
    // The table of arm64 has another name for it.
    (arch.number)(name).or_else(|| (arch.number)("fstatat").filter(|_| name == "newfstatat"))
}

fn check(rules: &[(&str, Rule)], default: u32) -> Result<(), ProfileError> {
    // Profiles name the calls of other architectures, so an unknown name is an error only where it would leave a call allowed.
    for (name, _) in rules.iter().filter(|(_, rule)| allows(default) && !allows(rule.action)) {
        if [arch::NATIVE, arch::X86, arch::ARM]
            .iter()
            .all(|arch| number(arch, name).is_none())
        {
            return Err(ProfileError::UnknownCall((*name).to_owned()));
        }
    }
    // A process that can neither execute its program nor exit would spin.
    for needed in ["execve", "exit_group"] {
        let strictest = rules.iter().find(|(name, _)| *name == needed);
        if !allows(strictest.map_or(default, |(_, rule)| rule.action)) {
            return Err(ProfileError::Denies(needed));
        }
    }
    Ok(())
}

/// Returns the rule for the same call through `socketcall` or `ipc`. Its arguments are then in memory, which a filter cannot
/// read, so comparisons count as met only if the rule restricts.
fn multiplexed(name: &str, rule: &Rule) -> Option<(&'static str, Rule)> {
    let (through, selector) = MULTIPLEXED.iter().find_map(|(through, first, names)| {
        Some((
            *through,
            first + names.split(' ').position(|known| known == name)? as u64,
        ))
    })?;
    // `ipc` has a version in the upper bits.
    let comparisons = vec![Comparison {
        index: 0,
        value: 0xffff,
        value_two: selector,
        op: Operator::MaskedEqual,
    }];
    (rule.comparisons.is_empty() || !allows(rule.action)).then_some((through, Rule { comparisons, ..*rule }))
}

/// Returns the start and the rules of each range of calls. The last rule of each has no comparisons.
fn ranges(arch: &Arch, rules: &[(&str, Rule)], default: u32) -> Vec<(u32, Vec<Rule>)> {
    let mut calls: BTreeMap<u32, Vec<Rule>> = BTreeMap::new();
    for direct in rules {
        for (name, rule) in [Some(direct.clone()), multiplexed(direct.0, &direct.1)]
            .into_iter()
            .flatten()
        {
            if let Some(call) = number(arch, name) {
                calls.entry(call).or_default().push(rule);
            }
        }
    }
    // As in runc, calls that are newer than all of the profile fail with `ENOSYS`, so that programs fall back to older ones.
    let newest = calls.range(..PRIVATE_FROM).next_back().filter(|_| !allows(default));
    let unknown_from = newest.map_or(X32_FROM, |(call, _)| call + 1);
    let starts = BTreeSet::from_iter(calls.keys().flat_map(|call| [*call, call + 1]).chain([0, unknown_from]));
    let mut ranges = Vec::from_iter(starts.into_iter().map(|start| {
        let mut rules = calls.remove(&start).unwrap_or_default();
        rules.push(Rule {
            action: if start < unknown_from { default } else { ENOSYS },
            comparisons: Vec::new(),
        });
        rules.truncate(rules.iter().take_while(|rule| !rule.comparisons.is_empty()).count() + 1);
        (start, rules)
    }));
    ranges.dedup_by(|next, before| next.1 == before.1);
    ranges
}

/// Returns a program that answers with the first rule that matches. `bits` are those that an argument has.
fn program(rules: &[Rule], bits: u64) -> Vec<Step> {
    let of_rule = |rule: &Rule| {
        rule.comparisons
            .iter()
            .fold(vec![answer(rule.action)], |rest, comparison| {
                [&compare(comparison, bits)[..], &[skip(&rest)], &rest].concat()
            })
    };
    rules.iter().flat_map(of_rule).collect()
}

/// Returns a program that skips the instruction after it if a comparison holds. It compares the upper halves first.
fn compare(comparison: &Comparison, bits: u64) -> [Step; 8] {
    let [less, equal, greater] = match comparison.op {
        Operator::NotEqual => [1, 0, 1],
        Operator::Less => [1, 0, 0],
        Operator::LessOrEqual => [1, 1, 0],
        Operator::Equal | Operator::MaskedEqual => [0, 1, 0],
        Operator::GreaterOrEqual => [0, 1, 1],
        Operator::Greater => [0, 0, 1],
    };
    let (mask, value) = match comparison.op {
        Operator::MaskedEqual => (bits & comparison.value, comparison.value_two),
        _ => (bits, comparison.value),
    };
    let [(upper_mask, lower_mask), (upper, lower)] =
        [mask, value & mask].map(|both| ((both >> 32) as u32, both as u32));
    let and = |mask| step(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, mask, 0, 0);
    let exceeds = |value, yes| step(libc::BPF_JMP | libc::BPF_JGT | libc::BPF_K, value, yes, 0);
    let offset = ARGUMENT + 8 * u32::from(comparison.index);
    [
        load(offset + 4),
        and(upper_mask),
        exceeds(upper, 5 + greater),
        equals(upper, 0, 4 + less),
        load(offset),
        and(lower_mask),
        exceeds(lower, 1 + greater),
        equals(lower, equal, less),
    ]
}
