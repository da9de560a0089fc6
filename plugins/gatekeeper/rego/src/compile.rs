//! Puts the rules of a template's modules into the tree of `data`, and compiles each of their bodies.
use crate::{
    code::{Branch, Clause, NodeId, Query, RuleNode, Step, Term, Tree},
    names::{Globals, Names},
    order::{MAX_ATTEMPTS, Stuck, order},
    paths::{Key, Read, Reference, dotted, error_at, package, text},
};
use regorus::{
    Value,
    unstable::{Expr, LiteralStmt, Module, Ref, Rule, RuleHead, Span},
};
use std::collections::BTreeSet;

pub struct Compiled {
    pub tree: Tree,
    pub reads: BTreeSet<Read>,
    /// Why a rule cannot be compiled. Its evaluation fails, and the other rules work.
    pub problem: Option<String>,
}

pub fn compile(modules: &[Ref<Module>]) -> Result<Compiled, String> {
    let mut compiler = Compiler {
        compiled: Compiled {
            tree: Tree(vec![RuleNode::default()]),
            reads: BTreeSet::new(),
            problem: None,
        },
        attempts: MAX_ATTEMPTS,
    };
    for module in modules {
        let id = compiler.node(&package(module));
        compiler.compiled.tree.0[id].is_object = true;
        for head in module.policy.iter().map(|rule| Head::of(rule)) {
            let id = compiler.node(&[package(module), head.path].concat());
            let node = &mut compiler.compiled.tree.0[id];
            node.arity = node.arity.or(head.parameters.map(<[_]>::len));
            node.has_computed_keys |= !head.keys.is_empty();
            node.is_object |= node.has_computed_keys;
        }
    }
    for module in modules {
        let globals = compiler.globals(module, modules)?;
        for rule in &module.policy {
            compiler.rule(rule, &package(module), &globals);
        }
    }
    Ok(compiler.compiled)
}

/// The head of a rule, in one form for all kinds of rules.
struct Head<'a> {
    at: &'a Span,
    /// The constant start of the rule's path in its package.
    path: Vec<Value>,
    /// The rest of the path.
    keys: Vec<Key<'a>>,
    parameters: Option<&'a [Ref<Expr>]>,
    value: Key<'a>,
    is_set: bool,
}

impl<'a> Head<'a> {
    fn of(rule: &'a Rule) -> Self {
        let (name, parameters, value, is_set) = match rule {
            Rule::Default { refr, args, value, .. } => {
                (refr, Some(args).filter(|args| !args.is_empty()), Some(value), false)
            }
            Rule::Spec { head, .. } => match head {
                RuleHead::Compr { refr, assign, .. } => (refr, None, assign.as_ref().map(|to| &to.value), false),
                RuleHead::Func { refr, args, assign, .. } => {
                    (refr, Some(args), assign.as_ref().map(|to| &to.value), false)
                }
                RuleHead::Set { refr, key, .. } => (refr, None, key.as_ref(), true),
            },
        };
        let mut reference = Reference::of(name);
        // In Rego v0, `a.b { … }` adds "b" to the set `a`.
        let member = reference.keys.pop_if(|_| is_set && value.is_none());
        let path = reference.constant_prefix();
        Head {
            at: name.span(),
            keys: reference.keys.split_off(path.len().saturating_sub(1)),
            path,
            parameters: parameters.map(Vec::as_slice),
            value: member.unwrap_or_else(|| value_or_true(value)),
            is_set,
        }
    }
}

fn value_or_true(value: Option<&Ref<Expr>>) -> Key<'_> {
    value.map_or(Key::Constant(true.into()), |value| Key::Computed(value))
}

struct Compiler {
    compiled: Compiled,
    /// The number of attempts that remain of [`MAX_ATTEMPTS`].
    attempts: usize,
}

impl Compiler {
    /// Returns the node of a path, and creates it and those above it.
    fn node(&mut self, path: &[Value]) -> NodeId {
        let nodes = &mut self.compiled.tree.0;
        let mut id = 0;
        for (depth, key) in path.iter().enumerate() {
            let next = nodes.len();
            nodes[id].is_object = true;
            id = *nodes[id].children.entry(key.clone()).or_insert(next);
            if id == next {
                let name = dotted(&path[..=depth]);
                nodes.push(RuleNode {
                    name,
                    ..RuleNode::default()
                });
            }
        }
        id
    }

    fn globals(&mut self, module: &Module, modules: &[Ref<Module>]) -> Result<Globals, String> {
        let mut globals = Globals::from(["data", "input"].map(|root| (root.to_owned(), vec![root.into()])));
        let own = package(module);
        for rule in modules
            .iter()
            .filter(|other| package(other) == own)
            .flat_map(|other| &other.policy)
        {
            if let Some(name) = Head::of(rule).path.first().and_then(text) {
                let path = || [&["data".into()], &own[..], &[name.into()]].concat();
                globals.entry(name.to_owned()).or_insert_with(path);
            }
        }
        for import in &module.imports {
            let reference = Reference::of(&import.refr);
            match reference.name() {
                Some("data") => self.compiled.reads.extend(reference.inventory_read()?),
                Some("input") => {}
                _ => continue,
            }
            let path = reference.constant_prefix();
            let alias = import.r#as.as_ref().map(Span::text).or(path.last().and_then(text));
            globals.insert(alias.unwrap_or_default().to_owned(), path.clone());
        }
        Ok(globals)
    }

    fn rule(&mut self, rule: &Rule, package: &[Value], globals: &Globals) {
        let head = Head::of(rule);
        let id = self.node(&[package, &head.path].concat());
        let Rule::Spec { bodies, .. } = rule else {
            self.compiled.tree.0[id].default = Some(self.branch(id, &head, &head.value, &[], globals));
            return;
        };
        let first = bodies.first().map_or(&[][..], |body| &body.query.stmts);
        let mut clauses = vec![vec![self.branch(id, &head, &head.value, first, globals)]];
        for body in bodies.iter().skip(1) {
            let own = value_or_true(body.assign.as_ref().map(|to| &to.value));
            let value = if body.is_else { &own } else { &head.value };
            let branch = self.branch(id, &head, value, &body.query.stmts, globals);
            match clauses.last_mut().filter(|_| body.is_else) {
                Some(branches) => branches.push(branch),
                None => clauses.push(vec![branch]),
            }
        }
        let is_set = head.is_set;
        let clauses = clauses.into_iter().map(|branches| Clause { branches, is_set });
        self.compiled.tree.0[id].clauses.extend(clauses);
    }

    fn branch(
        &mut self,
        id: NodeId,
        head: &Head<'_>,
        value: &Key<'_>,
        body: &[LiteralStmt],
        globals: &Globals,
    ) -> Branch {
        let parameters = head.parameters.unwrap_or_default();
        let arity = self.compiled.tree.0[id].arity.unwrap_or_default();
        let mut names = Names::new(&self.compiled.tree, globals, &mut self.compiled.reads);

        let mut translate = || {
            if parameters.len() != arity {
                return Err(error_at(head.at, "the rule has another number of arguments elsewhere"));
            }
            let body = [names.parameters(parameters)?, names.body(body)?].concat();
            let heads = head.keys.iter().chain([value]).map(|key| names.key(key));
            let heads = heads.collect::<Result<Vec<Term>, _>>()?;
            let ordered = order(&Query { body, heads }, arity, names.variables.len(), &mut self.attempts);
            ordered.map_err(|stuck| match stuck {
                Stuck::Unbound(variable) => {
                    let at = names.variables.get(variable).unwrap_or(&head.at);
                    error_at(at, &format!("the variable {} is not defined", at.text()))
                }
                Stuck::TooComplex => error_at(
                    head.at,
                    "too many statements stand before those that bind their variables",
                ),
            })
        };

        let (query, variables) = translate().unwrap_or_else(|why| {
            self.compiled.problem.get_or_insert_with(|| why.clone());
            let body = vec![Step::Fail(why)];
            let heads = vec![Term::Value(Value::Null)];
            (Query { body, heads }, arity)
        });
        Branch { query, variables }
    }
}
