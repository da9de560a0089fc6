//! Compiles operators and calls of functions.
use super::{Compiler, Lowered, dotted_name, without_optional};
use crate::{
    CompileError, Type,
    library::{patterns, signatures},
    tree::{Constant, ExprNode, Operator, Selection},
};
use cel::{
    IdedExpr,
    common::ast::{CallExpr, Expr, LiteralValue, operators as names},
};

const OPERATORS: [(&str, Operator); 12] = [
    (names::EQUALS, Operator::Equal),
    (names::NOT_EQUALS, Operator::NotEqual),
    (names::LESS, Operator::Less),
    (names::LESS_EQUALS, Operator::LessOrEqual),
    (names::GREATER, Operator::Greater),
    (names::GREATER_EQUALS, Operator::GreaterOrEqual),
    (names::IN, Operator::In),
    (names::ADD, Operator::Add),
    (names::SUBSTRACT, Operator::Subtract),
    (names::MULTIPLY, Operator::Multiply),
    (names::DIVIDE, Operator::Divide),
    (names::MODULO, Operator::Remainder),
];

impl Compiler<'_> {
    pub(super) fn call(&mut self, call: &CallExpr) -> Lowered {
        let name = call.func_name.as_str();
        let operator = OPERATORS.iter().find(|(known, _)| *known == name);
        match (name, call.target.as_deref(), call.args.as_slice(), operator) {
            (_, None, [left, right], Some((_, operator))) => self.binary(*operator, left, right),
            (names::LOGICAL_AND | names::LOGICAL_OR, None, terms, _) => {
                let terms = terms
                    .iter()
                    .map(|term| self.condition(name, term))
                    .collect::<Result<_, _>>()?;
                let decisive = name == names::LOGICAL_OR;
                Ok((ExprNode::Logic { decisive, terms }, Type::Bool))
            }
            (names::CONDITIONAL, None, [condition, yes, no], _) => self.conditional(condition, yes, no),
            (names::INDEX | names::OPT_INDEX, None, [of, index], _) => self.index(of, index, name == names::OPT_INDEX),
            (names::OPT_SELECT, None, [operand, field], _) => match &field.expr {
                Expr::Literal(LiteralValue::String(field)) => self.select(operand, field.inner(), Selection::Optional),
                _ => Err(CompileError::NoOverload(name.to_owned())),
            },
            ("or" | "orValue", Some(first), [second], _) => self.or(first, second, name == "orValue"),
            (_, Some(target), arguments, _) => self.method(name, target, arguments),
            (_, None, arguments, _) => self.function(name, None, arguments),
        }
    }

    pub(super) fn condition(&mut self, of: &str, expression: &IdedExpr) -> Result<ExprNode, CompileError> {
        match self.lower(expression)? {
            (node, Type::Bool | Type::Dyn) => Ok(node),
            _ => Err(CompileError::NoOverload(of.to_owned())),
        }
    }

    fn conditional(&mut self, condition: &IdedExpr, yes: &IdedExpr, no: &IdedExpr) -> Lowered {
        let condition = self.condition(names::CONDITIONAL, condition)?;
        let (yes, one) = self.lower(yes)?;
        let (no, other) = self.lower(no)?;
        let of = if one == other { one } else { Type::Dyn };
        Ok((ExprNode::Conditional(Box::new([condition, yes, no])), of))
    }

    fn binary(&mut self, operator: Operator, left: &IdedExpr, right: &IdedExpr) -> Lowered {
        use Type::{Bool, Double, Duration, Dyn, Int, String, Timestamp};
        let (left, one) = self.lower(left)?;
        let (right, other) = self.lower(right)?;

        // The family within which values can be mixed, and the name of the type.
        let family = |of: &Type| match of {
            Int => Some(("number", "int")),
            Double => Some(("number", "double")),
            Duration => Some(("time", "duration")),
            Timestamp => Some(("time", "timestamp")),
            Bool => Some(("bool", "bool")),
            String => Some(("string", "string")),
            _ => None,
        };

        if let Some((one, other)) = family(&one).zip(family(&other))
            && one.0 != other.0
        {
            let name = OPERATORS.iter().find(|(_, known)| *known == operator);
            return Err(CompileError::Operands(
                name.map_or("", |(name, _)| *name),
                one.1,
                other.1,
            ));
        }

        let of = match operator {
            Operator::Add | Operator::Subtract | Operator::Multiply | Operator::Divide | Operator::Remainder => {
                if one == other && one != Timestamp { one } else { Dyn }
            }
            _ => Bool,
        };
        Ok((ExprNode::Binary(operator, Box::new([left, right])), of))
    }

    fn index(&mut self, of: &IdedExpr, index: &IdedExpr, optional: bool) -> Lowered {
        let (of, outer) = self.lower(of)?;
        let (collection, is_optional) = without_optional(&outer);
        let item = collection.items().clone();
        let result = if optional || is_optional { item.optional() } else { item };
        let of = Box::new(of);
        let index = Box::new(self.node(index)?);
        Ok((ExprNode::Index { of, index, optional }, result))
    }

    fn or(&mut self, first: &IdedExpr, second: &IdedExpr, unwrap: bool) -> Lowered {
        let (first, one) = self.lower(first)?;
        let (second, other) = self.lower(second)?;
        let of = if *without_optional(&one).0 == other {
            other
        } else {
            Type::Dyn
        };
        let operands = Box::new([first, second]);
        Ok((ExprNode::Or { operands, unwrap }, of))
    }

    /// Compiles `a.f(…)`: a function of the namespace `a`, a macro, or a function with the receiver `a`.
    fn method(&mut self, name: &str, target: &IdedExpr, arguments: &[IdedExpr]) -> Lowered {
        let qualified = dotted_name(target).map(|namespace| format!("{namespace}.{name}"));
        if let Some(qualified) = qualified.filter(|name| signatures::exists(name)) {
            return self.function(&qualified, None, arguments);
        }
        let as_macro = self.further_macro(name, target, arguments);
        as_macro.unwrap_or_else(|| self.function(name, Some(target), arguments))
    }

    fn function(&mut self, name: &str, receiver: Option<&IdedExpr>, arguments: &[IdedExpr]) -> Lowered {
        let (name, mut result) = signatures::find(name, receiver.is_some(), arguments.len())?;
        let mut nodes = Vec::new();
        for argument in receiver.into_iter().chain(arguments) {
            let (node, of) = self.lower(argument)?;
            if let ("value", Type::Optional(inner)) = (name, &of) {
                result = Type::clone(inner);
            }
            nodes.push(node);
        }
        if let ("matches" | "find" | "findAll", Some(ExprNode::Constant(constant))) = (name, nodes.get_mut(1))
            && let Constant::String(pattern) = constant
        {
            *constant =
                Constant::Pattern(patterns::regex(pattern).map_err(|error| CompileError::Pattern(error.to_string()))?);
        }
        Ok((ExprNode::Call(name, nodes), result))
    }
}
