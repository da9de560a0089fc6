//! Compiles the macros that loop. The parser expands the standard ones to a general form, whose accumulator would be copied at
//! each step; they are recognised here by their step.
use super::{Compiler, Lowered, without_optional};
use crate::{
    CompileError, Type,
    tree::{ExprNode, Fold, Loop},
};
use cel::{
    IdedExpr,
    common::ast::{ComprehensionExpr, Expr, operators as names},
};

struct Parts<'a> {
    fold: Fold,
    range: &'a IdedExpr,
    variables: Vec<&'a str>,
    filter: Option<&'a IdedExpr>,
    body: &'a IdedExpr,
}

impl Compiler<'_> {
    pub(super) fn comprehension(&mut self, comprehension: &ComprehensionExpr) -> Lowered {
        let step = &comprehension.loop_step;
        let (fold, filter, body) = match as_call(step) {
            Some((names::LOGICAL_AND, [_, body])) => (Fold::All, None, Some(body)),
            Some((names::LOGICAL_OR, [_, body])) => (Fold::Exists, None, Some(body)),
            Some((names::CONDITIONAL, [condition, step, _])) => match appended(step) {
                Some(body) => (Fold::List, Some(condition), Some(body)),
                None => (Fold::ExistsOne, None, Some(condition)),
            },
            _ => (Fold::List, None, appended(step)),
        };
        self.repeat(&Parts {
            fold,
            range: &comprehension.iter_range,
            variables: vec![&comprehension.iter_var],
            filter,
            body: body.ok_or_else(|| CompileError::Syntax("the macro is unknown".to_owned()))?,
        })
    }

    /// Compiles a macro that the parser leaves as a call. Returns `None` for any other call.
    pub(super) fn further_macro(&mut self, name: &str, range: &IdedExpr, arguments: &[IdedExpr]) -> Option<Lowered> {
        let (fold, count) = match (name, arguments.len()) {
            ("all", 3) => (Fold::All, 2),
            ("exists", 3) => (Fold::Exists, 2),
            ("existsOne" | "exists_one", 3) => (Fold::ExistsOne, 2),
            ("transformList", 3 | 4) => (Fold::List, 2),
            ("transformMap", 3 | 4) => (Fold::Map, 2),
            ("transformMapEntry", 3 | 4) => (Fold::MapEntries, 2),
            ("sortBy", 2) => (Fold::SortBy, 1),
            ("optMap", 2) => (Fold::OptMap, 1),
            ("optFlatMap", 2) => (Fold::OptFlatMap, 1),
            _ => return None,
        };
        let (variables, rest) = arguments.split_at(count);
        let (body, filter) = rest.split_last()?;
        let parts = Parts {
            fold,
            range,
            variables: variables.iter().map(as_name).collect::<Option<_>>()?,
            filter: filter.first(),
            body,
        };
        Some(self.repeat(&parts))
    }

    fn repeat(&mut self, parts: &Parts<'_>) -> Lowered {
        let (range, of) = self.lower(parts.range)?;
        let fold = parts.fold;
        let pairs = parts.variables.len() == 2;
        let types = match &of {
            _ if matches!(fold, Fold::OptMap | Fold::OptFlatMap) => vec![without_optional(&of).0.clone()],
            Type::List(_) if pairs => vec![Type::Int, of.items().clone()],
            Type::List(_) => vec![of.items().clone()],
            Type::Map(_) => vec![Type::String, of.items().clone()],
            _ => vec![Type::Dyn, Type::Dyn],
        };

        let outer_locals = self.locals.len();
        let outer_repeats = self.repeats;
        self.locals
            .extend(parts.variables.iter().map(|name| (*name).to_owned()).zip(types));
        self.repeats = self.repeats.saturating_mul(of.max_items());
        self.cost = self.cost.saturating_add(self.repeats);

        let filter = parts
            .filter
            .map(|filter| self.condition("filter", filter))
            .transpose()?;
        let (body, item) = self.lower(parts.body)?;
        self.locals.truncate(outer_locals);
        self.repeats = outer_repeats;

        let result = match fold {
            Fold::All | Fold::Exists | Fold::ExistsOne => Type::Bool,
            Fold::List => Type::list_of(item, of.max_items()),
            Fold::OptMap => item.optional(),
            _ => Type::Dyn,
        };
        let repeated = Loop {
            fold,
            range,
            pairs,
            filter,
            body,
        };
        Ok((ExprNode::Loop(Box::new(repeated)), result))
    }
}

fn as_name(expression: &IdedExpr) -> Option<&str> {
    match &expression.expr {
        Expr::Ident(name) => Some(name),
        _ => None,
    }
}

fn as_call(expression: &IdedExpr) -> Option<(&str, &[IdedExpr])> {
    match &expression.expr {
        Expr::Call(call) => Some((&call.func_name, &call.args)),
        _ => None,
    }
}

/// Returns `item` of the step `result + [item]`.
fn appended(step: &IdedExpr) -> Option<&IdedExpr> {
    match &as_call(step)?.1.get(1)?.expr {
        Expr::List(list) => list.elements.first(),
        _ => None,
    }
}
