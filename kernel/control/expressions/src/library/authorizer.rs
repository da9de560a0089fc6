//! The variable `authorizer`: `authorizer.group('apps').resource('deployments').check('update').allowed()`.
use crate::{
    AccessCheck, Budget, Value as V,
    bindings::Authorize,
    error::{EvalError, Evaluated},
};
use std::rc::Rc;

/// The cost of a check in Kubernetes, which allows an expression two of them.
const CHECK_COST: usize = 350_000;

pub(crate) fn call<'a>(
    name: &str,
    arguments: &[V<'a>],
    budget: &mut Budget,
    authorize: Authorize<'_>,
) -> Evaluated<V<'a>> {
    let (mut check, text, rest) = match (name, arguments) {
        ("allowed", [V::Decision(allowed)]) => return Ok(V::Bool(*allowed)),
        ("errored", [V::Decision(_)]) => return Ok(V::Bool(false)),
        ("reason" | "error", [V::Decision(_)]) => return Ok(V::string("")),
        (_, [V::Access(check), V::String(text), rest @ ..]) => (AccessCheck::clone(check), (**text).to_owned(), rest),
        _ => return Err(EvalError::NoOverload),
    };

    if text.len() > 1024 {
        return Err(EvalError::failed(format!(
            "the argument of {name} is longer than 1024 bytes"
        )));
    }
    budget.charge(100)?;

    match (name, rest) {
        ("serviceAccount", [V::String(account)]) => {
            check.service_account = Some((text, account.chars().take(1024).collect()))
        }
        ("path", []) => check.path = text,
        ("group", []) => check.group = text,
        ("resource", []) => check.resource = text,
        ("subresource", []) => check.subresource = text,
        ("namespace", []) => check.namespace = text,
        ("name", []) => check.name = text,
        // Roles grant the same with any selector.
        ("fieldSelector" | "labelSelector", []) => {}
        ("check", []) => {
            budget.charge(CHECK_COST)?;
            check.verb = text;
            return Ok(V::Decision(authorize(&check)));
        }
        _ => return Err(EvalError::NoOverload),
    }
    Ok(V::Access(Rc::new(check)))
}
