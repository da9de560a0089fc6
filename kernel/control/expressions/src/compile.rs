//! Turns the parser's tree into ours: resolves names, follows the types of fields, and estimates the cost.
mod calls;
mod loops;

use crate::{
    CompileError, Expression, Type, parse,
    tree::{Constant, Element, ExprNode, Selection},
};
use cel::{
    IdedExpr,
    common::ast::{EntryExpr, Expr, IdedEntryExpr, ListExpr, LiteralValue},
};
use std::sync::Arc;

const TYPE_NAMES: [&str; 13] = [
    "bool",
    "int",
    "uint",
    "double",
    "string",
    "bytes",
    "list",
    "map",
    "null_type",
    "type",
    "optional_type",
    "google.protobuf.Duration",
    "google.protobuf.Timestamp",
];

/// The variables that expressions may name.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    variables: Vec<(String, Type)>,
    has_object_literals: bool,
}

impl Environment {
    /// Declares a variable, in place of one with the same name.
    pub fn variable(mut self, name: &str, of: Type) -> Self {
        self.variables.retain(|(known, _)| known != name);
        self.variables.push((name.to_owned(), of));
        self
    }

    /// Declares a variable whose fields are the results of other expressions, as `variables` of a policy.
    pub fn expressions(self, name: &str, fields: &[(String, Expression)]) -> Self {
        let types = fields.iter().map(|(name, field)| (name.clone(), field.result.clone()));
        self.variable(name, Type::Object(Arc::new(types.collect())))
    }

    /// Allows `Object{…}`, `Object.spec{…}` and `JSONPatch{…}`, which evaluate to maps.
    pub fn object_literals(mut self) -> Self {
        self.has_object_literals = true;
        self
    }

    /// Compiles an expression with a result of any type.
    ///
    /// # Errors
    /// For bad syntax, unknown variables, functions and fields, invalid patterns, and expressions past the limits.
    pub fn compile(&self, source: &str) -> Result<Expression, CompileError> {
        let mut compiler = Compiler {
            environment: self,
            locals: Vec::new(),
            used: Vec::new(),
            repeats: 1,
            cost: 0,
        };
        let (root, result) = compiler.lower(&parse::parse(source)?)?;
        Ok(Expression {
            root,
            result,
            estimated_cost: compiler.cost,
            used: compiler.used,
        })
    }

    /// Compiles a condition.
    ///
    /// # Errors
    /// As [`Self::compile`], and if the result is known to have another type.
    pub fn compile_bool(&self, source: &str) -> Result<Expression, CompileError> {
        self.compile_as(source, &Type::Bool, "bool")
    }

    /// Compiles a message.
    ///
    /// # Errors
    /// As [`Self::compile`], and if the result is known to have another type.
    pub fn compile_string(&self, source: &str) -> Result<Expression, CompileError> {
        self.compile_as(source, &Type::String, "string")
    }

    fn compile_as(&self, source: &str, wanted: &Type, name: &'static str) -> Result<Expression, CompileError> {
        let expression = self.compile(source)?;
        let fits = expression.result == *wanted || expression.result == Type::Dyn;
        fits.then_some(expression).ok_or(CompileError::ResultType(name))
    }
}

type Lowered = Result<(ExprNode, Type), CompileError>;

struct Compiler<'a> {
    environment: &'a Environment,
    /// The variables of the enclosing loops.
    locals: Vec<(String, Type)>,
    used: Vec<String>,
    /// How often the enclosing loops may evaluate the current node.
    repeats: u64,
    cost: u64,
}

impl Compiler<'_> {
    fn lower(&mut self, expression: &IdedExpr) -> Lowered {
        match &expression.expr {
            Expr::Literal(literal) => Ok(constant(literal)),
            Expr::Ident(name) => self.name(name),
            Expr::Select(select) => {
                if let Some(name) = dotted_name(expression).and_then(|name| type_name(&name)) {
                    return Ok((ExprNode::Constant(Constant::Type(name)), Type::Dyn));
                }
                let selection = if select.test {
                    Selection::Presence
                } else {
                    Selection::Value
                };
                self.select(&select.operand, &select.field, selection)
            }
            Expr::List(list) => self.list(list),
            Expr::Map(map) => self.map(&map.entries),
            Expr::Struct(object) => {
                let root = object.type_name.split('.').next();
                if !self.environment.has_object_literals || !matches!(root, Some("Object" | "JSONPatch")) {
                    return Err(CompileError::Undeclared(object.type_name.clone()));
                }
                self.map(&object.entries)
            }
            Expr::Call(call) => self.call(call),
            Expr::Comprehension(comprehension) => self.comprehension(comprehension),
            Expr::Unspecified => Err(CompileError::Syntax("Syntax error: the expression is empty".to_owned())),
        }
    }

    fn node(&mut self, expression: &IdedExpr) -> Result<ExprNode, CompileError> {
        Ok(self.lower(expression)?.0)
    }

    fn name(&mut self, name: &str) -> Lowered {
        if let Some(at) = self.locals.iter().rposition(|(local, _)| local == name) {
            return Ok((ExprNode::Local(at), self.locals[at].1.clone()));
        }
        if let Some((_, of)) = self.environment.variables.iter().find(|(known, _)| known == name) {
            if !self.used.iter().any(|used| used == name) {
                self.used.push(name.to_owned());
            }
            return Ok((ExprNode::Variable(name.to_owned()), of.clone()));
        }
        let name = type_name(name).ok_or_else(|| CompileError::Undeclared(name.to_owned()))?;
        Ok((ExprNode::Constant(Constant::Type(name)), Type::Dyn))
    }

    fn select(&mut self, operand: &IdedExpr, field: &str, selection: Selection) -> Lowered {
        let (operand, outer) = self.lower(operand)?;
        let (of, is_optional) = without_optional(&outer);
        let name = of.unescaped(field);
        match of {
            Type::Object(fields) if fields.contains_key(&*name) => {}
            Type::Dyn | Type::Map(_) => {}
            _ => return Err(CompileError::UndefinedField(field.to_owned())),
        }
        let result = match selection {
            Selection::Presence => Type::Bool,
            Selection::Value if !is_optional => of.property(&name).clone(),
            _ => of.property(&name).clone().optional(),
        };
        Ok((ExprNode::Select(Box::new(operand), field.to_owned(), selection), result))
    }

    fn list(&mut self, list: &ListExpr) -> Lowered {
        let mut elements = Vec::new();
        for (at, element) in list.elements.iter().enumerate() {
            let value = self.node(element)?;
            let optional = list.optional_indices.contains(&at);
            elements.push(Element { value, optional });
        }
        let of = Type::list_of(Type::Dyn, elements.len() as u64);
        Ok((ExprNode::List(elements), of))
    }

    fn map(&mut self, entries: &[IdedEntryExpr]) -> Lowered {
        let mut lowered = Vec::new();
        for entry in entries {
            let (key, value, optional) = match &entry.expr {
                EntryExpr::MapEntry(entry) => (self.node(&entry.key)?, &entry.value, entry.optional),
                EntryExpr::StructField(field) => {
                    let name = Type::Object(Arc::default()).unescaped(&field.field).into_owned();
                    (ExprNode::Constant(Constant::String(name)), &field.value, field.optional)
                }
            };
            let value = self.node(value)?;
            lowered.push((key, Element { value, optional }));
        }
        Ok((ExprNode::Map(lowered), Type::Dyn))
    }
}

fn constant(literal: &LiteralValue) -> (ExprNode, Type) {
    let (constant, of) = match literal {
        LiteralValue::Null => (Constant::Null, Type::Dyn),
        LiteralValue::Boolean(value) => (Constant::Bool(*value.inner()), Type::Bool),
        LiteralValue::Int(value) => (Constant::Int(*value.inner()), Type::Int),
        LiteralValue::UInt(value) => (Constant::Uint(*value.inner()), Type::Dyn),
        LiteralValue::Double(value) => (Constant::Double(*value.inner()), Type::Double),
        LiteralValue::String(value) => (Constant::String(value.inner().to_owned()), Type::String),
        LiteralValue::Bytes(value) => (Constant::Bytes(value.inner().to_vec()), Type::Bytes),
    };
    (ExprNode::Constant(constant), of)
}

fn type_name(name: &str) -> Option<&'static str> {
    TYPE_NAMES.into_iter().find(|known| *known == name)
}

/// Returns `a.b.c` for an expression of this form.
fn dotted_name(expression: &IdedExpr) -> Option<String> {
    match &expression.expr {
        Expr::Ident(name) => Some(name.clone()),
        Expr::Select(select) if !select.test => Some(dotted_name(&select.operand)? + "." + &select.field),
        _ => None,
    }
}

/// Returns the type within an optional, and whether there is one.
fn without_optional(of: &Type) -> (&Type, bool) {
    match of {
        Type::Optional(inner) => (inner, true),
        _ => (of, false),
    }
}
