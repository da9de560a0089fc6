//! OPA reads `[a | b | c]` as a comprehension whose body is `b | c`, and the parser as a collection with one union.
use crate::code::Collection;
use regorus::unstable::{BinOp, Expr, Ref};

/// Returns the kind of such a comprehension, its heads, and the operands of the union in its body.
pub fn misread_comprehension(expr: &Expr) -> Option<(Collection, [Vec<&Ref<Expr>>; 2])> {
    let (kind, key, mut head) = match expr {
        Expr::Array { items, .. } if items.len() == 1 => (Collection::Array, None, &items[0]),
        Expr::Set { items, .. } if items.len() == 1 => (Collection::Set, None, &items[0]),
        Expr::Object { fields, .. } if fields.len() == 1 => (Collection::Object, Some(&fields[0].1), &fields[0].2),
        _ => return None,
    };
    // A parenthesis or a comma after the union makes it a member.
    let after = head.span().end as usize..expr.span().end as usize;
    let is_bare = expr.span().source.contents().get(after)?.trim_start().len() == 1;
    let mut operands = Vec::new();
    while let Expr::BinExpr {
        op: BinOp::Union,
        lhs,
        rhs,
        ..
    } = &**head
    {
        operands.insert(0, rhs);
        head = lhs;
    }
    let is_term = !matches!(**head, Expr::ArithExpr { .. } | Expr::BinExpr { .. });
    (is_bare && is_term && !operands.is_empty()).then(|| (kind, [key.into_iter().chain([head]).collect(), operands]))
}
