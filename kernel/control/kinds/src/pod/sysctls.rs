//! Rules of the kernel parameters that a pod sets.
use crate::Causes;
use sampan_api::views::PodSpec;
use std::collections::BTreeSet;

const MAX_NAME_BYTES: usize = 253;

/// Checks the sysctls of a pod's spec; `path` is its position in the object.
pub(super) fn sysctls(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (number, sysctl) in spec.security_context().sysctls().iter().enumerate() {
        let field = format!("{path}.securityContext.sysctls[{number}].name");
        let name = sysctl.name();
        if name.len() > MAX_NAME_BYTES || !name.split(['.', '/']).all(is_segment) {
            let message = format!(
                "\"{name}\": is not a valid name of a sysctl: expected one such as kernel.shm_rmid_forced, of at most \
                 {MAX_NAME_BYTES} characters"
            );
            causes.add(field, message);
        } else if !names.insert(name) {
            causes.add(field, format!("\"{name}\" is a duplicate"));
        }
    }
}

fn is_segment(text: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text
            .chars()
            .all(|letter| is_plain(letter) || matches!(letter, '-' | '_'))
}
