//! Translates the syntax tree of one body of a rule, and gives each name its variable, rule or function.
//!
//! A name is a declared variable from its declaration to the end of that body. Otherwise it is an import or a rule of the package.
//! Any other name is a variable of the whole rule.
use crate::{
    builtins::Builtin,
    code::{Callee, Collection, NodeId, Query, Step, Target, Term, Tree, VariableId},
    negation::negate,
    paths::{Key, Read, Reference, dotted, error_at, operator, scalar, text, unexpected},
    unions::misread_comprehension,
};
use regorus::{
    Value,
    unstable::{AssignOp, Expr, Literal, LiteralStmt, Ref, Span, WithModifier},
};
use std::collections::{BTreeMap, BTreeSet};

/// The paths that the imports and rules of a module stand for. Each starts with `data` or `input`.
pub type Globals = BTreeMap<String, Vec<Value>>;

pub struct Names<'a> {
    tree: &'a Tree,
    globals: &'a Globals,
    reads: &'a mut BTreeSet<Read>,
    /// Where each variable first appears.
    pub variables: Vec<&'a Span>,
    declared: Vec<(&'a str, VariableId)>,
    undeclared: BTreeMap<&'a str, VariableId>,
}

impl<'a> Names<'a> {
    pub fn new(tree: &'a Tree, globals: &'a Globals, reads: &'a mut BTreeSet<Read>) -> Self {
        Names {
            tree,
            globals,
            reads,
            variables: Vec::new(),
            declared: Vec::new(),
            undeclared: BTreeMap::new(),
        }
    }

    /// Makes the first variables those of the arguments, and returns the statements that match them with the parameters.
    pub fn parameters(&mut self, patterns: &'a [Ref<Expr>]) -> Result<Vec<Step>, String> {
        self.variables.extend(patterns.iter().map(|pattern| pattern.span()));
        let matched = |(variable, pattern): (VariableId, &'a Ref<Expr>)| {
            Ok(Step::Unify(self.pattern(pattern, 0)?, Term::Var(variable)))
        };
        patterns.iter().enumerate().map(matched).collect()
    }

    pub fn body(&mut self, statements: &'a [LiteralStmt]) -> Result<Vec<Step>, String> {
        let mut steps = Vec::new();
        for statement in statements {
            let modifiers = statement.with_mods.iter().map(|with| self.modifier(with));
            let modifiers = modifiers.collect::<Result<Vec<_>, _>>()?;
            let body = self.statement(&statement.literal)?;
            if modifiers.is_empty() {
                steps.extend(body);
            } else {
                steps.push(Step::With(
                    modifiers,
                    Query {
                        body,
                        heads: Vec::new(),
                    },
                ));
            }
        }
        Ok(steps)
    }

    fn new_variable(&mut self, at: &'a Span) -> VariableId {
        self.variables.push(at);
        self.variables.len() - 1
    }

    fn declare(&mut self, name: &'a Span) -> VariableId {
        let variable = self.new_variable(name);
        self.declared
            .extend((name.text() != "_").then_some((name.text(), variable)));
        variable
    }

    /// Looks among the declarations from the position `since`.
    fn declared(&self, name: &str, since: usize) -> Option<VariableId> {
        Some(self.declared[since..].iter().rfind(|known| known.0 == name)?.1)
    }

    /// Declares the variables of a pattern, unless they were declared from the position `since`.
    fn pattern(&mut self, expr: &'a Expr, since: usize) -> Result<Term, String> {
        Ok(match expr {
            Expr::Var { span, .. } => {
                Term::Var(self.declared(span.text(), since).unwrap_or_else(|| self.declare(span)))
            }
            Expr::Array { items, .. } => {
                let items = items.iter().map(|item| self.pattern(item, since));
                Term::Literal(Collection::Array, items.collect::<Result<_, _>>()?)
            }
            Expr::Object { fields, .. } => {
                let mut members = Vec::new();
                for (_, key, value) in fields {
                    members.extend([self.term(key)?, self.pattern(value, since)?]);
                }
                Term::Literal(Collection::Object, members)
            }
            _ => self.term(expr)?,
        })
    }

    fn statement(&mut self, literal: &'a Literal) -> Result<Vec<Step>, String> {
        let since = self.declared.len();
        Ok(match literal {
            Literal::SomeVars { vars, .. } => {
                vars.iter().for_each(|name| _ = self.declare(name));
                Vec::new()
            }
            Literal::SomeIn {
                span,
                key,
                value,
                collection,
            } => {
                let collection = self.term(collection)?;
                let key = match key {
                    Some(key) => self.pattern(key, since)?,
                    None => Term::Var(self.new_variable(span)),
                };
                vec![Step::Each(collection, [key, self.pattern(value, since)?])]
            }
            Literal::Every {
                span,
                key,
                value,
                domain,
                query,
            } => {
                let collection = self.term(domain)?;
                let key = match key {
                    Some(key) => self.declare(key),
                    None => self.new_variable(span),
                };
                let step = Step::Every(collection, [key, self.declare(value)], self.body(&query.stmts)?);
                self.declared.truncate(since);
                vec![step]
            }
            Literal::Expr { expr, .. } => vec![self.expression(expr)?],
            Literal::NotExpr { span, expr } => {
                let has_result = matches!(**expr, Expr::Call { .. });
                negate(self.expression(expr)?, has_result, &mut || self.new_variable(span))
            }
        })
    }

    fn expression(&mut self, expr: &'a Expr) -> Result<Step, String> {
        match expr {
            Expr::AssignExpr {
                op: AssignOp::ColEq,
                lhs,
                rhs,
                ..
            } => {
                let value = self.term(rhs)?;
                Ok(Step::Unify(self.pattern(lhs, self.declared.len())?, value))
            }
            Expr::AssignExpr { lhs, rhs, .. } => Ok(Step::Unify(self.term(lhs)?, self.term(rhs)?)),
            // One more argument receives the result.
            Expr::Call { fcn, params, .. } => match (params.split_last(), self.callee(fcn)) {
                (Some((result, inputs)), Some((_, arity))) if inputs.len() == arity => {
                    let call = self.call(fcn, inputs)?;
                    Ok(Step::Unify(self.term(result)?, call))
                }
                _ => self.term(expr).map(Step::Test),
            },
            _ => self.term(expr).map(Step::Test),
        }
    }

    fn terms(&mut self, exprs: impl IntoIterator<Item = &'a Ref<Expr>>) -> Result<Vec<Term>, String> {
        exprs.into_iter().map(|expr| self.term(expr)).collect()
    }

    pub fn term(&mut self, expr: &'a Expr) -> Result<Term, String> {
        if let Some((kind, [heads, operands])) = misread_comprehension(expr) {
            let or = Callee::Builtin(Builtin::named("or").ok_or_else(|| unexpected(expr))?);
            let union = self
                .terms(operands)?
                .into_iter()
                .reduce(|one, other| Term::Call(or, vec![one, other]));
            let body = Vec::from_iter(union.map(Step::Test));
            let heads = self.terms(heads)?;
            return Ok(Term::Comprehension(kind, Query { body, heads }));
        }

        let (name, operands) = match expr {
            Expr::Var { .. } | Expr::RefDot { .. } | Expr::RefBrack { .. } => {
                return self.reference(Reference::of(expr));
            }
            Expr::Call { fcn, params, .. } => return self.call(fcn, params),
            Expr::Array { items, .. } => return Ok(Term::Literal(Collection::Array, self.terms(items)?)),
            Expr::Set { items, .. } => return Ok(Term::Literal(Collection::Set, self.terms(items)?)),
            Expr::Object { fields, .. } => {
                let members = fields.iter().flat_map(|(_, key, value)| [key, value]);
                return Ok(Term::Literal(Collection::Object, self.terms(members)?));
            }
            Expr::ArrayCompr { term, query, .. } => {
                return self.comprehension(Collection::Array, &[term], &query.stmts);
            }
            Expr::SetCompr { term, query, .. } => return self.comprehension(Collection::Set, &[term], &query.stmts),
            Expr::ObjectCompr { key, value, query, .. } => {
                return self.comprehension(Collection::Object, &[key, value], &query.stmts);
            }
            Expr::UnaryExpr { expr, .. } if matches!(**expr, Expr::Number { .. }) => {
                ("minus", vec![Term::Value(0_i64.into()), self.term(expr)?])
            }
            Expr::Membership {
                key, value, collection, ..
            } => {
                let name = if key.is_some() {
                    "internal.member_3"
                } else {
                    "internal.member_2"
                };
                (name, self.terms(key.iter().chain([value, collection]))?)
            }
            Expr::ArithExpr { lhs, rhs, .. } | Expr::BinExpr { lhs, rhs, .. } | Expr::BoolExpr { lhs, rhs, .. } => {
                (operator(expr), self.terms([lhs, rhs])?)
            }
            _ => return scalar(expr).map(Term::Value).ok_or_else(|| unexpected(expr)),
        };

        let builtin = Builtin::named(name).ok_or_else(|| unexpected(expr))?;
        Ok(Term::Call(Callee::Builtin(builtin), operands))
    }

    fn comprehension(
        &mut self,
        kind: Collection,
        heads: &[&'a Ref<Expr>],
        body: &'a [LiteralStmt],
    ) -> Result<Term, String> {
        let since = self.declared.len();
        let body = self.body(body)?;
        let heads = self.terms(heads.iter().copied())?;
        self.declared.truncate(since);
        Ok(Term::Comprehension(kind, Query { body, heads }))
    }

    pub fn key(&mut self, key: &Key<'a>) -> Result<Term, String> {
        match key {
            Key::Constant(key) => Ok(Term::Value(key.clone())),
            Key::Computed(key) => self.term(key),
        }
    }

    fn reference(&mut self, reference: Reference<'a>) -> Result<Term, String> {
        let at = reference.root.span();
        let mut path = Vec::new();
        let root = match reference.name() {
            None => self.term(reference.root)?,
            Some("_") => Term::Var(self.new_variable(at)),
            Some(name) => match (self.declared(name, 0), self.globals.get(name)) {
                (Some(variable), _) => Term::Var(variable),
                (None, Some(global)) => {
                    if name == "data" {
                        self.reads.extend(reference.inventory_read()?);
                    }
                    path.extend(global.iter().skip(1).cloned().map(Term::Value));
                    if global.first().and_then(text) == Some("data") {
                        Term::Data(Vec::new())
                    } else {
                        Term::Input
                    }
                }
                (None, None) => {
                    let variable = self
                        .undeclared
                        .get(name)
                        .copied()
                        .unwrap_or_else(|| self.new_variable(at));
                    self.undeclared.insert(name, variable);
                    Term::Var(variable)
                }
            },
        };

        for key in &reference.keys {
            path.push(self.key(key)?);
        }
        Ok(match root {
            Term::Data(above) => Term::Data([above, path].concat()),
            _ if path.is_empty() => root,
            _ => Term::Index(Box::new(root), path),
        })
    }

    /// Returns the whole path of a constant reference to an import, a rule, `data` or `input`.
    fn global_path(&self, expr: &Expr) -> Option<Vec<Value>> {
        let reference = Reference::of(expr);
        Some([self.globals.get(reference.name()?)?, &reference.constant()?[1..]].concat())
    }

    fn node(&self, expr: &Expr) -> Option<NodeId> {
        let path = self.global_path(expr).filter(|path| text(&path[0]) == Some("data"))?;
        self.tree.find(&path[1..])
    }

    /// Returns the function of this name, and the number of its arguments. A function of the policy hides a built-in one.
    fn callee(&self, name: &Expr) -> Option<(Callee, usize)> {
        let own = self
            .node(name)
            .and_then(|id| Some((Callee::Function(id), self.tree.0[id].arity?)));
        own.or_else(|| {
            let builtin = Builtin::named(&dotted(&Reference::of(name).constant()?))?;
            Some((Callee::Builtin(builtin), builtin.arity))
        })
    }

    fn call(&mut self, name: &'a Expr, arguments: &'a [Ref<Expr>]) -> Result<Term, String> {
        let why = match self.callee(name) {
            Some((callee, arity)) if arity == arguments.len() => {
                let call = Term::Call(callee, self.terms(arguments)?);
                // `walk` returns an array of its results.
                let walks = matches!(callee, Callee::Builtin(builtin) if builtin.name == "walk");
                let each = walks.then(|| vec![Term::Var(self.new_variable(name.span()))]);
                return Ok(each
                    .into_iter()
                    .fold(call, |call, each| Term::Index(Box::new(call), each)));
            }
            Some((_, arity)) => format!("takes {arity} arguments"),
            None if name.span().text() == "print" => return Ok(Term::Value(true.into())),
            None => "is not defined, or not supported".to_owned(),
        };
        let function = dotted(&Reference::of(name).constant_prefix());
        Err(error_at(name.span(), &format!("the function {function} {why}")))
    }

    fn modifier(&mut self, with: &'a WithModifier) -> Result<(Target, Term), String> {
        let is_global = |expr: &Expr| {
            Reference::of(expr)
                .name()
                .is_some_and(|name| self.declared(name, 0).is_none())
        };
        let function = |expr: &Expr| self.callee(expr).filter(|(_, arity)| *arity > 0 && is_global(expr));
        let rule = |expr: &Expr| self.node(expr).filter(|_| is_global(expr));
        let target = match (function(&with.refr), function(&with.r#as), self.global_path(&with.refr)) {
            (Some((old, arity)), Some((new, its_arity)), _) if arity == its_arity => {
                return Ok((Target::Function(old, new), Term::Value(Value::Null)));
            }
            (Some((old, _)), None, _) if let Some(id) = rule(&with.r#as) => {
                return Ok((Target::Function(old, Callee::Function(id)), Term::Value(Value::Null)));
            }
            (Some((old, _)), ..) => Target::Result(old),
            (None, _, Some(path)) if text(&path[0]) == Some("data") => Target::Data(path[1..].to_vec()),
            (None, _, Some(path)) => Target::Input(path[1..].to_vec()),
            (None, _, None) => {
                let why = "with can replace only a supported function, or a constant path in input or data";
                return Err(error_at(with.refr.span(), why));
            }
        };
        Ok((target, self.term(&with.r#as)?))
    }
}
