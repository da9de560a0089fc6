//! The result of each check of an Ingress, and how the checks read lists.

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub reason: &'static str,
    pub message: String,
}
