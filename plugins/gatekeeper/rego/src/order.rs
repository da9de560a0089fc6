//! Orders the statements of a body so that each variable is bound before it is read, and makes each iteration a statement.
//!
//! As in OPA, the statements keep their order where they can. One that needs an unbound variable waits for the next pass. Afterwards
//! it is known for each variable where it gets its value, so the evaluation never has to undo a binding.
use crate::code::{Collection, Query, Step, Term, VariableId};
use std::collections::BTreeSet;

/// The most terms and statements that are tried for one template. Passes within nested comprehensions multiply.
pub const MAX_ATTEMPTS: usize = 500_000;

pub enum Stuck {
    Unbound(VariableId),
    TooComplex,
}

/// Returns the ordered query and the number of its variables. Of the given `variables`, the first are `arguments`.
pub fn order(query: &Query, arguments: usize, variables: usize, attempts: &mut usize) -> Result<(Query, usize), Stuck> {
    let mut orderer = Orderer {
        is_bound: (0..variables).map(|variable| variable < arguments).collect(),
        trail: Vec::new(),
        enclosing: BTreeSet::new(),
        steps: Vec::new(),
        attempts,
    };
    let query = orderer.query(&query.body, &query.heads)?;
    Ok((query, orderer.is_bound.len()))
}

struct Orderer<'a> {
    is_bound: Vec<bool>,
    /// The bound variables, in the order of their binding.
    trail: Vec<VariableId>,
    /// The variables of the bodies that are being ordered. A comprehension shares these, and has any others to itself.
    enclosing: BTreeSet<VariableId>,
    /// The ordered statements of the innermost body.
    steps: Vec<Step>,
    attempts: &'a mut usize,
}

impl Orderer<'_> {
    fn query(&mut self, body: &[Step], heads: &[Term]) -> Result<Query, Stuck> {
        let mut own = Vec::new();
        body.iter().for_each(|step| step.variables(false, &mut own));
        own.retain(|variable| self.enclosing.insert(*variable));
        let outer = std::mem::take(&mut self.steps);
        let heads = self.body(body).and_then(|()| self.values(heads));
        own.iter().for_each(|variable| _ = self.enclosing.remove(variable));
        let body = std::mem::replace(&mut self.steps, outer);
        Ok(Query { body, heads: heads? })
    }

    /// Orders a body whose bindings end with it. `given` has the variables that are bound at its start.
    fn closure(&mut self, given: &[VariableId], body: &[Step], heads: &[Term]) -> Result<Query, Stuck> {
        let mut used = Vec::new();
        body.iter().for_each(|step| step.variables(true, &mut used));
        heads.iter().for_each(|head| head.variables(true, &mut used));
        self.spend(used.len())?;
        if let Some(variable) = used
            .iter()
            .find(|variable| self.enclosing.contains(variable) && !self.is_bound[**variable])
        {
            return Err(Stuck::Unbound(*variable));
        }
        let bindings = self.trail.len();
        given.iter().for_each(|variable| self.bind(*variable));
        let query = self.query(body, heads);
        self.unbind(bindings);
        query
    }

    fn body(&mut self, body: &[Step]) -> Result<(), Stuck> {
        let mut pending = Vec::new();
        body.iter().for_each(|step| split(step, &mut pending));
        while !pending.is_empty() {
            let before = pending.len();
            let mut first_stuck = None;
            pending.retain(|step| {
                let result = self.attempt(|this| this.step(step, false));
                result.map_err(|stuck| _ = first_stuck.get_or_insert(stuck)).is_err()
            });
            if let Some(stuck) = first_stuck.filter(|_| pending.len() == before) {
                let lenient = pending
                    .iter()
                    .position(|step| self.attempt(|this| this.step(step, true)).is_ok());
                self.spend(1)?;
                pending.remove(lenient.ok_or(stuck)?);
            }
        }
        Ok(())
    }

    /// Leaves no statement and no binding if `order` is stuck.
    fn attempt(&mut self, order: impl FnOnce(&mut Self) -> Result<(), Stuck>) -> Result<(), Stuck> {
        let steps = self.steps.len();
        let bindings = self.trail.len();
        self.spend(1).and_then(|()| order(self)).inspect_err(|_| {
            self.steps.truncate(steps);
            self.unbind(bindings);
        })
    }

    fn spend(&mut self, attempts: usize) -> Result<(), Stuck> {
        *self.attempts = self.attempts.saturating_sub(attempts);
        if *self.attempts == 0 {
            Err(Stuck::TooComplex)
        } else {
            Ok(())
        }
    }

    fn bind(&mut self, variable: VariableId) {
        self.is_bound[variable] = true;
        self.trail.push(variable);
    }

    fn unbind(&mut self, bindings: usize) {
        self.trail
            .drain(bindings..)
            .for_each(|variable| self.is_bound[variable] = false);
    }

    fn new_bound_variable(&mut self) -> VariableId {
        let variable = self.is_bound.len();
        self.is_bound.push(false);
        self.bind(variable);
        variable
    }

    /// OPA refuses a negation that iterates, as in `not a[_] == 1`. Stored templates may have one, so with `is_lenient` the
    /// iteration goes before the negation.
    fn step(&mut self, step: &Step, is_lenient: bool) -> Result<(), Stuck> {
        let ordered = match step {
            Step::Test(term) => Step::Test(self.value(term)?),
            Step::Unify(one, other) => {
                let forward = self.attempt(|this| this.unify(one, other));
                return forward.or_else(|stuck| self.unify(other, one).map_err(|_| stuck));
            }
            Step::Each(collection, [key, value]) => {
                let collection = self.value(collection)?;
                let mut checks = Vec::new();
                let patterns = [self.pattern(key, &mut checks)?, self.pattern(value, &mut checks)?];
                self.steps.push(Step::Each(collection, patterns));
                return self.body(&checks);
            }
            Step::Every(collection, variables, body) => Step::Every(
                self.value(collection)?,
                *variables,
                self.closure(variables, body, &[])?.body,
            ),
            Step::Not(negated) => {
                let bindings = self.trail.len();
                self.step(negated, false)?;
                if let Some(variable) = self.trail.get(bindings).filter(|_| !is_lenient) {
                    return Err(Stuck::Unbound(*variable));
                }
                Step::Not(Box::new(self.steps.pop().ok_or(Stuck::TooComplex)?))
            }
            Step::With(modifiers, query) => {
                let modifiers = modifiers
                    .iter()
                    .map(|(target, value)| Ok((target.clone(), self.value(value)?)));
                let modifiers = modifiers.collect::<Result<_, _>>()?;
                let bindings = self.trail.len();
                let body = self.query(&query.body, &[])?.body;
                let heads = self.trail[bindings..].iter().copied().map(Term::Var).collect();
                Step::With(modifiers, Query { body, heads })
            }
            Step::Fail(why) => Step::Fail(why.clone()),
        };

        self.steps.push(ordered);
        Ok(())
    }

    fn unify(&mut self, pattern: &Term, value: &Term) -> Result<(), Stuck> {
        let value = self.value(value)?;
        let mut checks = Vec::new();
        let pattern = if self.binds(pattern) {
            self.pattern(pattern, &mut checks)?
        } else {
            self.value(pattern)?
        };
        self.steps.push(Step::Unify(pattern, value));
        self.body(&checks)
    }

    /// Returns whether a term is a pattern with an unbound variable.
    fn binds(&self, term: &Term) -> bool {
        match term {
            Term::Var(variable) => !self.is_bound[*variable],
            Term::Literal(Collection::Array | Collection::Object, members) => {
                members.iter().any(|member| self.binds(member))
            }
            _ => false,
        }
    }

    /// A part that is to be computed may need the pattern's own variables. So it gets a variable, and a later statement in `checks`.
    fn pattern(&mut self, term: &Term, checks: &mut Vec<Step>) -> Result<Term, Stuck> {
        self.spend(1)?;
        Ok(match term {
            Term::Var(variable) if !self.is_bound[*variable] => {
                self.bind(*variable);
                Term::Bind(*variable)
            }
            Term::Var(_) | Term::Value(_) => term.clone(),
            Term::Literal(kind @ (Collection::Array | Collection::Object), members) => {
                let members = members.iter().enumerate().map(|(index, member)| match kind {
                    Collection::Object if index.is_multiple_of(2) => self.value(member),
                    _ => self.pattern(member, checks),
                });
                Term::Literal(*kind, members.collect::<Result<_, _>>()?)
            }
            _ => {
                let variable = self.new_bound_variable();
                checks.push(Step::Unify(Term::Var(variable), term.clone()));
                Term::Bind(variable)
            }
        })
    }

    /// A later term may bind a variable of an earlier one, as in `i == list[i]`.
    fn values(&mut self, terms: &[Term]) -> Result<Vec<Term>, Stuck> {
        let mut ordered: Vec<Option<Term>> = vec![None; terms.len()];
        loop {
            let bindings = self.trail.len();
            let mut first_stuck = None;
            for (term, done) in terms.iter().zip(&mut ordered).filter(|(_, done)| done.is_none()) {
                if let Err(stuck) = self.attempt(|this| this.value(term).map(|term| *done = Some(term))) {
                    first_stuck.get_or_insert(stuck);
                }
            }
            match first_stuck {
                None => return Ok(ordered.into_iter().flatten().collect()),
                Some(stuck) if self.trail.len() == bindings => return Err(stuck),
                Some(_) => {}
            }
        }
    }

    fn value(&mut self, term: &Term) -> Result<Term, Stuck> {
        self.spend(1)?;
        Ok(match term {
            Term::Var(variable) if !self.is_bound[*variable] => return Err(Stuck::Unbound(*variable)),
            Term::Value(_) | Term::Var(_) | Term::Bind(_) | Term::Input => term.clone(),
            Term::Data(path) => self.reference(Term::Data(Vec::new()), path)?,
            Term::Index(root, path) => {
                let root = self.value(root)?;
                self.reference(root, path)?
            }
            Term::Literal(kind, members) => Term::Literal(*kind, self.values(members)?),
            Term::Comprehension(kind, query) => {
                Term::Comprehension(*kind, self.closure(&[], &query.body, &query.heads)?)
            }
            Term::Call(callee, arguments) => Term::Call(*callee, self.values(arguments)?),
        })
    }

    /// Each key with an unbound variable iterates over the path before it.
    fn reference(&mut self, mut term: Term, path: &[Term]) -> Result<Term, Stuck> {
        for key in path {
            if self.binds(key) {
                let mut checks = Vec::new();
                let key = self.pattern(key, &mut checks)?;
                let member = self.new_bound_variable();
                self.steps.push(Step::Each(term, [key, Term::Bind(member)]));
                self.body(&checks)?;
                term = Term::Var(member);
            } else if let Term::Data(keys) | Term::Index(_, keys) = &mut term {
                keys.push(self.value(key)?);
            } else {
                term = Term::Index(Box::new(term), vec![self.value(key)?]);
            }
        }
        Ok(term)
    }
}

/// Splits `[a, 1] = [2, b]` into its pairs, since neither side alone has a value.
fn split(step: &Step, steps: &mut Vec<Step>) {
    let pairs: Option<Vec<(&Term, &Term)>> = match step {
        Step::Unify(Term::Literal(kind, one), Term::Literal(its_kind, other))
            if kind == its_kind && one.len() == other.len() =>
        {
            match kind {
                Collection::Array => Some(one.iter().zip(other).collect()),
                Collection::Object => one
                    .chunks(2)
                    .map(|field| Some((&field[1], value_of(other, &field[0])?)))
                    .collect(),
                Collection::Set => None,
            }
        }
        _ => None,
    };
    match pairs {
        Some(pairs) => pairs
            .into_iter()
            .for_each(|(one, other)| split(&Step::Unify(one.clone(), other.clone()), steps)),
        None => steps.push(step.clone()),
    }
}

/// Returns the value at a constant key among the members of an object.
fn value_of<'a>(members: &'a [Term], key: &Term) -> Option<&'a Term> {
    let is_key = |field: &&[Term]| matches!((&field[0], key), (Term::Value(one), Term::Value(other)) if one == other);
    members.chunks(2).find(is_key)?.get(1)
}
