//! Evaluation of Go templates.
use super::{
    Branches, Failed, Function, Operand, Pipeline, TemplateNode, functions,
    value::{Found, is_true, owned, present, text, type_of},
};
use serde_json::Value;
use std::borrow::Cow;

pub(super) fn render(nodes: &[TemplateNode], data: &Value) -> Result<String, Failed> {
    let data = present(data);
    let mut run = Run {
        variables: vec![(String::new(), data.clone())],
        out: String::new(),
    };
    run.nodes(nodes, &data)?;
    Ok(run.out)
}

struct Run<'a> {
    /// Variables of the enclosing blocks, innermost last. The first is `$`, whose name is empty.
    variables: Vec<(String, Found<'a>)>,
    out: String,
}

impl<'a> Run<'a> {
    fn nodes(&mut self, nodes: &[TemplateNode], dot: &Found<'a>) -> Result<(), Failed> {
        let outer = self.variables.len();
        for node in nodes {
            match node {
                TemplateNode::Text(text) => self.out.push_str(text),
                TemplateNode::Action(pipeline) => {
                    let value = self.pipeline(pipeline, dot)?;
                    if pipeline.variables.is_empty() {
                        self.out.push_str(&text(&value));
                    } else {
                        self.set(pipeline, vec![value])?;
                    }
                }
                TemplateNode::If(branches) => self.choose(branches, dot, false)?,
                TemplateNode::With(branches) => self.choose(branches, dot, true)?,
                TemplateNode::Range(branches) => self.range(branches, dot)?,
            }
        }
        self.variables.truncate(outer);
        Ok(())
    }

    /// Runs `if`, or `with`, which makes the value the current one.
    fn choose(&mut self, branches: &Branches, dot: &Found<'a>, with: bool) -> Result<(), Failed> {
        let outer = self.variables.len();
        let value = self.pipeline(&branches.pipeline, dot)?;
        if !branches.pipeline.variables.is_empty() {
            self.set(&branches.pipeline, vec![value.clone()])?;
        }
        match (is_true(&value), with) {
            (false, _) => self.nodes(&branches.otherwise, dot)?,
            (true, false) => self.nodes(&branches.body, dot)?,
            (true, true) => self.nodes(&branches.body, &value)?,
        }
        self.variables.truncate(outer);
        Ok(())
    }

    fn range(&mut self, branches: &Branches, dot: &Found<'a>) -> Result<(), Failed> {
        let outer = self.variables.len();
        let items = items(self.pipeline(&branches.pipeline, dot)?)?;
        if items.is_empty() {
            return self.nodes(&branches.otherwise, dot);
        }
        for (key, item) in items {
            let mut values = vec![Some(Cow::Owned(key)), item.clone()];
            // A single variable gets the value.
            if branches.pipeline.variables.len() == 1 {
                values.remove(0);
            }
            if !branches.pipeline.variables.is_empty() {
                self.set(&branches.pipeline, values)?;
            }
            self.nodes(&branches.body, &item)?;
            self.variables.truncate(outer);
        }
        Ok(())
    }

    /// Sets the variables of a pipeline.
    fn set(&mut self, pipeline: &Pipeline, values: Vec<Found<'a>>) -> Result<(), Failed> {
        if pipeline.variables.len() != values.len() {
            return Err(Failed("only range sets two variables".to_owned()));
        }
        for (name, value) in pipeline.variables.iter().zip(values) {
            if pipeline.declares {
                self.variables.push((name.clone(), value));
                continue;
            }
            match self.variables.iter_mut().rev().find(|(known, _)| known == name) {
                Some((_, old)) => *old = value,
                None => return Err(undefined(name)),
            }
        }
        Ok(())
    }

    fn pipeline(&self, pipeline: &Pipeline, dot: &Found<'a>) -> Result<Found<'a>, Failed> {
        let mut value = None;
        for command in &pipeline.commands {
            value = Some(self.command(command, value, dot)?);
        }
        Ok(value.flatten())
    }

    /// Evaluates a command. `last` is the value of the one before it in the pipeline.
    fn command(&self, command: &[Operand], last: Option<Found<'a>>, dot: &Found<'a>) -> Result<Found<'a>, Failed> {
        match command {
            [
                Operand::Function(function @ (Function::And | Function::Or)),
                operands @ ..,
            ] => self.first(*function == Function::Or, operands, last, dot),
            [Operand::Function(function), operands @ ..] => {
                let arguments = operands.iter().map(|operand| self.operand(operand, dot));
                let mut arguments = arguments.collect::<Result<Vec<_>, _>>()?;
                arguments.extend(last);
                functions::call(*function, arguments)
            }
            [operand] if last.is_none() => self.operand(operand, dot),
            _ => Err(Failed("only functions take arguments".to_owned())),
        }
    }

    /// Returns the first value that is true or false as wanted, or else the last one. Those after it are not evaluated.
    fn first(
        &self,
        wanted: bool,
        operands: &[Operand],
        last: Option<Found<'a>>,
        dot: &Found<'a>,
    ) -> Result<Found<'a>, Failed> {
        let mut value = None;
        for operand in operands {
            value = self.operand(operand, dot)?;
            if is_true(&value) == wanted {
                return Ok(value);
            }
        }
        Ok(last.unwrap_or(value))
    }

    fn operand(&self, operand: &Operand, dot: &Found<'a>) -> Result<Found<'a>, Failed> {
        match operand {
            Operand::Literal(value) => Ok(owned(value.clone())),
            Operand::Dot(names) => fields(dot.clone(), names),
            Operand::Variable(name, names) => {
                let mut variables = self.variables.iter().rev();
                let variable = variables.find(|(known, _)| known == name);
                fields(variable.ok_or_else(|| undefined(name))?.1.clone(), names)
            }
            Operand::Group(pipeline, names) => fields(self.pipeline(pipeline, dot)?, names),
            Operand::Function(function) => functions::call(*function, Vec::new()),
        }
    }
}

fn undefined(name: &str) -> Failed {
    Failed(format!("undefined variable ${name}"))
}

fn fields<'a>(mut value: Found<'a>, names: &[String]) -> Result<Found<'a>, Failed> {
    for name in names {
        value = match value {
            None => return Ok(None),
            Some(Cow::Borrowed(Value::Object(map))) => map.get(name).and_then(present),
            Some(Cow::Owned(Value::Object(mut map))) => map.remove(name).and_then(owned),
            Some(other) => {
                let message = format!("can't get the field {name} of {}", type_of(&other));
                return Err(Failed(message));
            }
        };
    }
    Ok(value)
}

/// Returns the keys and values that a `range` goes through, of objects sorted by key.
fn items(value: Found<'_>) -> Result<Vec<(Value, Found<'_>)>, Failed> {
    Ok(match value {
        None => Vec::new(),
        Some(Cow::Borrowed(Value::Array(list))) => (0_usize..).map(Value::from).zip(list.iter().map(present)).collect(),
        Some(Cow::Borrowed(Value::Object(map))) => {
            let entries = map.iter();
            entries
                .map(|(key, value)| (key.as_str().into(), present(value)))
                .collect()
        }
        Some(Cow::Owned(Value::Array(list))) => (0_usize..).map(Value::from).zip(list.into_iter().map(owned)).collect(),
        Some(Cow::Owned(Value::Object(map))) => {
            let entries = map.into_iter();
            entries.map(|(key, value)| (key.into(), owned(value))).collect()
        }
        Some(other) => {
            return Err(Failed(format!("range can't iterate over {}", type_of(&other))));
        }
    })
}
