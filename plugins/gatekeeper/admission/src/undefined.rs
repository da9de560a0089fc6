//! Gives undefined operands the effect that they have in OPA, whose compiler moves them into statements of their own.
//!
//! | with `a.b` undefined | OPA | the interpreter |
//! |---|---|---|
//! | `not f(a.b)`, `not c[a.b]` | fails | holds |
//! | the head `rule[a.b]` | has no item for this `a` | also loses the other items |
//! | `f(x) = a.b { … } else = c` | is `c` | is undefined |
//!
//! So the source gets a statement `is_array([a.b])`, which fails only if `a.b` is undefined.
use crate::{
    syntax::{Insertion, insert},
    walk::Walk,
};
use regorus::unstable::{BoolOp, Expr, Literal, LiteralStmt, Module, Rule, RuleHead};

/// `module` is the parsed `rego`.
pub fn guard(rego: &str, module: &Module) -> Result<String, String> {
    let mut insertions = Vec::new();
    for rule in &module.policy {
        let Rule::Spec { head, bodies, .. } = &**rule else {
            continue;
        };
        let of_head = match head {
            RuleHead::Set { key, .. } => key.iter().flat_map(|key| whole(key)).collect(),
            RuleHead::Compr { refr, assign, .. } => {
                let value = assign.iter().flat_map(|assign| whole(&assign.value));
                value.chain(inner(refr)).collect()
            }
            RuleHead::Func {
                assign: Some(assign), ..
            } if bodies.len() > 1 => whole(&assign.value),
            RuleHead::Func { .. } => Vec::new(),
        };
        let last = bodies.first().and_then(|body| body.query.stmts.last());
        let mut walk = Walk::of(rule);
        walk.by_ref().for_each(drop);
        for statement in walk.statements {
            let mut operands = match &statement.literal {
                Literal::NotExpr { expr, .. } if statement.with_mods.is_empty() => negated(expr),
                _ => Vec::new(),
            };
            if last.is_some_and(|last| last.sidx == statement.sidx) {
                operands.extend(&of_head);
            }
            operands.retain(|operand| !walk.bound.contains(operand.span().text()));
            if !operands.is_empty() {
                insertions.extend(after(rego, statement, &operands));
            }
        }
    }
    insert(rego, insertions)
}

fn after<'a>(rego: &str, statement: &LiteralStmt, operands: &[&'a Expr]) -> Vec<Insertion<'a>> {
    let (mut start, mut end) = (statement.span.start, statement.span.end);
    // The span of a string lacks its quotes.
    start -= u32::from(rego[..start as usize].ends_with(['"', '`']));
    end += u32::from(rego[end as usize..].starts_with(['"', '`']));
    // A body of one statement needs no braces after `if`.
    let before = rego[..start as usize].trim_end().rsplit('\n').next();
    let is_bare = before.is_some_and(|line| line.ends_with(" if") && !line.contains('#'));
    let (open, close) = if is_bare { ("{", "])}") } else { ("", "])") };
    let items = operands.iter().flat_map(|operand| [operand.span().text(), ","]);
    let guard = ["; is_array(["].into_iter().chain(items).chain([close]);
    guard.map(|text| (end, text)).chain([(start, open)]).collect()
}

/// Returns what OPA evaluates outside of a negation.
fn negated(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Call { params, .. } => params.iter().flat_map(|param| whole(param)).collect(),
        Expr::BoolExpr {
            op: BoolOp::Eq,
            lhs,
            rhs,
            ..
        }
        | Expr::AssignExpr { lhs, rhs, .. } => [inner(lhs), inner(rhs)].concat(),
        Expr::BoolExpr { lhs, rhs, .. }
        | Expr::Membership {
            value: lhs,
            collection: rhs,
            ..
        } => [whole(lhs), whole(rhs)].concat(),
        _ => inner(expr),
    }
}

/// As [`whole`], but of a reference only the indexes.
fn inner(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Var { .. } => Vec::new(),
        Expr::RefDot { refr, .. } => inner(refr),
        Expr::RefBrack { refr, index, .. } => [inner(refr), whole(index)].concat(),
        _ => whole(expr),
    }
}

/// Returns the parts of a term that can be undefined.
fn whole(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Var { span, .. } if span.text() == "_" => Vec::new(),
        Expr::Var { .. } | Expr::RefDot { .. } | Expr::RefBrack { .. } | Expr::Call { .. } => vec![expr],
        Expr::Array { items, .. } | Expr::Set { items, .. } => items.iter().flat_map(|item| whole(item)).collect(),
        Expr::Object { fields, .. } => fields.iter().flat_map(|(_, _, value)| whole(value)).collect(),
        Expr::ArithExpr { lhs, rhs, .. } | Expr::BinExpr { lhs, rhs, .. } => [whole(lhs), whole(rhs)].concat(),
        _ => Vec::new(),
    }
}
