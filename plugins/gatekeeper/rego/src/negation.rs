//! Moves operands out of a negation, as OPA's compiler does. If `a.b` is undefined, `not f(a.b)` and `not c[a.b]` therefore fail,
//! but `not a.b` and `not a.b == 1` hold.
use crate::{
    builtins::Builtin,
    code::{Callee, Step, Term, VariableId},
};

/// `has_result` marks `f(a, result)`, which arrives as a unification. `new_variable` makes a variable for an operand.
pub fn negate(mut step: Step, has_result: bool, new_variable: &mut dyn FnMut() -> VariableId) -> Vec<Step> {
    // Only a call of `walk` arrives with an index, which iterates over its results.
    if let (true, Step::Unify(result, Term::Index(results, _)), Some(member)) =
        (has_result, &step, Builtin::named("internal.member_2"))
    {
        step = Step::Test(Term::Call(
            Callee::Builtin(member),
            vec![result.clone(), (**results).clone()],
        ));
    }
    let mut mover = Mover {
        steps: Vec::new(),
        new_variable,
    };
    match &mut step {
        Step::Unify(result, Term::Call(_, arguments)) if has_result => {
            arguments.iter_mut().chain([result]).for_each(|term| mover.whole(term));
        }
        Step::Test(Term::Call(Callee::Builtin(builtin), sides)) if builtin.name == "equal" => {
            sides.iter_mut().for_each(|side| mover.keys(side));
        }
        Step::Test(Term::Call(_, arguments)) => arguments.iter_mut().for_each(|term| mover.whole(term)),
        Step::Test(term) => mover.keys(term),
        Step::Unify(one, other) => [one, other].into_iter().for_each(|side| mover.keys(side)),
        _ => {}
    }
    mover.steps.push(Step::Not(Box::new(step)));
    mover.steps
}

struct Mover<'a> {
    steps: Vec<Step>,
    new_variable: &'a mut dyn FnMut() -> VariableId,
}

impl Mover<'_> {
    /// Moves the parts of a term that can be undefined, or fail.
    fn whole(&mut self, term: &mut Term) {
        match term {
            Term::Value(_) | Term::Var(_) | Term::Bind(_) => {}
            Term::Literal(_, members) => members.iter_mut().for_each(|member| self.whole(member)),
            Term::Input | Term::Data(_) | Term::Index(..) | Term::Call(..) | Term::Comprehension(..) => {
                let variable = Term::Var((self.new_variable)());
                let operand = std::mem::replace(term, variable.clone());
                self.steps.push(Step::Unify(variable, operand));
            }
        }
    }

    /// As [`Self::whole`], but a reference stays, without its keys.
    fn keys(&mut self, term: &mut Term) {
        match term {
            Term::Input | Term::Comprehension(..) => {}
            Term::Data(path) => path.iter_mut().for_each(|key| self.whole(key)),
            Term::Index(root, path) => {
                self.keys(root);
                path.iter_mut().for_each(|key| self.whole(key));
            }
            _ => self.whole(term),
        }
    }
}
