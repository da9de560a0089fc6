//! Visits the expressions of a rule.
use regorus::unstable::{AssignOp, Expr, Literal, LiteralStmt, Query, Ref, Rule, RuleHead, Span};
use std::collections::BTreeSet;

/// A reference is visited as a whole, without its prefixes.
#[derive(Default)]
pub struct Walk<'a> {
    pending: Vec<&'a Expr>,
    /// The variables that were seen in a place which can bind them.
    pub bound: BTreeSet<&'a str>,
    /// The statements that were seen.
    pub statements: Vec<&'a LiteralStmt>,
}

impl<'a> Walk<'a> {
    pub fn of(rule: &'a Rule) -> Self {
        let mut walk = Walk::default();
        let Rule::Spec { head, bodies, .. } = rule else {
            return walk;
        };
        let (refr, args) = signature(rule);
        walk.add_children(refr);
        walk.bind(args);
        match head {
            RuleHead::Set { key, .. } => walk.add(key),
            RuleHead::Compr { assign, .. } | RuleHead::Func { assign, .. } => {
                walk.add(assign.iter().map(|assign| &assign.value))
            }
        }
        for body in bodies {
            walk.add_query(body.assign.iter().map(|assign| &assign.value), &body.query);
        }
        walk
    }

    pub fn bind(&mut self, patterns: impl IntoIterator<Item = &'a Ref<Expr>>) {
        let mut patterns = Vec::from_iter(patterns);
        while let Some(pattern) = patterns.pop() {
            match &**pattern {
                Expr::Var { span, .. } => self.bound.extend([span.text()]),
                Expr::Array { items, .. } => patterns.extend(items),
                Expr::Object { fields, .. } => patterns.extend(fields.iter().map(|(_, _, value)| value)),
                _ => {}
            }
        }
    }

    fn add(&mut self, exprs: impl IntoIterator<Item = &'a Ref<Expr>>) {
        self.pending.extend(exprs.into_iter().map(|expr| &**expr));
    }

    fn add_query(&mut self, terms: impl IntoIterator<Item = &'a Ref<Expr>>, query: &'a Query) {
        self.add(terms);
        self.statements.extend(&query.stmts);
        for statement in &query.stmts {
            self.add(statement.with_mods.iter().map(|with| &with.r#as));
            match &statement.literal {
                Literal::SomeVars { .. } => {}
                Literal::SomeIn {
                    key, value, collection, ..
                } => {
                    self.bind(key.iter().chain([value]));
                    self.add([collection]);
                }
                Literal::Expr { expr, .. } | Literal::NotExpr { expr, .. } => self.add([expr]),
                Literal::Every {
                    key,
                    value,
                    domain,
                    query,
                    ..
                } => {
                    self.bound.extend(key.iter().chain([value]).map(Span::text));
                    self.add_query([domain], query);
                }
            }
        }
    }

    fn add_children(&mut self, expr: &'a Expr) {
        match expr {
            Expr::Array { items, .. } | Expr::Set { items, .. } | Expr::Call { params: items, .. } => self.add(items),
            Expr::Object { fields, .. } => self.add(fields.iter().flat_map(|(_, key, value)| [key, value])),
            Expr::ArrayCompr { term, query, .. } | Expr::SetCompr { term, query, .. } => self.add_query([term], query),
            Expr::ObjectCompr { key, value, query, .. } => self.add_query([key, value], query),
            Expr::UnaryExpr { expr, .. } => self.add([expr]),
            Expr::RefDot { refr, .. } => self.add_prefix(refr),
            Expr::RefBrack { refr, index, .. } => {
                self.add_prefix(refr);
                self.bind([index]);
                self.add([index]);
            }
            Expr::BinExpr { lhs, rhs, .. } | Expr::BoolExpr { lhs, rhs, .. } | Expr::ArithExpr { lhs, rhs, .. } => {
                self.add([lhs, rhs])
            }
            Expr::AssignExpr { op, lhs, rhs, .. } => {
                self.bind([lhs]);
                self.bind(matches!(op, AssignOp::Eq).then_some(rhs));
                self.add([lhs, rhs]);
            }
            Expr::Membership {
                key, value, collection, ..
            } => self.add(key.iter().chain([value, collection])),
            _ => {}
        }
    }

    fn add_prefix(&mut self, prefix: &'a Expr) {
        match prefix {
            Expr::Call { .. } => self.pending.push(prefix),
            _ => self.add_children(prefix),
        }
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a Expr;

    fn next(&mut self) -> Option<&'a Expr> {
        self.pending.pop().inspect(|expr| self.add_children(expr))
    }
}

/// Returns the name and the arguments of a rule.
pub fn signature(rule: &Rule) -> (&Ref<Expr>, &[Ref<Expr>]) {
    match rule {
        Rule::Default { refr, args, .. } => (refr, args),
        Rule::Spec { head, .. } => match head {
            RuleHead::Func { refr, args, .. } => (refr, args),
            RuleHead::Compr { refr, .. } | RuleHead::Set { refr, .. } => (refr, &[]),
        },
    }
}
